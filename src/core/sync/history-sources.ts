import { Backoff, BoundedMap } from "../base/index.ts";
import type { SyncSources } from "./contract.ts";

/** Time until a source that had none of the next old batches is asked again, milliseconds. */
const retryMs = { firstMs: 3000, maxMs: 3_600_000 };
/** A visit that takes longer than this counts as a failed attempt, milliseconds. It goes on nevertheless. */
const attemptMs = 15_000;
const sourcesMax = 256;

interface Attempt {
  readonly backoff: Backoff;
  dueMs: number;
  /** When the first attempt ended, or counts as ended. */
  triedMs: number;
  claimsDropped: boolean;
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

  onFailure(source: string, { claimsDropped, nowMs }: Failure): void {
    const attempt = this.#attempts.get(source);
    if (attempt === undefined) return;
    attempt.dueMs = nowMs + attempt.backoff.next();
    attempt.triedMs = Math.min(attempt.triedMs, nowMs);
    attempt.claimsDropped = claimsDropped;
  }

  /** A source has delivered. The next batches are other ones, so all are asked again. Their claims stand meanwhile. */
  onProgress(source: string, nowMs: number): void {
    for (const attempt of this.#attempts.values()) {
      attempt.backoff.reset();
      attempt.dueMs = nowMs;
    }
    const attempt = this.#attempts.get(source);
    if (attempt !== undefined) attempt.claimsDropped = false;
  }

  clear(): void {
    this.#attempts.clear();
  }

  /**
   * Whether all sources were tried, and all but f + c writers claim to lack the batches. Configured sources may have been
   * retired long ago, so their claims count only on a host that asks no writers. This only lets a joining host report
   * that it is ready. The requests go on.
   */
  isGone({ committee, configured, faults, isTrusted }: SyncSources, nowMs: number): boolean {
    const attemptsOf = (sources: readonly string[]): readonly (Attempt | undefined)[] =>
      sources.filter(isTrusted).map((source) => this.#attempts.get(source));
    const isTried = (one: Attempt | undefined): boolean => (one?.triedMs ?? Infinity) <= nowMs;
    const counted = attemptsOf(committee.length > 0 ? committee : configured);
    const dropped = counted.filter((attempt) => attempt?.claimsDropped === true).length;
    const needed = Math.min(counted.length, Math.max(1, counted.length - faults.f - faults.c));
    return dropped >= needed && attemptsOf([...committee, ...configured]).every(isTried);
  }
}

interface Failure {
  readonly claimsDropped: boolean;
  readonly nowMs: number;
}
