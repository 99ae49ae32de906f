import { assert } from "../base/index.ts";
import type { Opinion, ReasonCode } from "./opinion.ts";

/** What a host observes of another one. Times are milliseconds on one monotonic clock. */
export type Observation =
  /** A block that the host created for this round, from any sender. */
  | { readonly type: "block"; readonly round: number }
  /** Any frame from the host itself. */
  | { readonly type: "heard" }
  | { readonly type: "link"; readonly isUp: boolean }
  /** The other hosts have begun this round. */
  | { readonly type: "round"; readonly round: number }
  /** A probe timed out. */
  | { readonly type: "unanswered" };

/** What a detector concludes from its observations. */
export interface DetectorFinding {
  readonly opinion: Opinion;
  readonly code: ReasonCode;
  /** Since when this holds, on the detector's clock. */
  readonly sinceMs: number;
}

/**
 * A failure detector for one other host: it takes observations and returns an opinion. It may be wrong at any time, so
 * it may only decide how long to wait, never what is safe.
 */
export interface FailureDetector {
  observe(observation: Observation, atMs: number): void;
  judge(atMs: number): DetectorFinding;
  /** When the opinion may change without a further observation; `undefined` if it cannot. */
  nextMs(atMs: number): number | undefined;
}

/** What every detector records about its host. */
export class PeerActivity {
  /** Newest round for which the host made a block. */
  blockRound = 0;
  clockRound = 0;
  isLinked = false;
  /** Whether the host itself has ever sent anything. Blocks that others deliver may be older than this process. */
  hasResponded = false;
  heardMs: number;
  unanswered = 0;
  /** Since when there is no link. */
  unlinkedMs: number;
  /** Since when the host's next block is overdue, because the others are ahead. Every new block restarts this time. */
  #overdueSinceMs: number | undefined;

  constructor(atMs: number) {
    this.heardMs = atMs;
    this.unlinkedMs = atMs;
  }

  observe(observation: Observation, atMs: number): void {
    this.#assertInvariants(atMs);
    switch (observation.type) {
      case "block":
        // A new block shows that its author is alive, even if another host delivers it. An old one shows nothing.
        if (observation.round <= this.blockRound) return;
        this.blockRound = observation.round;
        this.#overdueSinceMs = this.isBehind ? atMs : undefined;
        this.heardMs = atMs;
        this.unanswered = 0;
        return;
      case "round":
        this.clockRound = Math.max(this.clockRound, observation.round);
        if (this.isBehind) this.#overdueSinceMs ??= atMs;
        return;
      case "heard":
        this.hasResponded = true;
        this.heardMs = atMs;
        this.unanswered = 0;
        return;
      case "link":
        if (this.isLinked && !observation.isUp) this.unlinkedMs = atMs;
        this.isLinked = observation.isUp;
        this.hasResponded ||= observation.isUp;
        if (observation.isUp) this.heardMs = atMs;
        return;
      case "unanswered":
        this.unanswered++;
        return;
    }
  }

  /** Checks the invariants before an observation at `atMs`. */
  #assertInvariants(atMs: number): void {
    const isOverdue = this.#overdueSinceMs !== undefined;
    assert(isOverdue === this.isBehind, "a block is overdue exactly while its host is behind");
    assert(atMs >= this.heardMs, "no observation is older than the last sign of life");
    assert(atMs >= this.unlinkedMs, "no observation is older than the loss of the link");
    assert(
      atMs >= (this.#overdueSinceMs ?? atMs),
      "no observation is older than the overdue block",
    );
    const isConsistent = !this.isLinked || this.heardMs >= this.unlinkedMs;
    assert(isConsistent, "a link that is up is a sign of life since the last one was lost");
  }

  /** Whether the host has no block in the round before the current one, though a quorum has. */
  get isBehind(): boolean {
    return this.lag > 1;
  }

  /** Rounds from the host's newest block to the current round. */
  get lag(): number {
    return this.clockRound - this.blockRound;
  }

  /** Since when a block of the host is overdue; `undefined` if none is. In an idle network none is. */
  get overdueSinceMs(): number | undefined {
    return this.isBehind ? this.#overdueSinceMs : undefined;
  }

