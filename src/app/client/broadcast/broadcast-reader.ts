import { CodedError } from "../../../core/base/index.ts";
import { epochOf, type Network } from "../../../core/committee/index.ts";
import { type AcceptedBatch, messagesOf } from "../../../core/consensus/index.ts";
import type { Trust } from "../../../core/proof/index.ts";
import { BroadcastSubscriber, type DeliveredMessages } from "../../../core/replica/index.ts";
import { hasLocalCode, linkedAbort } from "../../shared/http/index.ts";
import {
  asEpochTrust,
  type EpochTrust,
  ForkError,
  type Lie,
  NoHonestServerError,
  requestQuorum,
  ServerPool,
  StaleError,
} from "../verify/index.ts";
import {
  type BatchPollResult,
  BatchSource,
  epochAfter,
  MostlyGoneError,
  type PollOptions,
  type ReaderCursor,
} from "./batch-source.ts";
import type { LoggedMessage } from "./broadcast-client.ts";
import { ReaderSkips } from "./reader-skips.ts";
import { subscriberAtSnapshot } from "./snapshot-start.ts";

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
  #subscriber: BroadcastSubscriber | undefined;
  #next: number;
  /** The index after the last message that was yielded, also before a saved position. */
  #seenUntil: number;
  #isReading = false;

  /**
   * Throws NO_SERVER if `servers` is empty, and MALFORMED_POSITION if `from` is not an index, `now`, or a saved
   * position of this network.
   */
  constructor({ trust, servers, from = 0, onLie }: ReaderOptions) {
    if (servers.length === 0) throw new CodedError("NO_SERVER", "no servers were given");
    this.#trust = asEpochTrust(trust);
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
    this.#seenUntil = from instanceof Uint8Array ? this.#next : 0;
  }

  #parsePosition(position: Uint8Array): { readonly epoch: number; readonly next: number } {
    const parsed = BroadcastSubscriber.decodePosition(position);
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
    const subscriber = this.#subscriber;
    return subscriber === undefined || this.#next > subscriber.next
      ? undefined
      : subscriber.position(this.#next);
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
      this.#subscriber ??= await this.#createListener(stop.signal);
      // The caller may have left the loop in the middle of a batch.
      if (this.#next < this.#subscriber.next) this.#subscriber.undo();
      try {
        yield* this.#readOrSkip(this.#subscriber, stop.signal);
      } catch (error) {
        if (!isHistoryGone(error)) throw error;
      }
      this.#subscriber = await this.#skipToSnapshot(this.#subscriber, stop.signal);
      yield* this.#read(this.#subscriber, stop.signal);
    } catch (error) {
      if (signal?.aborted !== true) throw error;
    } finally {
      this.#isReading = false;
      stop.abort();
      stop.end();
    }
  }

  /** Reads on. Once most servers have dropped the next batches, it prefers a snapshot to waiting for the others. */
  async *#readOrSkip(
    subscriber: BroadcastSubscriber,
    signal: AbortSignal,
  ): AsyncGenerator<VerifiedMessage> {
    try {
      yield* this.#read(subscriber, signal, { reportsMostlyGone: true });
    } catch (error) {
      if (!(error instanceof MostlyGoneError)) throw error;
    }
    const later = await this.#skipToSnapshot(subscriber, signal).catch((error: unknown) => {
      // Without a usable snapshot, the remaining servers may still have the batches.
      if (isHistoryGone(error) || error instanceof NoHonestServerError) return subscriber;
      throw error;
    });
    this.#subscriber = later.last.index > subscriber.last.index ? later : subscriber;
    yield* this.#read(this.#subscriber, signal);
  }

  async *#read(
    subscriber: BroadcastSubscriber,
    signal: AbortSignal,
    options: Pick<PollOptions, "reportsMostlyGone"> = {},
  ): AsyncGenerator<VerifiedMessage> {
    for await (const batch of this.#batches(subscriber, { ...options, signal, isWaiting: true })) {
      const first = subscriber.next;
      yield* this.#unpack(await this.#skips.feed(subscriber, batch, signal), first);
    }
  }

  *#unpack(delivered: readonly DeliveredMessages[], first: number): Generator<VerifiedMessage> {
    let index = first;
    for (const { segment, client } of delivered)
      for (const view of messagesOf(segment)) {
        const isRequested = index++ >= this.#next;
        if (!isRequested) continue;
        [this.#next, this.#seenUntil] = [index, index];
        // A view would keep the whole response in memory for as long as the caller keeps the message.
        yield { index: index - 1, bytes: view.slice(), client };
      }
  }

  /**
   * Yields the certified batches after the subscriber's last one, across epochs. The caller feeds each to the subscriber.
   */
  async *#batches(
    subscriber: BroadcastSubscriber,
    options: PollOptions,
  ): AsyncGenerator<AcceptedBatch> {
    await this.#leaveEndedEpochs(subscriber, options.signal);
    let prefetch = this.#poll(subscriber, options);
    try {
      for (;;) {
        const batches = batchesIn(await prefetch.result);
        const last = batches.at(-1);
        if (last !== undefined)
          prefetch = this.#poll({ network: subscriber.network, last }, options);
        for (const batch of batches) {
          if (subscriber.isOver) break;
          yield batch;
        }
        if (last !== undefined && !this.#isAtEnd(subscriber)) continue;
        prefetch.abort();
        await this.#leaveEndedEpochs(subscriber, options.signal);
        prefetch = this.#poll(subscriber, options);
      }
    } finally {
      prefetch.abort();
    }
  }

  #poll({ network, last }: ReaderCursor, options: PollOptions): Prefetch {
    const stop = linkedAbort(options.signal);
    const result = this.#source
      .fetchAfter({ network, last }, { ...options, signal: stop.signal })
      .finally(() => stop.end());
    // The poll may fail while the caller still reads earlier messages. It is awaited later.
    result.catch(() => undefined);
    return { result, abort: () => stop.abort() };
  }

  /** Whether the subscriber has executed every batch of its epoch. */
  #isAtEnd({ network, last, isOver }: BroadcastSubscriber): boolean {
    const end = epochAfter(this.#trust.network, network)?.parent?.at.commit.index;
    return isOver || last.index >= (end ?? Number.POSITIVE_INFINITY);
  }

  /** Moves the subscriber to an epoch that may have more batches. One that was refounded at once has none at all. */
  async #leaveEndedEpochs(subscriber: BroadcastSubscriber, signal: AbortSignal): Promise<void> {
    throwIfUnsupported(subscriber);
    while (this.#isAtEnd(subscriber)) {
      await this.#enterNextEpoch(subscriber, signal);
      throwIfUnsupported(subscriber);
    }
  }

  async #enterNextEpoch(subscriber: BroadcastSubscriber, signal: AbortSignal): Promise<void> {
    const next = () => epochAfter(this.#trust.network, subscriber.network);
    await this.#source.learnEpochs(() => next() !== undefined, signal);
    const network = next();
    if (network === undefined) return;
    this.#throwIfVoid(subscriber, network);
    const entered = subscriber.enter(network);
    if (!entered.ok) throw new ForkError(entered.error.detail, []);
  }

  #throwIfVoid(subscriber: BroadcastSubscriber, later: Network): void {
    const valid = subscriber.stillValidIn(later, this.#seenUntil);
    if (!valid.ok) throw new StaleError("REFOUNDED", valid.error.detail);
  }

  /** Returns a subscriber at or before the first requested message. */
  async #createListener(signal: AbortSignal): Promise<BroadcastSubscriber> {
    const from = this.#from;
    if (from instanceof Uint8Array) return this.#restore(from, signal);
    const { network, verifier } = this.#trust;
    const start = BroadcastSubscriber.atGenesis(network, verifier);
    return from === "now" ? this.#catchUp(start, signal) : start;
  }

  /** Returns a subscriber at the newest certified snapshot, provided that this skips no requested message. */
  async #skipToSnapshot(
    previous: BroadcastSubscriber,
    signal: AbortSignal,
  ): Promise<BroadcastSubscriber> {
    const later = await this.#atSnapshot(signal);
    this.#throwIfVoid(previous, this.#trust.network);
    if (later !== undefined && later.next <= this.#next) return later;
    const reason =
      later === undefined
        ? "no server proves a later state to start from"
        : `start at message ${later.next} or later`;
    throw new CodedError("HISTORY_GONE", `message ${this.#next} is no longer stored: ${reason}`);
  }

  async #restore(position: Uint8Array, signal: AbortSignal): Promise<BroadcastSubscriber> {
    const { epoch } = this.#parsePosition(position);
    const network = () => epochOf(this.#trust.network, epoch);
    await this.#source.learnEpochs(() => network() !== undefined, signal);
    const known = network();
    const subscriber = known && BroadcastSubscriber.restored(known, this.#trust.verifier, position);
    if (subscriber?.ok) return subscriber.value;
    throw new CodedError("MALFORMED_POSITION", "cannot resume from this position");
  }

  async #atSnapshot(signal: AbortSignal): Promise<BroadcastSubscriber | undefined> {
    await requestQuorum(
      this.#pool.order,
      (server, requestSignal) => this.#trust.advance(server, { signal: requestSignal }),
      { signal },
    );
    return subscriberAtSnapshot(this.#pool, this.#trust, signal);
  }

  /** Catches up, from the newest certified snapshot if there is one, until a server has no more batches. */
  async #catchUp(start: BroadcastSubscriber, signal: AbortSignal): Promise<BroadcastSubscriber> {
    const subscriber = (await this.#atSnapshot(signal)) ?? start;
    for (;;) {
      throwIfUnsupported(subscriber);
      const result = await this.#poll(subscriber, { signal, isWaiting: false }).result;
      for (const batch of batchesIn(result))
        if (!subscriber.isOver) await this.#skips.feed(subscriber, batch, signal);
      if (this.#isAtEnd(subscriber)) await this.#leaveEndedEpochs(subscriber, signal);
      else if (result.kind === "nothing") break;
    }
    this.#next = subscriber.next;
    return subscriber;
  }
}

function isHistoryGone(error: unknown): boolean {
  return hasLocalCode(error, "HISTORY_GONE");
}

function batchesIn(result: BatchPollResult): readonly AcceptedBatch[] {
  return result.kind === "batches" ? result.batches : [];
}

function throwIfUnsupported({ unsupported }: BroadcastSubscriber): void {
  if (unsupported !== undefined) throw new CodedError(unsupported.code, unsupported.detail);
}
