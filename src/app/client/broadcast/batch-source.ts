import { setTimeout as sleep } from "node:timers/promises";
import { CodedError, type Fault, fail, ok, type Result } from "../../../core/base/index.ts";
import { fields, read } from "../../../core/codec/index.ts";
import { consensusVerifier, lineageOf, type Network } from "../../../core/committee/index.ts";
import type { AcceptedBatch, BatchPoint, BatchRange } from "../../../core/consensus/index.ts";
import { call, commitsEndpoint } from "../../shared/api/index.ts";
import {
  AdaptiveDeadline,
  fanOut,
  linkedAbort,
  OrderedSelector,
  ServerError,
} from "../../shared/http/index.ts";
import { type EpochTrust, NoHonestServerError, type ServerPool } from "../verify/index.ts";

/** Maximum number of concurrent requests, and the milliseconds of silence after which another one starts (hedging). */
const concurrentRequestsMax = 3;
const hedgeMs = 1000;
/** After a response of at least `bytes`, the hedge delay grows with its duration, up to `hedgeMsMax` milliseconds. */
const largeResponse = { bytes: 1 << 20, hedgeMsMax: 5000 };
/**
 * Long-poll times in seconds. The first poll of a server is short, because another server may already have new batches.
 * `graceS` is how much longer than that a server may take to respond.
 */
const firstWaitS = 1;
const waitS = 20;
const graceS = 10;
/** Milliseconds for which all servers may fail once one has responded, and the pause between two attempts. */
const outageMs = 10_000;
const pauseMs = 200;
/** Milliseconds within which a server that has new batches should deliver a small response. */
const smallResponseMs = 250;

/** Fault code for a server whose response failed verification. */
const invalidResponseCode = "VERIFICATION_FAILED";

const lagging = new CodedError("OTHER_EPOCH", "the server does not know the epoch yet");
const aborted: Result<never> = fail("ABORTED", "the response is no longer needed");

/** A broadcast reader's position: its epoch, and the last batch that it executed. */
export interface ReaderCursor {
  readonly network: Network;
  readonly last: BatchPoint;
}

/** The result of a poll: certified batches, the end of the epoch, or nothing (only if the poll does not wait). */
export type BatchPollResult =
  | { readonly kind: "batches"; readonly batches: readonly AcceptedBatch[] }
  | { readonly kind: "epoch" }
  | { readonly kind: "nothing" };

/** Returns the epoch that follows the given one in the lineage of `newest`. */
export function epochAfter(newest: Network, { group, epoch }: Network): Network | undefined {
  const lineage = lineageOf(newest);
  return lineage[
    lineage.findIndex((network) => network.group === group && network.epoch === epoch) + 1
  ];
}

/** Most servers have dropped the requested batches. The others may have them, or be faulty. */
export class MostlyGoneError extends Error {}

/** How to poll for batches. */
export interface PollOptions {
  readonly signal: AbortSignal;
  /** If false, one server without new batches is enough to return `nothing`. */
  readonly isWaiting: boolean;
  /** If true, the poll may end with {@link MostlyGoneError}. */
  readonly reportsMostlyGone?: boolean;
}

/** Fetches certified batches from untrusted servers. */
export class BatchSource {
  readonly #pool: ServerPool;
  readonly #trust: EpochTrust;
  readonly #deadline = new AdaptiveDeadline();
  #hasAnyResponded = false;
  /**
   * Selects the server to poll first. It advances after every small, slow response. Otherwise a server that trickles
   * batches could make a reader fall further and further behind.
   */
  #rotation = 0;
  /** Milliseconds of silence after which one more server is polled. */
  #hedgeDelayMs = hedgeMs;

  constructor(pool: ServerPool, trust: EpochTrust) {
    this.#pool = pool;
    this.#trust = trust;
  }

