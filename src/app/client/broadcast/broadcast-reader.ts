import { CodedError } from "../../../core/base/index.ts";
import { epochOf } from "../../../core/committee/index.ts";
import { type AcceptedBatch, messagesOf } from "../../../core/consensus/index.ts";
import type { Trust } from "../../../core/proof/index.ts";
import { type DeliveredMessages, Listener } from "../../../core/replica/index.ts";
import { linkedAbort } from "../../shared/http/index.ts";
import {
  EpochTrust,
  ForkError,
  type Lie,
  requestQuorum,
  ServerPool,
  StaleError,
} from "../trees/index.ts";
import {
  type BatchPollResult,
  BatchSource,
  epochAfter,
  type ReaderCursor,
} from "./batch-source.ts";
import type { LoggedMessage } from "./broadcast-client.ts";
import { ReaderSkips } from "./reader-skips.ts";
import { listenerAtSnapshot } from "./snapshot-start.ts";

/** A message whose position in the total order has been verified. */
export interface VerifiedMessage extends LoggedMessage {
  /**
   * The signer's public key in hexadecimal; `undefined` if the message was appended unsigned ({@link appendMessages}).
   */
  readonly client: string | undefined;
}

/** What a {@link BroadcastReader} reads from, and where it starts. */
export interface ReaderOptions {
  /** The network to verify against, from its genesis. */
  readonly trust: Trust;
  /** URLs of any hosts of the network. None of them is trusted. */
  readonly servers: readonly string[];
  /**
   * The first message: an index, a saved {@link BroadcastReader.position}, or `now` for the messages that are ordered
   * from now on. Default: 0.
   */
  readonly from?: number | Uint8Array | "now";
  /** Called for each response that fails verification. */
  readonly onLie?: (lie: Lie) => void;
}

/** The next poll, which runs while the caller reads the messages of the previous one. */
interface Prefetch {
  readonly result: Promise<BatchPollResult>;
  abort(): void;
}

