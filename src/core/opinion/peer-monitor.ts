import { type Author, assert, defined } from "../base/index.ts";
import {
  type DetectorFinding,
  type FailureDetector,
  FixedTimeout,
  ManualDetector,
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
export function createDetector(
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
      return new ManualDetector(atMs);
  }
}

interface MonitoredPeer {
  readonly author: Author;
  readonly detector: FailureDetector & { readonly activity: PeerActivity };
  /** The operator's opinion, which overrides the detector's. */
  operator: { readonly opinion: Opinion; readonly sinceMs: number } | undefined;
  /** Decides whether consensus waits for the host. */
  finding: DetectorFinding;
  /** Whether the finding is shown: see {@link PeerMonitor.hasOpinionOn}. */
  isShown: boolean;
  /** When the host was last probed, if it has not responded since. */
  probedMs: number | undefined;
  nextProbeMs: number;
}

const noFinding: DetectorFinding = { opinion: "ok", code: "punctual", sinceMs: 0 };

/**
 * This host's current opinion of every other writer. The opinions are local, and only decide for whom consensus waits.
 */
export class PeerMonitor {
  /** Bound: one per other writer. */
  readonly #hosts: readonly MonitoredPeer[];
  readonly #probeEveryMs: number;
  /** From this time on, silence also counts against hosts that have never responded. */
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
      detector: createDetector(options.choice, options.atMs),
      operator: undefined,
      finding: noFinding,
      isShown: false,
      probedMs: undefined,
      nextProbeMs: 0,
    }));
  }

  #find(author: Author): MonitoredPeer | undefined {
    return this.#hosts.find((host) => host.author === author);
  }

  observe(author: Author, observation: Observation, atMs: number): void {
    const host = this.#find(author);
    host?.detector.observe(observation, atMs);
    if (observation.type === "heard" && host !== undefined) host.probedMs = undefined;
  }

  /** The round clock advanced. */
  onRound(round: number, atMs: number): void {
    for (const { detector } of this.#hosts) detector.observe({ type: "round", round }, atMs);
  }

  onLinks(up: ReadonlySet<Author>, atMs: number): void {
    for (const { author, detector } of this.#hosts) {
      const isUp = up.has(author);
      if (detector.activity.isLinked !== isUp) detector.observe({ type: "link", isUp }, atMs);
    }
  }

  /** Sets the operator's own opinion; `undefined` withdraws it. */
  override(author: Author, opinion: Opinion | undefined, atMs: number): void {
    const host = this.#find(author);
    if (host !== undefined)
      host.operator = opinion === undefined ? undefined : { opinion, sinceMs: atMs };
  }

  /** Re-evaluates every host. Returns those whose opinion or reason changed, and those to probe now. */
  poll(atMs: number): { readonly changed: readonly Author[]; readonly probe: readonly Author[] } {
    const changed: Author[] = [];
    const probe: Author[] = [];
    for (const host of this.#hosts) {
      if (this.#takeProbe(host, atMs)) probe.push(host.author);
      const before = host.finding;
      host.finding = this.#judge(host, atMs);
      host.isShown ||=
        host.operator !== undefined ||
        host.detector.activity.hasResponded ||
        atMs >= this.#judgesAllMs;
      const after = host.finding;
      if (after.opinion !== before.opinion || after.code !== before.code) changed.push(host.author);
    }
    return { changed, probe };
  }

  #judge({ operator, detector }: MonitoredPeer, atMs: number): DetectorFinding {
    if (operator !== undefined) return { ...operator, code: "operator" };
    const finding = detector.judge(atMs);
    assert(finding.sinceMs <= atMs, "an opinion is not from the future");
    assert(
      (finding.opinion === "ok") === (finding.code === "punctual"),
      "a host is ok exactly while it is punctual",
    );
    return finding;
  }

  /** Whether to probe a host now. Only late hosts are probed, so an idle network has no traffic. */
  #takeProbe(host: MonitoredPeer, atMs: number): boolean {
    const isSpaced = host.probedMs === undefined || host.probedMs < host.nextProbeMs;
    assert(isSpaced, "the next probe is later than the last one");
    assert((host.probedMs ?? atMs) <= atMs, "a probe was sent in the past");
    const { activity } = host.detector;
    const isLate = activity.isLinked && activity.overdueSinceMs !== undefined;
    if (
      !isLate ||
      atMs < Math.max(host.nextProbeMs, (activity.overdueSinceMs ?? 0) + this.#probeEveryMs)
    )
      return false;
    if (host.probedMs !== undefined) host.detector.observe({ type: "unanswered" }, atMs);
    host.probedMs = atMs;
    host.nextProbeMs = atMs + this.#probeEveryMs;
    return true;
  }

  /** When to probe a host; `undefined` if it is not late. */
  #probeAtMs({ detector: { activity }, nextProbeMs }: MonitoredPeer): number | undefined {
    const { isLinked, overdueSinceMs } = activity;
    if (!isLinked || overdueSinceMs === undefined) return undefined;
    return Math.max(nextProbeMs, overdueSinceMs + this.#probeEveryMs);
  }

  /** When to call {@link poll} again if nothing is observed before; `undefined` if there is no need. */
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
   * Whether to show this host's opinion on another one. If the other has not responded since this host started, none is
   * shown until it would count as dead. Before that, the fault might be in this host's own links.
   */
  hasOpinionOn(author: Author): boolean {
    return this.#find(author)?.isShown === true;
  }

  opinionOn(author: Author): Opinion {
    return this.#find(author)?.finding.opinion ?? "ok";
  }

  /** The reason for an opinion. `offsetMs` converts times of this clock to POSIX. */
  reasonFor(author: Author, offsetMs: number): Reason {
    const { finding, detector } = defined(this.#find(author), "a host that is watched");
    const { activity } = detector;
    assert(Number.isSafeInteger(activity.lag), "decoders accept no fractions of rounds");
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