  /** Since when the host is late: it has no link, or a block is overdue. */
  get lateSinceMs(): number | undefined {
    const unlinked = this.isLinked ? undefined : this.unlinkedMs;
    if (unlinked === undefined) return this.overdueSinceMs;
    return this.overdueSinceMs === undefined ? unlinked : Math.min(unlinked, this.overdueSinceMs);
  }

  /** Since when there is no sign of life; `undefined` while the host may just be idle. */
  get silentSinceMs(): number | undefined {
    if (!this.isLinked) return Math.max(this.unlinkedMs, this.heardMs);
    // Silence before a block was overdue does not count: an idle network is silent.
    return this.unanswered > 0 && this.overdueSinceMs !== undefined
      ? Math.max(this.heardMs, this.overdueSinceMs)
      : undefined;
  }

  get code(): ReasonCode {
    return this.isLinked ? "no-block" : "no-link";
  }
}

const earliest = (...times: readonly (number | undefined)[]): number | undefined => {
  const known = times.filter((time) => time !== undefined);
  return known.length === 0 ? undefined : Math.min(...known);
};

/** Considers a host dead after a fixed time without a sign of life. A host that responds is at most suspected. */
class DeadTimeout {
  readonly #deadAfterMs: number;

  constructor(deadAfterMs: number) {
    assert(deadAfterMs > 0, "a host is not dead at once");
    this.#deadAfterMs = deadAfterMs;
  }

  finding(activity: PeerActivity, atMs: number): DetectorFinding | undefined {
    const { silentSinceMs } = activity;
    if (silentSinceMs === undefined || atMs < silentSinceMs + this.#deadAfterMs) return undefined;
    return { opinion: "dead", code: activity.code, sinceMs: silentSinceMs };
  }

  nextMs({ silentSinceMs }: PeerActivity, atMs: number): number | undefined {
    if (silentSinceMs === undefined) return undefined;
    const at = silentSinceMs + this.#deadAfterMs;
    return at > atMs ? at : undefined;
  }
}

/** Suspects a host that is late for a fixed time. The simplest detector, and wrong wherever delays vary. */
export class FixedTimeout implements FailureDetector {
  readonly activity: PeerActivity;
  readonly #suspectAfterMs: number;
  readonly #deadTimeout: DeadTimeout;

  constructor(
    options: { readonly suspectAfterMs: number; readonly deadAfterMs: number },
    atMs: number,
  ) {
    this.activity = new PeerActivity(atMs);
    this.#suspectAfterMs = options.suspectAfterMs;
    this.#deadTimeout = new DeadTimeout(options.deadAfterMs);
  }

  observe(observation: Observation, atMs: number): void {
    this.activity.observe(observation, atMs);
  }

  judge(atMs: number): DetectorFinding {
    const { lateSinceMs, code } = this.activity;
    const dead = this.#deadTimeout.finding(this.activity, atMs);
    if (dead !== undefined) return dead;
    if (lateSinceMs !== undefined && atMs >= lateSinceMs + this.#suspectAfterMs)
      return { opinion: "suspected", code, sinceMs: lateSinceMs };
    return { opinion: "ok", code: "punctual", sinceMs: 0 };
  }

  nextMs(atMs: number): number | undefined {
    const { lateSinceMs } = this.activity;
    const suspectMs = lateSinceMs === undefined ? undefined : lateSinceMs + this.#suspectAfterMs;
    return earliest(
      suspectMs !== undefined && suspectMs > atMs ? suspectMs : undefined,
      this.#deadTimeout.nextMs(this.activity, atMs),
    );
  }
}

/** Weight of the newest sample. */
const sampleWeight = 1 / 50;
/** Least standard deviation of the delays, milliseconds: perfectly regular past delays do not predict future ones. */
const deviationMsMin = 100;
/** Limit on the wait that false suspicions earn a host, milliseconds. A longer delay is an outage, and earns nothing. */
const toleranceMsMax = 3000;
/** Time for which a host keeps that wait after its last long delay, milliseconds. */
const toleranceKeptMs = 30_000;

/** A linked host may be late by this many usual rounds, but not by more than `msMax`. */
const lateRounds = { count: 32, msMax: 8000 };
/** Rounds from which the usual duration is taken. */
const roundSamples = 7;

/** The usual duration of recent rounds. It is their median, so an idle period between two rounds does not count. */
class RoundDuration {
  /** Bound: `roundSamples`. */
  #recentMs: readonly number[] = new Array<number>(roundSamples).fill(0);
  #begunAtMs: number | undefined;
  usualMs = 0;

