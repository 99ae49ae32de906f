import { type Author, assert, defined } from "../base/index.ts";
import {
  type FailureDetector,
  type Finding,
  FixedTimeout,
  Manual,
  type Observation,
  type PeerActivity,
  PhiAccrual,
  RoundLag,
} from "./detector.ts";
import type { Opinion, Reason } from "./opinion.ts";

/** The detector that a host uses, and its thresholds. */
export interface DetectorChoice {
  readonly detector: "adaptive" | "fixed" | "rounds" | "manual";
  /** For `fixed`: a host that is late for this long is suspected, milliseconds. */
  readonly suspectAfterMs: number;
  /** For `adaptive` and `fixed`: a host without a sign of life for this long is dead, milliseconds. */
  readonly deadAfterMs: number;
  /** For `adaptive`: −log10 of the probability of a false suspicion. */
  readonly phi: number;
  readonly suspectAfterRounds: number;
  readonly deadAfterRounds: number;
  /** Time between two probes of a late host, milliseconds. */
  readonly probeEveryMs: number;
}

/** φ-accrual, with the times in the documentation. */
export const defaultDetector: DetectorChoice = {
  detector: "adaptive",
  suspectAfterMs: 1000,
  deadAfterMs: 30_000,
  phi: 8,
  suspectAfterRounds: 50,
  deadAfterRounds: 500,
  probeEveryMs: 1000,
};

/** Creates the detector that a choice names. */
export function detectorOf(
  choice: DetectorChoice,
  atMs: number,
): FailureDetector & { readonly activity: PeerActivity } {
  switch (choice.detector) {
    case "adaptive":
      return new PhiAccrual(choice, atMs);
    case "fixed":
      return new FixedTimeout(choice, atMs);
    case "rounds":
      return new RoundLag(choice, atMs);
    case "manual":
      return new Manual(atMs);
  }
}

interface Watched {
  readonly author: Author;
  readonly detector: FailureDetector & { readonly activity: PeerActivity };
  /** The operator's opinion, which overrides the detector's. */
  operator: { readonly opinion: Opinion; readonly sinceMs: number } | undefined;
  /** Decides for whom this host waits. */
  finding: Finding;
  /** Whether the finding is shown: see {@link Watch.hasOpinionOn}. */
  isMet: boolean;
  /** When the host was last probed, if it has not answered since. */
  probedMs: number | undefined;
  nextProbeMs: number;
}

const noFinding: Finding = { opinion: "ok", code: "punctual", sinceMs: 0 };

/**
 * What this host thinks of every other writer now. These opinions are local, and nothing but waiting depends on them.
 */
export class Watch {
  /** Bound: one per writer; constant. */
  readonly #hosts: readonly Watched[];
  readonly #probeEveryMs: number;
  /** From when on silence counts even of hosts that never answered. */
  readonly #judgesAllMs: number;

