import { randomInt } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import {
  batchesByWeight,
  CodedError,
  codeOf,
  type Digest,
  defined,
  limits,
} from "../../../core/base/index.ts";
import { segmentOf } from "../../../core/consensus/index.ts";
import { type Signer, sha256, sha256Bytes } from "../../../core/crypto/index.ts";
import { messageKinds, numbersPerMs, signAppend } from "../../../core/mirror/index.ts";
import { failOver, PeerBackoff, ServerError, TrialSchedule } from "../../shared/http/index.ts";
import { sortByResponsiveness } from "../verify/index.ts";
import { appendOnce, type BatchPosition, byzantineMax, type SignedBatch } from "./append-once.ts";
import { checkMessages } from "./broadcast-client.ts";
import { type Attempt, type Batch, Pipeline } from "./pipeline.ts";
import { SequenceWindow } from "./sequence-window.ts";

/** Maximum size in bytes of the batch under one sequence number, unless a single message is longer. */
const batchBytesMax = 48 * 1024;
/** Maximum message size in bytes. The keys, the sequence number and the signature share the record's 64 KiB. */
const signedMessageBytesMax = limits.messageBytesMax - 256;
/** Maximum number of `append` calls in the queue. */
const queuedCallsMax = 1024;
/** Timeout for all attempts to append one batch, milliseconds. */
const batchTimeoutMs = 120_000;
/**
 * If a writer takes longer than this many milliseconds, later batches go to other writers. A pipelined batch gets its
 * time once for each batch in flight; after a change of writers, TCP starts slowly again.
 */
const slowWriterMs = { alone: 500, pipelined: 1000, concurrent: 3000 };
/** A batch that has no position after this many milliseconds goes to another writer too. */
const stallMs = 5000;
/** How long concurrent batches avoid a writer that failed or was slow, milliseconds. */
const failedWriterMs = { firstMs: 30_000, longestMs: 300_000 };

/** A call and its batches. Those that have a number and no position may be ordered too. */
interface Call {
  readonly digest: Digest;
  readonly batches: readonly Omit<Batch, "segment">[];
}

/**
 * Appends messages to the total order exactly once, provided that fewer than a third of the given writers are
 * Byzantine. Each batch is signed together with a sequence number of this client. It goes to one writer after another
 * until enough of them confirm its position. The network accepts each sequence number once, whichever writers submit it
 * and however often, and remembers the last 64 of each client. With fewer than four writers, a single writer's
 * acknowledgement is trusted.
 *
 * Calls may overlap: they are appended in the order in which they were made, unless `ordered` is false. Any number of
 * appenders can use one key, but only one at a time.
 */