/**
 * Reads the totally ordered broadcast from untrusted servers. Every message, its index and its signer are derived from
 * batches that the committee certified. While at most f writers are Byzantine, no server can forge, repeat, reorder or
 * omit a message. A silent or dishonest server is replaced.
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

  /**
   * Throws NO_SERVER if `servers` is empty, and MALFORMED_POSITION if `from` is not an index, `now`, or a saved
   * position of this network.
   */
  constructor({ trust, servers, from = 0, onLie }: ReaderOptions) {
    if (servers.length === 0) throw new CodedError("NO_SERVER", "no servers were given");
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
    this.#next =
      from instanceof Uint8Array ? this.#parsePosition(from).next : from === "now" ? 0 : from;
  }

  #parsePosition(position: Uint8Array): { readonly epoch: number; readonly next: number } {
    const parsed = Listener.decodePosition(position);
    if (parsed.ok && parsed.value.group === this.#trust.network.group) return parsed.value;
    const reason = parsed.ok ? "it belongs to another network" : parsed.error.detail;
    throw new CodedError("MALFORMED_POSITION", `cannot resume from this position: ${reason}`);
  }

  /** Index of the next message. With `now` it is 0 until the first message is read. */
  get next(): number {
    return this.#next;
  }

  /**
   * An opaque cursor after the last message that {@link messages} yielded. Pass it as `from` to resume there with
   * another reader. `undefined` until the reader has reached its first message.
   */
  get position(): Uint8Array | undefined {
    const listener = this.#listener;
    return listener === undefined || this.#next > listener.next
      ? undefined
      : listener.position(this.#next);
  }

  /**
   * Yields the stored messages in order, and then each new one, until `signal` aborts. After an error or a `break`,
   * another call resumes at the next message.
   *
   * Throws `NoHonestServerError` if no server's response verifies. Throws `StaleError` (REFOUNDED) or `ForkError` if
   * the history that was read is no longer valid. Throws `CodedError` with HISTORY_GONE if the first message is no
   * longer stored, EXECUTION_FAILED if this release cannot execute a batch, UPGRADE_REQUIRED at an epoch whose protocol
   * version this release lacks, and BUSY if another call is still running.
   */
  async *messages(signal?: AbortSignal): AsyncGenerator<VerifiedMessage> {
    if (this.#isReading)
      throw new CodedError(
        "BUSY",
        "this reader is already in use; end the other messages() loop first",
      );
    this.#isReading = true;
    const stop = linkedAbort(signal);
    try {
      await this.#skips.refresh(stop.signal);
      this.#listener ??= await this.#createListener(stop.signal);
      // The caller may have left the loop in the middle of a batch.
      if (this.#next < this.#listener.next) this.#listener.undo();
      try {
        yield* this.#read(this.#listener, stop.signal);
      } catch (error) {
        if (!(error instanceof CodedError && error.code === "HISTORY_GONE")) throw error;
      }
      this.#listener = await this.#skipToSnapshot(this.#listener, stop.signal);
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
      yield* this.#unpack(await this.#skips.feed(listener, batch, signal), first);
    }
  }

  *#unpack(delivered: readonly DeliveredMessages[], first: number): Generator<VerifiedMessage> {
    let index = first;
    for (const { segment, client } of delivered)
      for (const view of messagesOf(segment)) {
        const isRequested = index++ >= this.#next;
        if (!isRequested) continue;
        this.#next = index;
        // A view would keep the whole response in memory for as long as the caller keeps the message.
        yield { index: index - 1, bytes: view.slice(), client };
      }
  }

  /**
   * Yields the certified batches after the listener's last one, across epochs. The caller feeds each to the listener.
   */
  async *#batches(listener: Listener, signal: AbortSignal): AsyncGenerator<AcceptedBatch> {
    throwIfUnsupported(listener);
    let prefetch = this.#poll(listener, signal);
    try {
      for (;;) {
        const batches = batchesIn(await prefetch.result);
        const last = batches.at(-1);
        if (last !== undefined) prefetch = this.#poll({ network: listener.network, last }, signal);
        for (const batch of batches) {
          if (listener.isOver) break;
          yield batch;
        }
        if (last !== undefined && !this.#isAtEnd(listener)) continue;
        prefetch.abort();
        await this.#enterNextEpoch(listener, signal);
        throwIfUnsupported(listener);
        prefetch = this.#poll(listener, signal);
      }
    } finally {
      prefetch.abort();
    }
  }

  #poll({ network, last }: ReaderCursor, signal: AbortSignal, isWaiting = true): Prefetch {
    const stop = linkedAbort(signal);
    const result = this.#source
      .fetchAfter({ network, last }, { signal: stop.signal, isWaiting })
      .finally(() => stop.end());
    // The poll may fail while the caller still reads earlier messages. It is awaited later.
    result.catch(() => undefined);
    return { result, abort: () => stop.abort() };
  }

  /** Whether the listener has executed every batch of its epoch. */
  #isAtEnd({ network, last, isOver }: Listener): boolean {
    const end = epochAfter(this.#trust.network, network)?.parent?.at.commit.index;
    return isOver || last.index >= (end ?? Number.POSITIVE_INFINITY);
  }

  /** Moves the listener to the next epoch if its current one has ended. */
  async #enterNextEpoch(listener: Listener, signal: AbortSignal): Promise<void> {
    if (!this.#isAtEnd(listener)) return;
    const next = () => epochAfter(this.#trust.network, listener.network);
    await this.#source.learnEpochs(() => next() !== undefined, signal);
    const network = next();
    const entered = network && listener.enter(network);
    if (entered === undefined || entered.ok) return;
    const { code, detail } = entered.error;
    if (code === "REFOUNDED") throw new StaleError("REFOUNDED", detail);
    throw new ForkError(detail, []);
  }

  /** Returns a listener at or before the first requested message. */
  async #createListener(signal: AbortSignal): Promise<Listener> {
    const from = this.#from;
    if (from instanceof Uint8Array) return this.#restore(from, signal);
    const { network, verifier } = this.#trust;
    const start = Listener.atGenesis(network, verifier);
    return from === "now" ? this.#catchUp(start, signal) : start;
  }

  /** Returns a listener at the newest certified snapshot, provided that this skips no requested message. */
  async #skipToSnapshot(previous: Listener, signal: AbortSignal): Promise<Listener> {
    const later = await this.#atSnapshot(signal);
    const valid = previous.stillValidIn(this.#trust.network);
    if (!valid.ok) throw new StaleError("REFOUNDED", valid.error.detail);
    if (later !== undefined && later.next <= this.#next) return later;
    const reason =
      later === undefined
        ? "no server proves a later state to start from"
        : `start at message ${later.next} or later`;
    throw new CodedError("HISTORY_GONE", `message ${this.#next} is no longer stored: ${reason}`);
  }

  async #restore(position: Uint8Array, signal: AbortSignal): Promise<Listener> {
    const { epoch } = this.#parsePosition(position);
    const network = () => epochOf(this.#trust.network, epoch);
    await this.#source.learnEpochs(() => network() !== undefined, signal);
    const known = network();
    const listener = known && Listener.restored(known, this.#trust.verifier, position);
    if (listener?.ok) return listener.value;
    throw new CodedError("MALFORMED_POSITION", "cannot resume from this position");
  }

  async #atSnapshot(signal: AbortSignal): Promise<Listener | undefined> {
    await requestQuorum(
      this.#pool.order,
      (server, requestSignal) => this.#trust.advance(server, { signal: requestSignal }),
      signal,
    );
    return listenerAtSnapshot(this.#pool, this.#trust, signal);
  }

  /** Catches up, from the newest certified snapshot if there is one, until a server has no more batches. */
  async #catchUp(start: Listener, signal: AbortSignal): Promise<Listener> {
    const listener = (await this.#atSnapshot(signal)) ?? start;
    for (;;) {
      throwIfUnsupported(listener);
      const result = await this.#poll(listener, signal, false).result;
      for (const batch of batchesIn(result))
        if (!listener.isOver) await this.#skips.feed(listener, batch, signal);
      if (this.#isAtEnd(listener)) await this.#enterNextEpoch(listener, signal);
      else if (result.kind === "nothing") break;
    }
    this.#next = listener.next;
    return listener;
  }
}

function batchesIn(result: BatchPollResult): readonly AcceptedBatch[] {
  return result.kind === "batches" ? result.batches : [];
}

function throwIfUnsupported({ unsupported }: Listener): void {
  if (unsupported !== undefined) throw new CodedError(unsupported.code, unsupported.detail);
}
