import {
  BoundedMap,
  type Fault,
  InvariantError,
  ok,
  Prng,
  type Result,
} from "../../../core/base/index.ts";
import { isAhead } from "../../../core/broadcast/index.ts";
import type { Verifier } from "../../../core/crypto/index.ts";
import {
  type Outcome,
  type SyncEffect,
  type SyncInput,
  type SyncItem,
  SyncLoop,
  type SyncRequest,
  type SyncSources,
  type TransferProgress,
} from "../../../core/sync/index.ts";
import { defaultTimeoutMs, linkedAbort, ServerError } from "../../shared/http/index.ts";
import type { Log } from "../telemetry/index.ts";
import type { DiskRoom } from "./disk-room.ts";
import { HistoryGate } from "./history-gate.ts";
import { SnapshotGate } from "./snapshot-gate.ts";
import { type Contact, type SyncEpoch, sourcesOf, viewOf } from "./sync-epoch.ts";
import type { SyncPorts } from "./sync-ports.ts";
import {
  type GatedEpoch,
  performRequest,
  type RequestContext,
  RequestFailure,
} from "./sync-request.ts";

/** The longest delay of a timer. Only the idle timeout and the loop end a response. */
const noDeadlineMs = 2 ** 31 - 1;
/** After the disk has refused a snapshot or old batches: the time until the next try, milliseconds, for so many downloads. */
const storeRetry = { afterMs: 60_000, downloadsMax: 256 };
/** A problem that repeats is logged once in this time, milliseconds, for at most this many sources. */
const warnings = { everyMs: 60_000, sourcesMax: 256 };

interface CatchUpDeps {
  readonly ports: SyncPorts;
  readonly verifier: Verifier;
  readonly log: Log;
  /** Orders the sources. */
  readonly seed: number;
  readonly room: DiskRoom;
  /** Terminates the host after a bug, or after a storage error that is not about snapshots or old batches. */
  readonly fatal: (error: unknown) => void;
}

/** The disk has refused a snapshot or old batches. The host can go on without them. */
class StoreFailure extends Error {}

/** Performs the requests of the {@link SyncLoop}, and passes the responses to their gates. Both outlive epochs. */
export class CatchUp {
  readonly #deps: CatchUpDeps;
  readonly #loop: SyncLoop;
  /** The open epoch; `undefined` while the host is between two. */
  #current: { readonly epoch: GatedEpoch; readonly sources: SyncSources } | undefined;
  /** Inputs that wait for an open epoch, or for the end of a step. Bound: a few for each open request. */
  readonly #inputs: SyncInput[] = [];
  /** Bound: one per open request. */
  readonly #awaitingEpoch: (() => void)[] = [];
  /** Bound: the open requests of the loop. */
  readonly #requests = new Map<number, ReturnType<typeof linkedAbort>>();
  /** Bound: `concurrentPieces` for each open request. */
  readonly #storeWork = new Set<Promise<unknown>>();
  readonly #warnedMs = new BoundedMap<string, number>(warnings.sourcesMax, "oldest");
  /** Download → when the disk last refused it. */
  readonly #refusedMs = new BoundedMap<string, number>(storeRetry.downloadsMax, "oldest");
  #cancelWake: (() => void) | undefined;
  #isStepping = false;
  #isStopped = false;

  constructor(deps: CatchUpDeps) {
    this.#deps = deps;
    this.#loop = new SyncLoop(new Prng(deps.seed));
  }

  /** Progress of the snapshot that is being fetched, if any. */
  get transfer(): TransferProgress | undefined {
    return this.#loop.transfer;
  }

  /** Whether the host has been behind or stale for so long that it also asks convicted sources. */
  get isStranded(): boolean {
    return this.#loop.isStranded;
  }

  /** Whether a quorum has lately confirmed the host's state as the newest, and it has no later checkpoint yet to reach. */
  get isCurrent(): boolean {
    return this.#loop.isCurrent && this.#current?.epoch.role.commits.awaitsCheckpoint === false;
  }

