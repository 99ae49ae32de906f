import { CodedError } from "../../../core/base/index.ts";
import { epochOf } from "../../../core/committee/index.ts";
import { type AcceptedBatch, messagesOf } from "../../../core/consensus/index.ts";
import type { Trust } from "../../../core/proof/index.ts";
import { type HeardMessages, Listener } from "../../../core/replica/index.ts";
import { stopWith } from "../../shared/http/index.ts";
import { EpochTrust, ForkError, type Lie, mostOf, ServerPool, StaleError } from "../trees/index.ts";
import { type BatchNews, BatchSource, nextAfter, type ReaderPlace } from "./batch-source.ts";
import { type LoggedMessage } from "./broadcast-client.ts";
import { ReaderSkips } from "./reader-skips.ts";
import { listenerAtSnapshot } from "./snapshot-start.ts";

/** A message whose place in the total order is verified. */
export interface VerifiedMessage extends LoggedMessage {
  /** The key that signed it, in hexadecimal; `undefined` if it was appended without one ({@link appendMessages}). */
  readonly client: string | undefined;
}

/** What a {@link BroadcastReader} reads from, and where it starts. */
export interface ReaderOptions {
  readonly trust: Trust;
  /** URLs of any hosts of the network. None of them is trusted. */
  readonly servers: readonly string[];
  /**
   * The first message: an index, a saved {@link BroadcastReader.position}, or `now` for the messages that are ordered
   * from now on. Default: 0.
   */
  readonly from?: number | Uint8Array | "now";
  /** Is told of each answer that does not verify. */
  readonly onLie?: (lie: Lie) => void;
}

/** The next answer, which is requested while the messages of the one before are read. */
interface Ahead {
  readonly news: Promise<BatchNews>;
  abort(): void;
}

/**
 * Reads the totally ordered broadcast from servers that nobody has to trust: every message, its index and its signer
 * follow from batches that the committee certified. While at most f writers lie, no server can forge, repeat, reorder or
 * leave out a message. A server that is silent or lies is replaced.
 */
export class BroadcastReader {
  readonly #trust: EpochTrust;
  readonly #pool: ServerPool;
  readonly #source: BatchSource;
  readonly #skips: ReaderSkips;
  readonly #from: number | Uint8Array | "now";
  #listener: Listener | undefined;
  #next: number;
  #isReading = false;

  /** Throws MALFORMED_POSITION if `from` is neither an index, nor `now`, nor a saved position of this network. */
  constructor({ trust, servers, from = 0, onLie }: ReaderOptions) {
    if (servers.length === 0) throw new CodedError("NO_SERVER", "no server is named");
    this.#trust = trust instanceof EpochTrust ? trust : new EpochTrust(trust);
    this.#pool = new ServerPool({ servers, ...(onLie === undefined ? {} : { onLie }) });
    this.#source = new BatchSource(this.#pool, this.#trust);
    this.#skips = new ReaderSkips(this.#pool, this.#trust);
    if (
      !(from instanceof Uint8Array) &&
      from !== "now" &&
      !(Number.isSafeInteger(from) && from >= 0)
    )
      throw new CodedError("MALFORMED_POSITION", "expected an index, now, or a saved position");
    this.#from = from;
    this.#next = from instanceof Uint8Array ? this.#placeOf(from).next : from === "now" ? 0 : from;
  }

  #placeOf(position: Uint8Array): { readonly epoch: number; readonly next: number } {
    const place = Listener.placeOf(position);
    if (place.ok && place.value.group === this.#trust.network.group) return place.value;
    const why = place.ok ? "it is of another network" : place.error.detail;
    throw new CodedError("MALFORMED_POSITION", `this is no position to continue from: ${why}`);
  }

  /** Index of the next message. With `now` it is 0 until the first message is read. */
  get next(): number {
    return this.#next;
  }

