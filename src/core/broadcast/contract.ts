import type { Prng } from "../base/index.ts";
import type { Progress } from "./progress.ts";

/** A request for the commits and checkpoints that this host lacks. */
export interface SourceRequest {
  readonly source: string;
  /**
   * `eager`: the source holds the request until it has new commits, and sends them. `lazy`: it holds the request, and
   * only announces them. `now`: it responds at once.
   */
  readonly mode: "eager" | "lazy" | "now";
}

/**
 * Result of a request.
 * - `delivered`: the source delivered new commits or checkpoints.
 * - `empty`: it had none, or only ones that arrived here in the meantime.
 * - `silent`: it did not respond, or withheld commits that exist.
 * - `full`: it has no free follower slot.
 * - `invalid`: its response does not verify.
 * - `ahead`: it announces new commits.
 */
export type SourceResult =
  "delivered" | "empty" | "silent" | "full" | "invalid" | { readonly ahead: Progress };

/** The sources that a host may follow, and callbacks about them. */
export interface BroadcastOptions {
  /** Sources known from the beginning: the writers, or those that the operator configured. */
  readonly bootstrapPeers: readonly string[];
  /** The current neighbours that respond. */
  readonly neighbours?: () => readonly string[];
  /** False for a source that must not be contacted any more. */
  readonly isTrusted?: (source: string) => boolean;
  readonly random: Prng;
  /** The maximum number of sources to follow at a time. Readers use f + 1, so f faulty sources cannot stall them. */
  readonly followedMax: number;
}

/**
 * Decides from which sources a host gets new commits, and how. It is replaceable, and does no I/O: its host sends the
 * requests that are {@link due}, verifies the responses, and reports each result. So an implementation can delay
 * commits, but never alter them. `core/sync` limits that delay.
 */
export interface Broadcast {
  /** The followed sources. The first one sends new commits; the others only announce them. */
  readonly followed: readonly string[];
  /** Reports the progress of this host. */
  onProgress(progress: Progress): void;
  /** Reports that a source which this host has polled before was the first to deliver something, outside a poll. */
  onDelivered?(source: string): void;
  /** Returns the requests to send now, but none to a busy source. The host reports each result with {@link onResult}. */
  due(nowMs: number, isBusy?: (source: string) => boolean): readonly SourceRequest[];
  /** When to call {@link due} again if nothing happens before, milliseconds. */
  wakeMs(nowMs: number): number;
  /** Reports the result of a request. */
  onResult(request: SourceRequest, result: SourceResult, nowMs: number): void;
}