  /** Continues in an epoch whose role has started. */
  enter(epoch: SyncEpoch): void {
    if (this.#isStopped) return;
    const { verifier, room, log } = this.#deps;
    const history = new HistoryGate({ ...epoch, verifier, room });
    const trust = { network: epoch.newest, verifier };
    const snapshots = new SnapshotGate({ store: epoch.store, trust, room, log });
    const sources = sourcesOf(epoch.newest, epoch.sources);
    this.#current = { epoch: { ...epoch, history, snapshots }, sources };
    this.#inputs.unshift({ type: "enter" });
    this.#push({ type: "tick" });
    for (const resume of this.#awaitingEpoch.splice(0)) resume();
  }

  /** Stops using the epoch's store. Responses keep arriving, and wait for the next epoch. */
  async leave(): Promise<void> {
    this.#current = undefined;
    this.#cancelWake?.();
    await Promise.allSettled(this.#storeWork);
  }

  /** Cancels all requests, and makes no more. */
  stop(): Promise<void> {
    this.#isStopped = true;
    for (const { abort } of this.#requests.values()) abort();
    return this.leave();
  }

  /** Notes a sign that this host is behind, which need not be verified. */
  hint(): void {
    if (this.#current !== undefined) this.#push({ type: "hint" });
  }

  #push(input: SyncInput): void {
    this.#inputs.push(input);
    if (this.#isStepping) return;
    this.#isStepping = true;
    try {
      while (this.#current !== undefined && this.#inputs.length > 0) this.#step(this.#current);
    } catch (error) {
      this.#deps.fatal(error);
    } finally {
      this.#isStepping = false;
    }
  }

  #step({ epoch, sources }: { readonly epoch: GatedEpoch; readonly sources: SyncSources }): void {
    const { ports, log } = this.#deps;
    const view = viewOf(epoch, { sources, wallMs: ports.clock.nowMs() });
    const input = this.#inputs.shift() ?? { type: "tick" };
    for (const effect of this.#loop.step(input, view, ports.clock.elapsedMs()))
      this.#perform(effect, epoch);
    const { past } = epoch.store;
    if (this.#loop.isHistoryGone && !past.isBackfillPaused)
      log.warn(
        { after: past.until },
        "history: no reachable source still has the batches after this commit",
      );
    past.isBackfillPaused = this.#loop.isHistoryGone;
  }

  #perform(effect: SyncEffect, epoch: GatedEpoch): void {
    const { clock } = this.#deps.ports;
    switch (effect.type) {
      case "request":
        return this.#request(effect, epoch);
      case "cancel":
        return this.#requests.get(effect.id)?.abort();
      case "withheld":
        return epoch.role.polling?.onWithheld();
      case "no-range":
        return epoch.role.commits.onNoRange(effect);
      case "wake": {
        this.#cancelWake?.();
        const delayMs = Math.max(1, Math.ceil(effect.atMs - clock.elapsedMs()));
        this.#cancelWake = clock.after(delayMs, () => this.#push({ type: "tick" }));
      }
    }
  }

  // ── requests ──

  #request(request: SyncRequest, epoch: GatedEpoch): void {
    const { id, item } = request;
    const stop = linkedAbort(undefined);
    this.#requests.set(id, stop);
    const response = this.#isRefusedByDisk(item)
      ? Promise.resolve(ok<Outcome>({ kind: "discarded" }))
      : performRequest(item, epoch, this.#contextOf(request, { epoch, ...stop }));
    this.#settle(request, response, stop.signal).catch(this.#deps.fatal);
  }

  async #settle(
    request: SyncRequest,
    response: Promise<Result<Outcome>>,
    signal: AbortSignal,
  ): Promise<void> {
    const outcome = await response.then(
      (result) => this.#onResponse(request, result),
      (error: unknown) => (signal.aborted ? undefined : this.#onFailure(request, error)),
    );
    this.#requests.delete(request.id);
    if (outcome !== undefined) this.#push({ type: "outcome", id: request.id, outcome });
  }

  /** A disk that has just refused a download would refuse it again. */
  #isRefusedByDisk(item: SyncItem): boolean {
    const refusedMs = this.#refusedMs.get(downloadOf(item)) ?? Number.NEGATIVE_INFINITY;
    return this.#deps.ports.clock.elapsedMs() < refusedMs + storeRetry.afterMs;
  }

  #contextOf(
    { id, source }: SyncRequest,
    { epoch, signal }: { readonly epoch: GatedEpoch; readonly signal: AbortSignal },
  ): RequestContext {
    const { ports, verifier, log } = this.#deps;
    const { committee, configured } = this.#current?.sources ?? {};
    const isKnown = [committee, configured].some((urls) => urls?.includes(source));
    const options = {
      signal,
      deadlineMs: noDeadlineMs,
      ssrfGuard: isKnown ? undefined : epoch.sources.ssrfGuard,
      onProgress: () => this.#push({ type: "arriving", id }),
    };
    return {
      source,
      verifier,
      log,
      get: (endpoint, params, waitS = 0) =>
        ports
          .call(source, endpoint, params, {
            ...options,
            timeoutMs: defaultTimeoutMs + 1000 * waitS,
          })
          .catch((cause: unknown) => Promise.reject(new RequestFailure("no response", { cause }))),
      whenOpen: () => this.#withEpoch((open) => Promise.resolve(open)),
      withStore: (work) =>
        this.#withEpoch((open) => this.#track(work(open, () => this.#current?.epoch !== open))),
      onPieceStored: ({ digest }) => this.#push({ type: "piece-stored", digest }),
    };
  }

  /** Starts work once an epoch is open. After a stop, it never does. */
  async #withEpoch<T>(work: (epoch: GatedEpoch) => Promise<T>): Promise<T> {
    while (this.#current === undefined)
      await new Promise<void>((resume) => this.#awaitingEpoch.push(resume));
    return work(this.#current.epoch);
  }

  async #track<T>(work: Promise<T>): Promise<T> {
    this.#storeWork.add(work);
    try {
      return await work;
    } catch (cause) {
      throw cause instanceof InvariantError
        ? cause
        : new StoreFailure("cannot store it", { cause });
    } finally {
      this.#storeWork.delete(work);
    }
  }

  #onResponse({ source, item }: SyncRequest, result: Result<Outcome>): Outcome {
    if (!result.ok) return this.#onInvalid(source, result.error);
    const outcome = result.value;
    if (outcome.kind === "discarded" || !["batches", "poll", "pieces"].includes(item.kind))
      return outcome;
    const own = this.#current?.epoch.role.commits.progress;
    if (outcome.kind === "announced" && (own === undefined || isAhead(outcome.progress, own)))
      return outcome;
    const isNothingNew = outcome.kind === "announced" || outcome.kind === "empty";
    this.#report(source, { kind: isNothingNew ? "nothing-new" : "verified" });
    return outcome;
  }

  #onInvalid(source: string, fault: Fault): Outcome {
    const fields = { source, code: fault.code, detail: fault.detail };
    if (this.#mayWarn(source))
      this.#deps.log.warn(fields, "follow: the source's response does not verify");
    this.#report(source, { kind: "invalid", fault });
    return { kind: "invalid" };
  }

  #onFailure({ source, item }: SyncRequest, failure: unknown): Outcome {
    const { log } = this.#deps;
    if (failure instanceof StoreFailure) return this.#onStoreFailure(item, failure);
    if (!(failure instanceof RequestFailure)) throw failure;
    const error = failure.cause;
    log.debug({ source, item: item.kind, reason: String(error) }, "follow: the request has failed");
    const code = error instanceof ServerError ? error.code : undefined;
    const isAboutCommits = item.kind === "batches" || item.kind === "poll";
    if (code === undefined || (isAboutCommits && code !== "NO_PLACE"))
      this.#report(source, { kind: "failed", error });
    return code === undefined ? { kind: "silent" } : { kind: "refused", code };
  }

  #onStoreFailure(item: SyncItem, { cause }: StoreFailure): Outcome {
    const { ports, log } = this.#deps;
    this.#refusedMs.set(downloadOf(item), ports.clock.elapsedMs());
    const what = "snapshot" in item ? "the snapshot" : "old batches";
    if (this.#mayWarn(what)) log.error({ reason: String(cause) }, `cannot store ${what}`);
    return { kind: "discarded" };
  }

  #report(source: string, contact: Contact): void {
    this.#current?.epoch.role.onContact?.(source, contact);
  }

  #mayWarn(subject: string): boolean {
    const nowMs = this.#deps.ports.clock.elapsedMs();
    const isDue = nowMs >= (this.#warnedMs.get(subject) ?? -Infinity) + warnings.everyMs;
    if (isDue) this.#warnedMs.set(subject, nowMs);
    return isDue;
  }
}

function downloadOf(item: SyncItem): string {
  return "snapshot" in item ? item.snapshot.digest : item.kind;
}