  /**
   * Where the reader is: after the last message that {@link messages} yielded. Another reader continues there. `undefined`
   * until it has reached its first message.
   */
  get position(): Uint8Array | undefined {
    const listener = this.#listener;
    return listener === undefined || this.#next > listener.next
      ? undefined
      : listener.position(this.#next);
  }

  /**
   * Yields messages in their order, old ones and then each new one, until `signal` aborts. After an error or a `break`,
   * another call goes on at the next message. Throws `NoHonestServerError` if no server gives an answer that verifies,
   * `CodedError` with HISTORY_GONE if the first message is no longer stored, `StaleError` with REFOUNDED and `ForkError`
   * if the history that was read is void, `CodedError` with EXECUTION_FAILED if this release cannot execute a batch,
   * and with UPGRADE_REQUIRED at an epoch whose protocol version this release lacks.
   */
  async *messages(signal?: AbortSignal): AsyncGenerator<VerifiedMessage> {
    if (this.#isReading) throw new CodedError("BUSY", "this reader is being read already");
    this.#isReading = true;
    const stop = stopWith(signal);
    try {
      await this.#skips.learn(stop.signal);
      this.#listener ??= await this.#begin(stop.signal);
      // The caller may have left the loop in the middle of a batch.
      if (this.#next < this.#listener.next) this.#listener.undo();
      try {
        yield* this.#read(this.#listener, stop.signal);
      } catch (error) {
        if (!(error instanceof CodedError && error.code === "HISTORY_GONE")) throw error;
      }
      this.#listener = await this.#beginLater(this.#listener, stop.signal);
      yield* this.#read(this.#listener, stop.signal);
    } catch (error) {
      if (signal?.aborted !== true) throw error;
    } finally {
      this.#isReading = false;
      stop.abort();
      stop.end();
    }
  }

  async *#read(listener: Listener, signal: AbortSignal): AsyncGenerator<VerifiedMessage> {
    for await (const batch of this.#batches(listener, signal)) {
      const first = listener.next;
      yield* this.#messagesOf(await this.#skips.feed(listener, batch, signal), first);
    }
  }

  *#messagesOf(heard: readonly HeardMessages[], first: number): Generator<VerifiedMessage> {
    let index = first;
    for (const { segment, client } of heard)
      for (const view of messagesOf(segment)) {
        const isWanted = index++ >= this.#next;
        if (!isWanted) continue;
        this.#next = index;
        // A view would keep the whole answer in memory for as long as the caller keeps the message.
        yield { index: index - 1, bytes: view.slice(), client };
      }
  }

  /** Yields the certified batches after the listener's last one, through all epochs. The caller has it take each. */
  async *#batches(listener: Listener, signal: AbortSignal): AsyncGenerator<AcceptedBatch> {
    refuseUnsupported(listener);
    let ahead = this.#ask(listener, signal);
    try {
      for (;;) {
        const batches = batchesIn(await ahead.news);
        const last = batches.at(-1);
        if (last !== undefined) ahead = this.#ask({ network: listener.network, last }, signal);
        for (const batch of batches) {
          if (listener.isOver) break;
          yield batch;
        }
        if (last !== undefined && !this.#isAtEnd(listener)) continue;
        ahead.abort();
        await this.#enterNext(listener, signal);
        refuseUnsupported(listener);
        ahead = this.#ask(listener, signal);
      }
    } finally {
      ahead.abort();
    }
  }

  #ask({ network, last }: ReaderPlace, signal: AbortSignal, isWaiting = true): Ahead {
    const stop = stopWith(signal);
    const news = this.#source
      .after({ network, last }, { signal: stop.signal, isWaiting })
      .finally(() => stop.end());
    // It may fail while the caller still reads the messages before, and is awaited later.
    news.catch(() => undefined);
    return { news, abort: () => stop.abort() };
  }

  /** Whether the listener has read all that its epoch ordered. */
  #isAtEnd({ network, last, isOver }: Listener): boolean {
    const end = nextAfter(this.#trust.network, network)?.parent?.at.commit.index;
    return isOver || last.index >= (end ?? Number.POSITIVE_INFINITY);
  }

  /** Goes on in the next epoch if this one is over. */
  async #enterNext(listener: Listener, signal: AbortSignal): Promise<void> {
    if (!this.#isAtEnd(listener)) return;
    const next = () => nextAfter(this.#trust.network, listener.network);
    await this.#source.learnEpochs(() => next() !== undefined, signal);
    const network = next();
    const entered = network && listener.enter(network);
    if (entered === undefined || entered.ok) return;
    const { code, detail } = entered.error;
    if (code === "REFOUNDED") throw new StaleError("REFOUNDED", detail);
    throw new ForkError(detail, []);
  }

  /** Returns a listener at or before the first wanted message. */
  async #begin(signal: AbortSignal): Promise<Listener> {
    const from = this.#from;
    if (from instanceof Uint8Array) return this.#restored(from, signal);
    const { network, verifier } = this.#trust;
    const start = Listener.atGenesis(network, verifier);
    return from === "now" ? this.#atPresent(start, signal) : start;
  }

  /**
   * Returns a listener at the newest certified state, if no message that is wanted was ordered between `before` and that
   * state.
   */
  async #beginLater(before: Listener, signal: AbortSignal): Promise<Listener> {
    const later = await this.#atSnapshot(signal);
    const valid = before.stillValidIn(this.#trust.network);
    if (!valid.ok) throw new StaleError("REFOUNDED", valid.error.detail);
    if (later !== undefined && later.next <= this.#next) return later;
    const why =
      later === undefined
        ? "no server proves a later state to start from"
        : `start at message ${later.next} or later`;
    throw new CodedError("HISTORY_GONE", `message ${this.#next} is no longer stored: ${why}`);
  }

  async #restored(position: Uint8Array, signal: AbortSignal): Promise<Listener> {
    const { epoch } = this.#placeOf(position);
    const network = () => epochOf(this.#trust.network, epoch);
    await this.#source.learnEpochs(() => network() !== undefined, signal);
    const known = network();
    const listener = known && Listener.restored(known, this.#trust.verifier, position);
    if (listener?.ok) return listener.value;
    throw new CodedError("MALFORMED_POSITION", "this is no position to continue from");
  }

  async #atSnapshot(signal: AbortSignal): Promise<Listener | undefined> {
    await mostOf(
      this.#pool.order,
      (server, over) => this.#trust.advance(server, { signal: over }),
      signal,
    );
    return listenerAtSnapshot(this.#pool, this.#trust, signal);
  }

  /** Reads on, from the newest certified state if there is one, until a server has nothing more. */
  async #atPresent(start: Listener, signal: AbortSignal): Promise<Listener> {
    const listener = (await this.#atSnapshot(signal)) ?? start;
    for (;;) {
      refuseUnsupported(listener);
      const news = await this.#ask(listener, signal, false).news;
      for (const batch of batchesIn(news))
        if (!listener.isOver) await this.#skips.feed(listener, batch, signal);
      if (this.#isAtEnd(listener)) await this.#enterNext(listener, signal);
      else if (news.kind === "nothing") break;
    }
    this.#next = listener.next;
    return listener;
  }
}

function batchesIn(news: BatchNews): readonly AcceptedBatch[] {
  return news.kind === "batches" ? news.batches : [];
}

function refuseUnsupported({ unsupported }: Listener): void {
  if (unsupported !== undefined) throw new CodedError(unsupported.code, unsupported.detail);
}