  onRound(atMs: number): void {
    const tookMs = atMs - (this.#begunAtMs ?? atMs);
    this.#begunAtMs = atMs;
    if (tookMs > toleranceMsMax) return;
    this.#recentMs = [...this.#recentMs.slice(1), tookMs];
    this.usualMs = this.#recentMs.toSorted((a, b) => a - b)[roundSamples >> 1] ?? 0;
  }
}

/**
 * −log10 of the probability that a normal variable lies more than `y` standard deviations above its mean, approximated
 * by a logistic curve.
 */
function phiAt(y: number): number {
  return Math.log10(1 + Math.exp(y * (1.5976 + 0.070566 * y * y)));
}

/** Standard deviations at which φ reaches a threshold. Bisects, since φ is monotonic. */
function deviationsAt(phi: number): number {
  assert(phi > 0, "a threshold is positive");
  let low = 0;
  let high = 40;
  for (let i = 0; i < 50; i++) {
    const middle = (low + high) / 2;
    if (phiAt(middle) < phi) low = middle;
    else high = middle;
  }
  assert(phiAt(high) >= phi, "the threshold is reached there");
  return high;
}

/**
 * φ-accrual (Hayashibara et al., SRDS 2004): measures how improbable the current silence is, given how late the host
 * used to be; φ = 8 is one in 10^8. A sample is the time for which a block was overdue, so idle periods do not distort
 * the estimate.
 *
 * The delays on a full link are not normally distributed: blocks arrive in bursts, whose many short samples hide the
 * one long sample. So a false suspicion also raises the wait for a while, as in Chandra and Toueg's eventually perfect
 * detector. The wait also grows with the duration of rounds, which shows full links before any false suspicion.
 */
export class PhiAccrual implements FailureDetector {
  readonly activity: PeerActivity;
  readonly #deviations: number;
  readonly #deadTimeout: DeadTimeout;
  readonly #rounds = new RoundDuration();
  #roundsMs = 0;
  #meanMs = 0;
  #variance = 0;
  #tolerance = { ms: 0, untilMs: 0 };

  constructor(options: { readonly phi: number; readonly deadAfterMs: number }, atMs: number) {
    this.activity = new PeerActivity(atMs);
    this.#deviations = deviationsAt(options.phi);
    this.#deadTimeout = new DeadTimeout(options.deadAfterMs);
  }

  observe(observation: Observation, atMs: number): void {
    if (observation.type === "block" && observation.round > this.activity.blockRound) {
      const { overdueSinceMs } = this.activity;
      const lateMs = overdueSinceMs === undefined ? 0 : atMs - overdueSinceMs;
      this.#tolerate(lateMs, atMs);
      this.#sample(lateMs);
    }
    if (observation.type === "round" && observation.round > this.activity.clockRound)
      this.#rounds.onRound(atMs);
    // Rounds without the host are often shorter or longer, and must not change a wait that has begun.
    if (!this.activity.isBehind)
      this.#roundsMs = Math.min(lateRounds.msMax, lateRounds.count * this.#rounds.usualMs);
    this.activity.observe(observation, atMs);
  }

  /** Raises the wait if a block came late enough for a suspicion, over a link that was up all the time. */
  #tolerate(lateMs: number, atMs: number): void {
    const { isLinked, unlinkedMs } = this.activity;
    if (!isLinked || unlinkedMs >= atMs - lateMs) return;
    if (lateMs < this.waitLimitMs || lateMs > toleranceMsMax) return;
    const keptMs = atMs < this.#tolerance.untilMs ? this.#tolerance.ms : 0;
    const ms = Math.min(toleranceMsMax, Math.max(keptMs, 3 * lateMs));
    this.#tolerance = { ms, untilMs: atMs + toleranceKeptMs };
  }

