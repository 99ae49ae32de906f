import { Backoff, BoundedMap, defined } from "../base/index.ts";
import type { SyncSources } from "./contract.ts";
import type { Visit } from "./visit.ts";

/** Time until a source that had none of the next old batches is asked again, milliseconds. */
const retryMs = { firstMs: 3000, maxMs: 3_600_000 };
/**
 * How long the host waits for a source at most, and the least that a failure or a delivery costs it, milliseconds. Only
 * the time of its visits and its failures count, never the host's pauses.
 */
const allowanceMs = { most: 180_000, perFailure: 15_000, perDelivery: 1000 };
/** The rate that keeps a source's allowance from running out. It is an eighth of the slowest supported line's. */
const bytesPerMs = 8;
const sourcesMax = 256;

interface Source {
  readonly backoff: Backoff;
  dueMs: number;
  allowanceMs: number;
  hasDelivered: boolean;
  /** Whether it has claimed to lack the batches since it last delivered some. */
  claimsDropped: boolean;
}

/** What the sources have responded when they were asked for the next batches from before this host's snapshot. */
export class HistorySources {
  readonly #sources = new BoundedMap<string, Source>(sourcesMax, "least-recent");
  #busy: { readonly urls: ReadonlySet<string>; readonly sinceMs: number } | undefined;

  #source(url: string): Source {
    if (!this.#sources.has(url))
      this.#sources.set(url, {
        backoff: new Backoff(retryMs),
        dueMs: Number.NEGATIVE_INFINITY,
        allowanceMs: allowanceMs.most,
        hasDelivered: false,
        claimsDropped: false,
      });
    return defined(this.#sources.get(url), "a source that was just added");
  }

  isDue(url: string, nowMs: number): boolean {
    return nowMs >= (this.#sources.get(url)?.dueMs ?? nowMs);
  }

  /** Reports the sources for whose responses the host is waiting from now on. */
  onBusy(urls: ReadonlySet<string>, nowMs: number): void {
    const { urls: before = [], sinceMs = nowMs } = this.#busy ?? {};
    for (const url of before) this.#source(url).allowanceMs -= nowMs - sinceMs;
    this.#busy = { urls, sinceMs: nowMs };
  }

  /** Takes a visit that was to ask for old batches. */
  onVisitEnded({ source: url, outcomes, startedMs }: Visit, nowMs: number): void {
    const source = this.#source(url);
    const isSilent = [...outcomes.values()].some(({ kind }) => kind === "silent");
    const outcome = outcomes.get("history") ?? { kind: isSilent ? "silent" : "discarded" };
    switch (outcome.kind) {
      case "new":
        return this.#onDelivered(source, outcome.bytes / bytesPerMs - allowanceMs.perDelivery);
      case "overtaken":
        // The host has advanced, so this visit is free. Otherwise a faster source could use up an honest one's allowance.
        return this.#onDelivered(source, nowMs - startedMs);
      case "discarded":
        source.allowanceMs = allowanceMs.most;
        source.dueMs = nowMs + retryMs.firstMs;
        return;
      default: {
        const delayMs = source.backoff.next();
        source.dueMs = nowMs + delayMs;
        source.allowanceMs -= source.hasDelivered
          ? Math.max(allowanceMs.perFailure, delayMs)
          : allowanceMs.most;
        // A source with a gap of its own has no certificate for the batches before that gap, and sends none.
        source.claimsDropped ||=
          outcome.kind === "empty" ||
          (outcome.kind === "refused" && outcome.code === "HISTORY_GONE");
      }
    }
  }

  /** The next batches are other ones, so all sources are asked again. Their claims stand meanwhile. */
  #onDelivered(source: Source, earnedMs: number): void {
    for (const other of this.#sources.values()) {
      other.backoff.reset();
      other.dueMs = Number.NEGATIVE_INFINITY;
    }
    const leftMs = source.hasDelivered ? Math.max(0, source.allowanceMs) : allowanceMs.most;
    source.allowanceMs = Math.min(allowanceMs.most, leftMs + earnedMs);
    [source.hasDelivered, source.claimsDropped] = [true, false];
  }

  clear(): void {
    this.#sources.clear();
    this.#busy = undefined;
  }

  /**
   * Whether all but f + c writers claim to lack the batches, and the other sources have used up their allowance. Any number
   * of configured sources may be retired, so a host that asks no writers needs one claim. This only lets a joining host
   * report that it is ready. The requests go on.
   */
  isGone({ committee, configured, faults, isTrusted }: SyncSources): boolean {
    const sourcesOf = (urls: readonly string[]): readonly Source[] =>
      urls.filter(isTrusted).map((url) => this.#source(url));
    const hasWriters = committee.length > 0;
    const counted = sourcesOf(hasWriters ? committee : configured);
    const needed = hasWriters ? Math.max(1, counted.length - faults.f - faults.c) : 1;
    const dropped = counted.filter(({ claimsDropped }) => claimsDropped).length;
    return (
      dropped >= Math.min(counted.length, needed) &&
      sourcesOf([...committee, ...configured]).every(
        (source) => source.claimsDropped || source.allowanceMs <= 0,
      )
    );
  }
}