  /**
   * Returns the batches after `cursor` from the first server that has some. While the polled servers are silent, others
   * are polled too, so that none can withhold batches.
   * Throws HISTORY_GONE, {@link NoHonestServerError}, and the abort reason of `signal`.
   */
  async fetchAfter(cursor: ReaderCursor, options: PollOptions): Promise<BatchPollResult> {
    const stop = linkedAbort(options.signal);
    const { order } = this.#pool;
    const first = this.#rotation % order.length;
    const poll = new Poll([...order.slice(first), ...order.slice(0, first)], options);
    const workers = Array.from({ length: concurrentRequestsMax }, async (_, nth) => {
      await sleep(nth * this.#hedgeDelayMs, undefined, { signal: stop.signal });
      return this.#pollServers(cursor, poll, stop.signal);
    });
    try {
      return await Promise.race(workers);
    } finally {
      stop.abort();
      stop.end();
      await Promise.allSettled(workers);
    }
  }

  /** Polls one server after another until one has a result. */
  async #pollServers(
    cursor: ReaderCursor,
    poll: Poll,
    signal: AbortSignal,
  ): Promise<BatchPollResult> {
    for (;;) {
      const server = await poll.take(signal);
      const startedMs = performance.now();
      const result = await this.#request(server, cursor, { signal, wait: poll.nextWaitS(server) });
      signal.throwIfAborted();
      poll.endRequest(server);
      if (result.ok && poll.isSatisfiedBy(result.value)) {
        this.#hasAnyResponded = true;
        this.#deadline.onProgress();
        for (const silent of poll.inFlightSince(startedMs)) this.#pool.rememberLate(silent);
        return result.value;
      }
      await sleep(this.#pauseAfter(result, poll, { server, startedMs }), undefined, { signal });
      poll.requeue(server);
    }
  }

  /** Returns the delay after a response without new batches. Throws if no server can still succeed. */
  #pauseAfter(result: Result<BatchPollResult>, poll: Poll, request: SentRequest): number {
    if (result.ok) {
      this.#hasAnyResponded = true;
      poll.recordSuccess(request.server);
      // Avoids a busy loop if the server ignores the long-poll time.
      return Math.max(0, hedgeMs - (performance.now() - request.startedMs));
    }
    const isFirstFailure = poll.recordFailure(request.server, result.error);
    if (poll.reportsMostlyGone && poll.isMostlyGone) throw new MostlyGoneError();
    if (poll.isExhausted(this.#hasAnyResponded)) throw this.#toError(poll);
    return isFirstFailure ? 0 : hedgeMs;
  }

  #toError({ faults }: Poll): Error {
    const all = [...faults.values()];
    // One server may have dropped history that the others still have, so all must report it.
    const [gone] = all;
    if (gone !== undefined && all.every(({ code }) => code === "HISTORY_GONE"))
      return new CodedError(gone.code, gone.detail);
    const [lies, others] = [true, false].map((isLie) =>
      [...faults].filter(([, { code }]) => (code === invalidResponseCode) === isLie),
    );
    return new NoHonestServerError(
      "the next messages",
      (lies ?? []).map(([server, { code, detail }]) => ({ server, code, detail })),
      (others ?? []).map(([, { detail }]) => detail),
    );
  }

  async #request(
    server: string,
    { network, last }: ReaderCursor,
    { signal, wait }: { readonly signal: AbortSignal; readonly wait: number },
  ): Promise<Result<BatchPollResult>> {
    const { group, epoch } = network;
    const newest = this.#trust.network;
    const known = newest.group === group ? newest.epoch : epoch;
    // With this `size`, the server never has a newer checkpoint to send.
    const query = { after: last.index, size: 999_999_999_999_999, group, epoch, known, wait };
    const timeoutMs = (wait + graceS) * 1000;
    try {
      const startedMs = performance.now();
      const response = await this.#deadline.run(timeoutMs, (limits) =>
        call(server, commitsEndpoint, query, { ...limits, signal }),
      );
      this.#adapt(response.length, performance.now() - startedMs);
      return await this.#verifyResponse(server, response, { network, last }, signal);
    } catch (error) {
      if (signal.aborted) return aborted;
      const isEpochOver = error instanceof ServerError && error.code === "OTHER_EPOCH";
      if (isEpochOver && (await this.#provesEpochEnd(server, network, signal)))
        return ok({ kind: "epoch" });
      if (signal.aborted) return aborted;
      const detail = this.#pool.rememberFailure(server, error);
      return fail(error instanceof ServerError ? error.code : "NO_SERVER", detail);
    }
  }

  /** Adapts the choice of the first server, and the hedge delay, to the size and duration of a response. */
  #adapt(bytes: number, tookMs: number): void {
    const isLarge = bytes >= largeResponse.bytes;
    if (!isLarge && tookMs > smallResponseMs) this.#rotation++;
    // Several servers that prepare the same large response would only slow one another down.
    this.#hedgeDelayMs = Math.min(
      largeResponse.hedgeMsMax,
      Math.max(hedgeMs, isLarge ? 2 * tookMs : 0),
    );
  }

  /** Verifies a response. Reports the server as dishonest if it is invalid. */
  async #verifyResponse(
    server: string,
    response: Uint8Array,
    cursor: ReaderCursor,
    signal: AbortSignal,
  ): Promise<Result<BatchPollResult>> {
    const { consensus } = cursor.network;
    const range = read(
      response,
      (value, what) => consensus.rangeShape(fields(2)(value, what)[0], `${what}.range`),
      "response",
    );
    if (range.ok && consensus.isEmptyRange(range.value)) return ok({ kind: "nothing" });
    const batches = range.ok ? this.#verifyRange(range.value, cursor) : range;
    if (batches.ok) return ok({ kind: "batches", batches: batches.value });
    // An honest server that reached the end of the epoch certifies the last batches by that end.
    if (await this.#provesEpochEnd(server, cursor.network, signal)) return ok({ kind: "epoch" });
    signal.throwIfAborted();
    const { code, detail } = batches.error;
    this.#pool.lie(server, code, detail);
    return fail(invalidResponseCode, detail);
  }

  #verifyRange(
    range: BatchRange,
    { network, last }: ReaderCursor,
  ): Result<readonly AcceptedBatch[]> {
    const until = epochAfter(this.#trust.network, network)?.parent?.at.commit;
    const { verifier } = this.#trust;
    const verified = network.consensus.verifyRange(range, last, {
      verifier: consensusVerifier(network, verifier),
      ...(until === undefined ? {} : { until }),
    });
    return verified.ok ? ok(verified.value.batches.map(({ batch }) => batch)) : verified;
  }

  /** Whether the server proves the end of the epoch that this client considered the newest. */
  async #provesEpochEnd(server: string, network: Network, signal: AbortSignal): Promise<boolean> {
    if (epochAfter(this.#trust.network, network) !== undefined) return false;
    await this.#trust.advance(server, { signal }).catch(() => false);
    return epochAfter(this.#trust.network, network) !== undefined;
  }

  /** Polls all servers for the epochs after the newest known one, until `isKnown` returns true. */
  async learnEpochs(isKnown: () => boolean, signal: AbortSignal): Promise<void> {
    const endMs = performance.now() + outageMs;
    while (!isKnown()) {
      signal.throwIfAborted();
      const { order } = this.#pool;
      const { errors } = await fanOut({
        selector: new OrderedSelector(order, { atOnce: order.length }),
        request: async (server, { signal: unneeded }) => {
          await this.#trust.advance(server, { signal: unneeded });
          if (!isKnown()) throw lagging;
        },
        cutsStragglers: true,
        signal,
      }).finally(() => signal.throwIfAborted());
      if (isKnown()) return;
      const reasons = [...errors.values()].map(String);
      if (![...errors.values()].includes(lagging) && performance.now() > endMs)
        throw new NoHonestServerError("the next epoch", this.#pool.lies, reasons);
      await sleep(pauseMs, undefined, { signal });
    }
  }
}

interface SentRequest {
  readonly server: string;
  readonly startedMs: number;
}

/** The state of one poll: the queue of servers to try, and the outcome for each. */
class Poll {
  readonly reportsMostlyGone: boolean;
  readonly #isWaiting: boolean;
  readonly #queue: string[];
  readonly #serverCount: number;
  /** Server → why its last request failed. Bound: one entry per configured server. */
  readonly faults = new Map<string, Fault>();
  /** Server with a request in flight → when that started. Bound: one entry per configured server. */
  readonly #inFlight = new Map<string, number>();
  /** Servers that have had their first, short long poll. Bound: one entry per configured server. */
  readonly #polledBefore = new Set<string>();
  /** The time since which all servers have been failing. */
  #failingSinceMs: number | undefined;

  constructor(servers: string[], { isWaiting, reportsMostlyGone = false }: PollOptions) {
    this.reportsMostlyGone = reportsMostlyGone;
    this.#queue = servers;
    this.#serverCount = servers.length;
    this.#isWaiting = isWaiting;
  }

  /** Takes the next idle server from the queue, and waits if there is none. */
  async take(signal: AbortSignal): Promise<string> {
    for (;;) {
      const server = this.#queue.shift();
      if (server === undefined) {
        await sleep(pauseMs, undefined, { signal });
        continue;
      }
      this.#inFlight.set(server, performance.now());
      return server;
    }
  }

  /** Returns the long-poll time in seconds for the next request to a server. */
  nextWaitS(server: string): number {
    if (!this.#isWaiting) return 0;
    const isFirst = !this.#polledBefore.has(server);
    this.#polledBefore.add(server);
    return isFirst ? firstWaitS : waitS;
  }

  /** Returns the servers whose request started before this time and is still in flight. */
  inFlightSince(ms: number): readonly string[] {
    return [...this.#inFlight].filter(([, startedMs]) => startedMs < ms).map(([server]) => server);
  }

  /** Records that a server's request has ended. */
  endRequest(server: string): void {
    this.#inFlight.delete(server);
  }

  /** Puts a server at the back of the queue: the next one may have new batches. */
  requeue(server: string): void {
    this.#queue.push(server);
  }

  isSatisfiedBy({ kind }: BatchPollResult): boolean {
    return kind !== "nothing" || !this.#isWaiting;
  }

  recordSuccess(server: string): void {
    this.faults.delete(server);
    this.#failingSinceMs = undefined;
  }

  /** Records a failed request. Returns false if the server's previous request failed too. */
  recordFailure(server: string, fault: Fault): boolean {
    const isFirst = !this.faults.has(server);
    this.faults.set(server, fault);
    if (this.faults.size === this.#serverCount) this.#failingSinceMs ??= performance.now();
    return isFirst;
  }

  /** Whether at least half of the servers, but not all, have reported HISTORY_GONE. */
  get isMostlyGone(): boolean {
    const { length } = [...this.faults.values()].filter(({ code }) => code === "HISTORY_GONE");
    return 2 * length >= this.#serverCount && length < this.#serverCount;
  }

  /** Whether all servers are failing. If one has ever responded, they get `outageMs` to recover. */
  isExhausted(hasAnyResponded: boolean): boolean {
    if (this.#failingSinceMs === undefined) return false;
    const isGone = [...this.faults.values()].every(({ code }) => code === "HISTORY_GONE");
    return isGone || !hasAnyResponded || performance.now() > this.#failingSinceMs + outageMs;
  }
}