  /** When the host is suspected unless a block arrives; `undefined` if it is not late. */
  get #suspectAtMs(): number | undefined {
    const { lateSinceMs, isLinked } = this.activity;
    if (lateSinceMs === undefined) return undefined;
    if (!isLinked) return lateSinceMs + this.waitLimitMs;
    const { ms, untilMs } = this.#tolerance;
    return lateSinceMs + Math.max(this.waitLimitMs, this.#roundsMs, lateSinceMs < untilMs ? ms : 0);
  }

  #sample(lateMs: number): void {
    assert(lateMs >= 0, "a block arrives after it became overdue");
    const difference = lateMs - this.#meanMs;
    this.#meanMs += sampleWeight * difference;
    this.#variance = (1 - sampleWeight) * (this.#variance + sampleWeight * difference * difference);
    assert(this.#variance >= 0, "a variance is not negative");
    assert(this.#meanMs >= 0, "the mean of delays is a delay");
  }

  get #deviationMs(): number {
    return Math.max(deviationMsMin, Math.sqrt(this.#variance));
  }

  /** φ after a wait of `waitedMs`. */
  phi(waitedMs: number): number {
    return phiAt((waitedMs - this.#meanMs) / this.#deviationMs);
  }

  /** The wait after which φ reaches the threshold, milliseconds. */
  get waitLimitMs(): number {
    return this.#meanMs + this.#deviations * this.#deviationMs;
  }

  judge(atMs: number): DetectorFinding {
    const dead = this.#deadTimeout.finding(this.activity, atMs);
    if (dead !== undefined) return dead;
    const { lateSinceMs, isLinked } = this.activity;
    if (lateSinceMs !== undefined && atMs >= (this.#suspectAtMs ?? Infinity))
      return { opinion: "suspected", code: isLinked ? "silent" : "no-link", sinceMs: lateSinceMs };
    return { opinion: "ok", code: "punctual", sinceMs: 0 };
  }

  nextMs(atMs: number): number | undefined {
    const suspectMs = this.#suspectAtMs;
    return earliest(
      suspectMs !== undefined && suspectMs > atMs ? suspectMs : undefined,
      this.#deadTimeout.nextMs(this.activity, atMs),
    );
  }
}

/** Counts rounds without a block instead of time: the same on fast and slow networks, but blind in idle ones. */
export class RoundLag implements FailureDetector {
  readonly activity: PeerActivity;
  readonly #suspectAfterRounds: number;
  readonly #deadAfterRounds: number;

  constructor(
    options: { readonly suspectAfterRounds: number; readonly deadAfterRounds: number },
    atMs: number,
  ) {
    // A host is always one round behind while it makes its block.
    assert(options.suspectAfterRounds > 1, "a host is not suspected for making a block");
    assert(options.deadAfterRounds > 1, "a host is not dead for making a block");
    this.activity = new PeerActivity(atMs);
    this.#suspectAfterRounds = options.suspectAfterRounds;
    this.#deadAfterRounds = options.deadAfterRounds;
  }

  observe(observation: Observation, atMs: number): void {
    this.activity.observe(observation, atMs);
  }

  judge(): DetectorFinding {
    const { lag, overdueSinceMs = 0, silentSinceMs, code } = this.activity;
    if (lag >= this.#deadAfterRounds && silentSinceMs !== undefined)
      return { opinion: "dead", code, sinceMs: silentSinceMs };
    if (lag >= this.#suspectAfterRounds)
      return { opinion: "suspected", code: "no-block", sinceMs: overdueSinceMs };
    return { opinion: "ok", code: "punctual", sinceMs: 0 };
  }

  nextMs(): undefined {
    return undefined;
  }
}

/** Has no opinion of its own: the operator decides. */
export class ManualDetector implements FailureDetector {
  readonly activity: PeerActivity;

  constructor(atMs: number) {
    this.activity = new PeerActivity(atMs);
  }

  observe(observation: Observation, atMs: number): void {
    this.activity.observe(observation, atMs);
  }

  judge(): DetectorFinding {
    return { opinion: "ok", code: "punctual", sinceMs: 0 };
  }

  nextMs(): undefined {
    return undefined;
  }
}