export class Appender {
  readonly #options: {
    readonly writers: readonly string[];
    readonly group: Digest;
    readonly signer: Signer;
  };
  /** Whether the caller chose the first sequence number. */
  readonly #hasExplicitSequence: boolean;
  /** Present if calls run concurrently. */
  readonly #window: SequenceWindow | undefined;
  /** Present with the option `pipelined`. */
  readonly #pipeline: Pipeline | undefined;
  readonly #failedWriters = new PeerBackoff(failedWriterMs);
  #sequence: number;
  #writerIndex = 0;
  /** The attempts in progress. */
  #attempts = 0;
  readonly #trials = new TrialSchedule();
  #sortedWriters: Promise<readonly string[]> | undefined;
  /** Resolves when all earlier calls have ended. */
  #queueTail: Promise<unknown> = Promise.resolve();
  #queuedCalls = 0;
  /** The last failed call, until the next call is made. The next call resumes it if it has the same messages. */
  #lastFailedCall: Call | undefined;
  /**
   * The failed call behind each error that this appender threw. Bound: an entry lives as long as the caller keeps the
   * error.
   */
  readonly #failedCallsByError = new WeakMap<object, Call>();

  /**
   * `writers` are the base URLs of writers, `group` is the network's identity, and `signer` is the client's key.
   * `sequence` is the first sequence number to use; pass that of an earlier appender with the same key to retry its
   * last call. Default: numbers derived from the clock, above all that the key has used.
   *
   * With `ordered: false`, up to 48 overlapping calls run at once, spread over the writers. Each call's messages keep
   * their order, but calls may overtake each other. Default: true, which sends one batch at a time.
   *
   * With `pipelined: true`, calls keep their order, and up to 48 batches are in flight through one writer if the
   * network's protocol version is at least 3. Readers before release 0.3.0 skip such batches without a warning.
   *
   * Throws NO_SERVER if `writers` is empty, and USAGE if more than one of `sequence`, `ordered: false` and
   * `pipelined: true` is given.
   */
  constructor(options: {
    readonly writers: readonly string[];
    readonly group: Digest;
    readonly signer: Signer;
    readonly sequence?: number;
    readonly ordered?: boolean;
    readonly pipelined?: boolean;
  }) {
    if (options.writers.length === 0) throw new CodedError("NO_SERVER", "no writers were given");
    if (options.ordered === false && options.sequence !== undefined)
      throw new CodedError(
        "USAGE",
        "concurrent calls get their sequence numbers in no fixed order; omit `sequence` or `ordered: false`",
      );
    const { pipelined: isPipelined = false } = options;
    if (isPipelined && (options.ordered === false || options.sequence !== undefined))
      throw new CodedError("USAGE", "`pipelined` excludes `sequence` and `ordered: false`");
    this.#options = options;
    this.#window = options.ordered === false ? new SequenceWindow() : undefined;
    this.#hasExplicitSequence = options.sequence !== undefined;
    this.#sequence = options.sequence ?? sequenceFromClock();
    this.#pipeline = isPipelined
      ? new Pipeline({
          nextSequence: () => this.#sequence++,
          sendChained: (batch, how) => this.#attempt(this.#sign(batch, true), [], how),
        })
      : undefined;
  }

  /** Sequence number of the next batch; after an error, that of the first batch that may not be ordered. */
  get sequence(): number {
    const unconfirmed = this.#lastFailedCall?.batches.find(
      ({ position }) => position === undefined,
    );
    return unconfirmed?.sequence ?? this.#sequence;
  }

  /**
   * Resolves with the position of each batch once all messages are ordered.
   *
   * After an error, the remaining messages may or may not be ordered. If the next call has the same messages, it
   * resumes the failed call and appends each message once. So does a later call that passes the error as `repeats`. Any
   * other call is a new append.
   *
   * Throws `ServerError` or `CodedError` if no writer acknowledges a batch within two minutes, or if more writers
   * reject it than can be Byzantine. Throws NOT_BYTES and MESSAGE_TOO_LONG before anything is sent, SEQUENCE_USED if
   * a sequence number was used for other messages, and BUSY if 1024 calls are already queued.
   */
  async append(
    messages: readonly Uint8Array[],
    { repeats }: { readonly repeats?: unknown } = {},
  ): Promise<readonly { readonly index: number; readonly count: number }[]> {
    checkMessages(messages, signedMessageBytesMax);
    if (this.#queuedCalls >= queuedCallsMax)
      throw new CodedError(
        "BUSY",
        `${queuedCallsMax} calls of this appender are pending; await some of them before appending more`,
      );
    const segments = [...batchesByWeight(messages, batchBytesMax, ({ length }) => length + 4)].map(
      (batch) => segmentOf(messageKinds.application, batch),
    );
    const digest = sha256(
      Buffer.concat(
        segments.flatMap(({ lengths, data }) => [lengths, data].map((part) => sha256Bytes(part))),
      ),
    );
    const failedCall =
      repeats instanceof Error ? this.#failedCallsByError.get(repeats) : this.#lastFailedCall;
    const earlier = failedCall?.digest === digest ? failedCall.batches : [];
    const batches = segments.map((segment, i): Batch => {
      const { sequence, position } = earlier[i] ?? {};
      return { segment, sequence, position, isResumed: sequence !== undefined };
    });
    this.#lastFailedCall = undefined;
    this.#queuedCalls++;
    this.#pipeline?.add(batches.filter(({ position }) => position === undefined));
    const positions = this.#queueTail.then(() => this.#appendAll(batches, digest));
    const ended = positions.catch(() => undefined).finally(() => this.#queuedCalls--);
    if (this.#window === undefined) this.#queueTail = ended;
    return positions;
  }

  /** Appends the batches of a call that have no position yet. */
  async #appendAll(batches: readonly Batch[], digest: Digest): Promise<readonly BatchPosition[]> {
    const positions: BatchPosition[] = [];
    try {
      for (const batch of batches) {
        batch.position ??= await this.#appendBatch(batch);
        positions.push(batch.position);
        this.#pipeline?.remove([batch]);
      }
      return positions;
    } catch (error) {
      this.#pipeline?.remove(batches);
      // A retry can never succeed with a sequence number that has other messages, or that the hosts have forgotten.
      const code = codeOf(error);
      const rest = batches.slice(positions.length);
      if (code === "SEQUENCE_USED") defined(rest[0], "the batch that failed").sequence = undefined;
      // With their old numbers, the later batches would each fail once more, or stay before the first one.
      if (code === "OLD_SEQUENCE") for (const batch of rest) batch.sequence = undefined;
      this.#lastFailedCall = { digest, batches: batches.map(({ segment: _, ...rest }) => rest) };
      if (error instanceof Error) this.#failedCallsByError.set(error, this.#lastFailedCall);
      throw error;
    }
  }

  /** Appends one batch. If other messages have its sequence number, it takes a new one where that keeps the order. */
  async #appendBatch(batch: Batch): Promise<BatchPosition> {
    const send = (): Promise<BatchPosition | "used"> => {
      batch.sequence ??= this.#nextSequence();
      return this.#appendWithFailover(batch);
    };
    for (; ; batch.sequence = undefined) {
      const position = await this.#schedule(send, batch.sequence !== undefined);
      if (position !== "used") return position;
      if (!this.#hasExplicitSequence && this.#pipeline?.isFirstFollowed !== true) continue;
      const advice = this.#hasExplicitSequence
        ? "omit the sequence option to get an unused number"
        : "use a key in one appender at a time";
      throw new CodedError(
        "SEQUENCE_USED",
        `sequence number ${batch.sequence} of this key was already used for other messages, so these were not appended; ${advice}`,
      );
    }
  }

  /** Sends a batch when it has its turn. `isRepeated` says that it has a sequence number already. */
  #schedule<T>(send: () => Promise<T>, isRepeated: boolean): Promise<T> {
    if (this.#window === undefined) return send();
    return isRepeated ? this.#window.repeat(send) : this.#window.run(send);
  }

  /** Returns the next sequence number. The clock may have been behind when this appender was created. */
  #nextSequence(): number {
    if (!this.#hasExplicitSequence) this.#sequence = Math.max(this.#sequence, sequenceFromClock());
    return this.#sequence++;
  }

  #sign({ segment, sequence: number }: Batch, isChained: boolean): SignedBatch {
    const { group, signer } = this.#options;
    const sequence = defined(number, "a batch is numbered before it is sent");
    const client = signer.publicKey;
    const record = { group, client, sequence, lengths: segment.lengths, data: segment.data };
    const sign = (withChain: boolean): { readonly id: Digest; readonly wire: Uint8Array } =>
      signAppend(withChain ? { ...record, isChained: true } : record, signer);
    const { id, wire } = sign(isChained);
    const isSame = (other: Digest): boolean => other === id || other === sign(!isChained).id;
    return { segment, sequence, isChained, isSame, wire, client };
  }

  /** Returns the writers, with unresponsive ones last. */
  #writers(): Promise<readonly string[]> {
    this.#sortedWriters ??= sortByResponsiveness(this.#options.writers);
    return this.#sortedWriters;
  }

  /** Sends a batch to the next writer. `tried` are those that it has tried in the current pass. */
  async #attempt(
    batch: SignedBatch,
    tried: readonly string[],
    { depth, signal }: { readonly depth: number; readonly signal?: AbortSignal } = { depth: 1 },
  ): Promise<Attempt> {
    const writers = await this.#writers();
    const writer = this.#nextWriter(writers, tried);
    const startedMs = performance.now();
    // Concurrent batches, or the copies of a failed attempt, may only be waiting for one another on a slow link.
    const isAlone = this.#attempts++ === 0 && this.#window === undefined && tried.length === 0;
    const outcome = await failOver([writer], {
      request: (party, attempt) => appendOnce(batch, party, { writers, signal: attempt.signal }),
      reserves: isAlone ? writers.filter((other) => other !== writer) : [],
      stallMs,
      atOnceMax: byzantineMax(writers) + 1,
      trials: this.#trials,
      signal,
    })
      .then(
        ({ winner, errors }) =>
          winner
            ? { ...winner.response, isOutpaced: winner.party !== writer }
            : { error: errors.get(writer) },
        (error: unknown) => ({ error }),
      )
      .finally(() => this.#attempts--);
    return { ...outcome, writer, depth, tookMs: performance.now() - startedMs };
  }

  /** Judges a writer by an attempt. If it failed or was slow, the next attempt goes to another one. */
  #record(attempt: Attempt, writers: readonly string[]): void {
    const { writer, depth, tookMs } = attempt;
    const isOrdered = this.#window === undefined;
    const orderedMs = depth === 1 ? slowWriterMs.alone : slowWriterMs.pipelined * depth;
    const slowMs = isOrdered ? orderedMs : slowWriterMs.concurrent;
    const isFailed = "error" in attempt || attempt.isOutpaced === true || tookMs > slowMs;
    this.#pipeline?.record(attempt);
    if (isOrdered) {
      if (isFailed && writer === this.#nextWriter(writers, [])) this.#writerIndex++;
    } else if (!isFailed) this.#failedWriters.recordSuccess(writer);
    else if (!this.#failedWriters.has(writer)) this.#failedWriters.recordFailure(writer);
  }

  /**
   * Returns the writer for the next attempt. A writer sends each of its batches to all others, so concurrent batches
   * go to the writers in turn. `tried` are those that this batch has tried in the current pass.
   */
  #nextWriter(writers: readonly string[], tried: readonly string[]): string {
    if (this.#window === undefined) return writers[this.#writerIndex % writers.length] ?? "";
    const untried = writers.filter((writer) => !tried.includes(writer));
    const healthy = untried.filter((writer) => !this.#failedWriters.has(writer));
    const candidates = healthy.length > 0 ? healthy : untried;
    return candidates[this.#writerIndex++ % candidates.length] ?? writers[0] ?? "";
  }

  /** Returns the position of a batch, or `used` if other messages have its sequence number. */
  async #appendWithFailover(batch: Batch): Promise<BatchPosition | "used"> {
    const writers = await this.#writers();
    const early = await this.#pipeline?.begin(batch);
    if (early !== undefined) this.#record(early, writers);
    if (early !== undefined && "position" in early) return early.position;
    return this.#tryAllWriters(this.#sign(batch, false), writers);
  }

  async #tryAllWriters(
    batch: SignedBatch,
    writers: readonly string[],
  ): Promise<BatchPosition | "used"> {
    const rejecters = new Set<string>();
    const endMs = performance.now() + batchTimeoutMs;
    for (let tried: string[] = []; ;) {
      const attempt = await this.#attempt(batch, tried);
      this.#record(attempt, writers);
      if ("position" in attempt) return attempt.position;
      const { error, writer } = attempt;
      if (error instanceof ServerError && finalCodes.has(error.code)) rejecters.add(writer);
      if (rejecters.size > byzantineMax(writers) || performance.now() > endMs) throw error;
      if (tried.push(writer) < writers.length) continue;
      // Every writer was tried once. Pause before the next pass, so that one can recover.
      tried = [];
      await sleep(500);
    }
  }
}

/** Returns a sequence number above all that were derived from the clock before. */
function sequenceFromClock(): number {
  return Date.now() * numbersPerMs + randomInt(numbersPerMs);
}

/** Errors that every honest writer returns for the same record. Bound: a constant. */
const finalCodes = new Set(["BAD_SIGNATURE", "WRONG_GROUP", "BAD_LENGTHS", "OLD_SEQUENCE"]);
