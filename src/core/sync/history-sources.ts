import { Backoff, BoundedMap } from "../base/index.ts";
import type { Outcome, SyncSources } from "./contract.ts";

/** Time until a source that had none of the next old batches is asked again, milliseconds. */
const retryMs = { firstMs: 3000, maxMs: 3_600_000 };
/** A visit that takes longer than this counts as a failed attempt, milliseconds. It goes on nevertheless. */
const attemptMs = 15_000;
/**
 * A source counts as delivering for `idleMs` after its last batches. A faulty one could trickle them, so after `freeMs` it
 * must also have kept up a mean rate, which is an eighth of the slowest supported line's.
 */
const delivery = { idleMs: 180_000, freeMs: 600_000, bytesPerMs: 8 };
const sourcesMax = 256;

interface Attempt {
  readonly backoff: Backoff;
  dueMs: number;
  /** When the first attempt ended, or counts as ended. */
  triedMs: number;
  /** Whether it has claimed to lack the batches since it last delivered some. */
  claimsDropped: boolean;
  delivered?: { readonly lastMs: number; readonly earnedUntilMs: number };
}

/** What the sources have responded when they were asked for the next batches from before this host's snapshot. */
export class HistorySources {
  readonly #attempts = new BoundedMap<string, Attempt>(sourcesMax, "least-recent");

  isDue(source: string, nowMs: number): boolean {
    return nowMs >= (this.#attempts.get(source)?.dueMs ?? nowMs);
  }

  onVisit(source: string, nowMs: number): void {
    if (this.#attempts.has(source)) return;
    const backoff = new Backoff(retryMs);
    const attempt = { backoff, dueMs: nowMs, triedMs: nowMs + attemptMs, claimsDropped: false };
    this.#attempts.set(source, attempt);
  }

  /** `outcome` is that of the request for old batches, if the visit got that far. */
  onVisitEnded(source: string, outcome: Outcome | undefined, nowMs: number): void {
    const attempt = this.#attempts.get(source);
    if (attempt === undefined) return;
    if (outcome?.kind === "new" || outcome?.kind === "overtaken")
      return this.#onDelivered(attempt, outcome.kind === "new" ? outcome.bytes : 0, nowMs);
    attempt.dueMs = nowMs + attempt.backoff.next();
    attempt.triedMs = Math.min(attempt.triedMs, nowMs);
    // A source with a gap of its own has no certificate for the batches before that gap, and sends none.
    attempt.claimsDropped ||=
      outcome?.kind === "empty" || (outcome?.kind === "refused" && outcome.code === "HISTORY_GONE");
  }

  /** The next batches are other ones, so all sources are asked again. Their claims stand meanwhile. */
  #onDelivered(attempt: Attempt, bytes: number, nowMs: number): void {
    for (const other of this.#attempts.values()) {
      other.backoff.reset();
      other.dueMs = nowMs;
    }
    attempt.claimsDropped = false;
    const earnedMs = attempt.delivered?.earnedUntilMs ?? nowMs + delivery.freeMs;
    attempt.delivered = { lastMs: nowMs, earnedUntilMs: earnedMs + bytes / delivery.bytesPerMs };
  }

  clear(): void {
    this.#attempts.clear();
  }

  /**
   * Whether all sources were tried, none is delivering, and all but f + c writers claim to lack the batches. Any number of
   * configured sources may be retired, so a host that asks no writers needs one claim. This only lets a joining host
   * report that it is ready. The requests go on.
   */
  isGone({ committee, configured, faults, isTrusted }: SyncSources, nowMs: number): boolean {
    const attemptsOf = (sources: readonly string[]): readonly (Attempt | undefined)[] =>
      sources.filter(isTrusted).map((source) => this.#attempts.get(source));
    const hasWriters = committee.length > 0;
    const counted = attemptsOf(hasWriters ? committee : configured);
    const needed = hasWriters ? Math.max(1, counted.length - faults.f - faults.c) : 1;
    const dropped = counted.filter((attempt) => attempt?.claimsDropped === true).length;
    return (
      dropped >= Math.min(counted.length, needed) &&
      attemptsOf([...committee, ...configured]).every((attempt) => isExhausted(attempt, nowMs))
    );
  }
}

/** Whether a source was tried, and is not delivering. */
function isExhausted(attempt: Attempt | undefined, nowMs: number): boolean {
  if (attempt === undefined || nowMs < attempt.triedMs) return false;
  const { delivered, claimsDropped } = attempt;
  if (delivered === undefined || claimsDropped) return true;
  return nowMs >= Math.min(delivered.lastMs + delivery.idleMs, delivered.earnedUntilMs);
}