  constructor(options: {
    readonly others: readonly Author[];
    readonly choice: DetectorChoice;
    readonly atMs: number;
  }) {
    assert(options.choice.probeEveryMs > 0, "probes are spaced");
    assert(new Set(options.others).size === options.others.length, "a host is watched once");
    this.#probeEveryMs = options.choice.probeEveryMs;
    this.#judgesAllMs = options.atMs + options.choice.deadAfterMs;
    this.#hosts = options.others.map((author) => ({
      author,
      detector: detectorOf(options.choice, options.atMs),
      operator: undefined,
      finding: noFinding,
      isMet: false,
      probedMs: undefined,
      nextProbeMs: 0,
    }));
  }

  #of(author: Author): Watched | undefined {
    return this.#hosts.find((host) => host.author === author);
  }

  observe(author: Author, observation: Observation, atMs: number): void {
    const host = this.#of(author);
    host?.detector.observe(observation, atMs);
    if (observation.type === "heard" && host !== undefined) host.probedMs = undefined;
  }

  /** The round clock advanced. */
  round(round: number, atMs: number): void {
    for (const { detector } of this.#hosts) detector.observe({ type: "round", round }, atMs);
  }

  links(up: ReadonlySet<Author>, atMs: number): void {
    for (const { author, detector } of this.#hosts) {
      const isUp = up.has(author);
      if (detector.activity.isLinked !== isUp) detector.observe({ type: "link", isUp }, atMs);
    }
  }

  /** Sets the operator's own opinion; `undefined` withdraws it. */
  say(author: Author, opinion: Opinion | undefined, atMs: number): void {
    const host = this.#of(author);
    if (host !== undefined)
      host.operator = opinion === undefined ? undefined : { opinion, sinceMs: atMs };
  }

  /** Judges every host anew. Returns those with another opinion or reason than before, and those to probe now. */
  look(atMs: number): { readonly changed: readonly Author[]; readonly probe: readonly Author[] } {
    const changed: Author[] = [];
    const probe: Author[] = [];
    for (const host of this.#hosts) {
      if (this.#takeProbe(host, atMs)) probe.push(host.author);
      const before = host.finding;
      host.finding = this.#judge(host, atMs);
      host.isMet ||=
        host.operator !== undefined ||
        host.detector.activity.hasAnswered ||
        atMs >= this.#judgesAllMs;
      const now = host.finding;
      if (now.opinion !== before.opinion || now.code !== before.code) changed.push(host.author);
    }
    return { changed, probe };
  }

  #judge({ operator, detector }: Watched, atMs: number): Finding {
    if (operator !== undefined) return { ...operator, code: "operator" };
    const finding = detector.judge(atMs);
    assert(finding.sinceMs <= atMs, "an opinion is not from the future");
    assert(
      (finding.opinion === "ok") === (finding.code === "punctual"),
      "a host is ok exactly while it is punctual",
    );
    return finding;
  }

  /** Whether to probe a host now. Only late hosts are probed, so a quiet network stays quiet. */
  #takeProbe(host: Watched, atMs: number): boolean {
    const isSpaced = host.probedMs === undefined || host.probedMs < host.nextProbeMs;
    assert(isSpaced, "the next probe is later than the last one");
    assert((host.probedMs ?? atMs) <= atMs, "a probe was sent in the past");
    const { activity } = host.detector;
    const isLate = activity.isLinked && activity.owesMs !== undefined;
    if (!isLate || atMs < Math.max(host.nextProbeMs, (activity.owesMs ?? 0) + this.#probeEveryMs))
      return false;
    if (host.probedMs !== undefined) host.detector.observe({ type: "unanswered" }, atMs);
    host.probedMs = atMs;
    host.nextProbeMs = atMs + this.#probeEveryMs;
    return true;
  }

  /** When to probe a host; `undefined` if it is not late. */
  #probeAtMs({ detector: { activity }, nextProbeMs }: Watched): number | undefined {
    const { isLinked, owesMs } = activity;
    if (!isLinked || owesMs === undefined) return undefined;
    return Math.max(nextProbeMs, owesMs + this.#probeEveryMs);
  }

  /** When to call {@link look} again if nothing is observed before; `undefined` if there is no need. */
  wakeAtMs(atMs: number): number | undefined {
    let earliest: number | undefined;
    for (const host of this.#hosts) {
      for (const at of [this.#probeAtMs(host), host.detector.nextMs(atMs)])
        if (at !== undefined) earliest = Math.min(earliest ?? Infinity, Math.max(at, atMs + 1));
    }
    assert(earliest === undefined || earliest > atMs, "a wake-up is in the future");
    return earliest;
  }

  /**
   * Whether to show this host's opinion on another one. None is shown on hosts that have not answered since its own
   * start, until they would be dead: before that, it cannot tell whether they are missing or its own links.
   */
  hasOpinionOn(author: Author): boolean {
    return this.#of(author)?.isMet === true;
  }

  opinionOn(author: Author): Opinion {
    return this.#of(author)?.finding.opinion ?? "ok";
  }

  /** The reason for an opinion. `offsetMs` converts times of this clock to POSIX. */
  reasonFor(author: Author, offsetMs: number): Reason {
    const { finding, detector } = defined(this.#of(author), "a host that is watched");
    const { activity } = detector;
    assert(Number.isSafeInteger(activity.lag), "readers accept no fractions of rounds");
    const isOk = finding.code === "punctual" || finding.code === "operator";
    return {
      code: finding.code,
      sinceMs: finding.sinceMs <= 0 ? 0 : Math.max(0, Math.floor(finding.sinceMs + offsetMs)),
      rounds: isOk ? 0 : Math.max(0, activity.lag - 1),
      unanswered: isOk ? 0 : Math.min(65_535, activity.unanswered),
    };
  }

  /** Hosts not to wait for: the dead first, then those that are suspected longest. */
  get shunned(): readonly Author[] {
    const rank = { dead: 0, suspected: 1, ok: 2 } as const;
    return this.#hosts
      .filter(({ finding }) => finding.opinion !== "ok")
      .sort(
        (a, b) =>
          rank[a.finding.opinion] - rank[b.finding.opinion] ||
          a.finding.sinceMs - b.finding.sinceMs ||
          a.author - b.author,
      )
      .map(({ author }) => author);
  }
}
