import { randomInt } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import {
  CodedError,
  type Digest,
  defined,
  limits,
  type PublicKey,
} from "../../../core/base/index.ts";
import { type Segment, segmentOf } from "../../../core/consensus/index.ts";
import { type Signer, sha256, sha256Bytes } from "../../../core/crypto/index.ts";
import { messageKinds, numbersPerMs, signAppend } from "../../../core/mirror/index.ts";
import {
  type AppendedRecord,
  appendedEndpoint,
  appendOnceEndpoint,
  call,
  urlAt,
} from "../../shared/api/index.ts";
import { linkedAbort, ServerError } from "../../shared/http/index.ts";
import { quorumOf, sortByResponsiveness } from "../trees/index.ts";
import { checkMessages, tailMessages } from "./broadcast-client.ts";

/** Maximum size in bytes of the batch under one sequence number, unless a single message is longer. */
const batchBytesMax = 48 * 1024;
/** Maximum message size in bytes. The keys, the sequence number and the signature share the record's 64 KiB. */
const signedMessageBytesMax = limits.messageBytesMax - 256;
/** Maximum number of `append` calls in the queue. */
const queuedCallsMax = 1024;
/** Timeouts in milliseconds: for a silent writer, and for all attempts to append one batch. */
const writerTimeoutMs = 10_000;
const batchTimeoutMs = 120_000;
/** If a writer takes longer than this many milliseconds, the next batch goes to another writer. */
const slowWriterMs = 500;
/** Milliseconds that other writers have to confirm an acknowledged batch, and between two requests to each. */
const confirmTimeoutMs = 1000;
const confirmPollMs = 50;
/** Seconds for which another writer holds a request for a batch that is not ordered yet. */
const confirmWaitS = 5;
/** Milliseconds for which requests that are no longer needed stay open. */
const confirmLingerMs = 250;

/** Position of a batch in the total order: the index of its first message, and their number. */
interface BatchPosition {
  readonly index: number;
  readonly count: number;
}

/**
 * A failed call: the positions of its ordered batches, and the sequence number of the next, which may be ordered too.
 */
interface FailedCall {
  readonly digest: Digest;
  readonly positions: readonly BatchPosition[];
  readonly sequence: number | undefined;
}

/** A signed batch, ready to send. */
interface SignedBatch {
  readonly segment: Segment;
  readonly sequence: number;
  readonly id: Digest;
  readonly wire: Uint8Array;
  readonly client: PublicKey;
}

/**
 * Appends messages to the total order exactly once, provided that fewer than a third of the given writers are
 * Byzantine. Each batch is signed together with a sequence number of this client. It goes to one writer after another
 * until enough of them confirm its position. The network accepts each sequence number once, whichever writers submit it
 * and however often, and remembers the last 64 of each client. With fewer than four writers, a single writer's
 * acknowledgement is trusted.
 *
 * Calls may overlap: they are appended in the order in which they were made. Any number of appenders can use one key,
 * but only one at a time.
 */
export class Appender {
  readonly #options: {
    readonly writers: readonly string[];
    readonly group: Digest;
    readonly signer: Signer;
  };
  /** Whether the caller chose the first sequence number. */
  readonly #hasExplicitSequence: boolean;
  #sequence: number;
  #writerIndex = 0;
  #sortedWriters: Promise<readonly string[]> | undefined;
  /** Resolves when all earlier calls have ended. */
  #queueTail: Promise<unknown> = Promise.resolve();
  #queuedCalls = 0;
  /** The last failed call, until the next call is made. The next call resumes it if it has the same messages. */
  #lastFailedCall: FailedCall | undefined;
  /**
   * The failed call behind each error that this appender threw. Bound: an entry lives as long as the caller keeps the
   * error.
   */
  readonly #failedCallsByError = new WeakMap<object, FailedCall>();

  /**
   * `writers` are the base URLs of writers, `group` is the network's identity, and `signer` is the client's key.
   * `sequence` is the first sequence number to use; pass that of an earlier appender with the same key to retry its
   * last call. Default: numbers derived from the clock, above all that the key has used. Throws NO_SERVER if `writers`
   * is empty.
   */
  constructor(options: {
    readonly writers: readonly string[];
    readonly group: Digest;
    readonly signer: Signer;
    readonly sequence?: number;
  }) {
    if (options.writers.length === 0) throw new CodedError("NO_SERVER", "no writers were given");
    this.#options = options;
    this.#hasExplicitSequence = options.sequence !== undefined;
    this.#sequence = options.sequence ?? sequenceFromClock();
  }

  /** Sequence number of the next batch; after an error, that of the first batch that may not be ordered. */
  get sequence(): number {
    return this.#lastFailedCall?.sequence ?? this.#sequence;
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
   * the given `sequence` was used for other messages, and BUSY if 1024 calls are already queued.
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
    const segments = [...splitIntoBatches(messages)].map((batch) =>
      segmentOf(messageKinds.application, batch),
    );
    const digest = sha256(
      Buffer.concat(
        segments.flatMap(({ lengths, data }) => [lengths, data].map((part) => sha256Bytes(part))),
      ),
    );
    const failedCall =
      repeats instanceof Error ? this.#failedCallsByError.get(repeats) : this.#lastFailedCall;
    const progress =
      failedCall?.digest === digest ? failedCall : { digest, positions: [], sequence: undefined };
    this.#lastFailedCall = undefined;
    this.#queuedCalls++;
    const positions = this.#queueTail.then(() => this.#appendAll(segments, progress));
    this.#queueTail = positions.catch(() => undefined).finally(() => this.#queuedCalls--);
    return positions;
  }

  /** Appends the segments of a call that have no position yet. */
  async #appendAll(
    segments: readonly Segment[],
    progress: FailedCall,
  ): Promise<readonly BatchPosition[]> {
    const positions = [...progress.positions];
    let { sequence } = progress;
    try {
      while (positions.length < segments.length) {
        sequence ??= this.#nextSequence();
        const segment = defined(segments[positions.length], "a segment is left");
        const position = await this.#appendWithFailover(this.#sign(segment, sequence));
        if (position !== "used") positions.push(position);
        else if (this.#hasExplicitSequence)
          throw new CodedError(
            "SEQUENCE_USED",
            `sequence number ${sequence} of this key was already used for other messages, so these were not appended; omit the sequence option to get an unused number`,
          );
        sequence = undefined;
      }
      return positions;
    } catch (error) {
      // A retry can never succeed with a sequence number that has other messages, or that the hosts have forgotten.
      const isSequenceSpent = /^(SEQUENCE_USED|OLD_SEQUENCE)$/.test((error as CodedError).code);
      const failedCall = {
        digest: progress.digest,
        positions,
        sequence: isSequenceSpent ? undefined : sequence,
      };
      this.#lastFailedCall = failedCall;
      if (error instanceof Error) this.#failedCallsByError.set(error, failedCall);
      throw error;
    }
  }

  /** Returns the next sequence number. The clock may have been behind when this appender was created. */
  #nextSequence(): number {
    if (!this.#hasExplicitSequence) this.#sequence = Math.max(this.#sequence, sequenceFromClock());
    return this.#sequence++;
  }

  #sign(segment: Segment, sequence: number): SignedBatch {
    const { group, signer } = this.#options;
    const { lengths, data } = segment;
    const client = signer.publicKey;
    const { id, wire } = signAppend({ group, client, sequence, lengths, data }, signer);
    return { segment, sequence, id, wire, client };
  }

  /** Returns the writers, with unresponsive ones last. */
  #writers(): Promise<readonly string[]> {
    this.#sortedWriters ??= sortByResponsiveness(this.#options.writers);
    return this.#sortedWriters;
  }

  /** Tries one writer. If it fails or is slow, the next attempt goes to another one. */
  async #tryWriter(
    batch: SignedBatch,
    writer: string,
    writers: readonly string[],
  ): Promise<{ readonly position: BatchPosition | "used" } | { readonly error: unknown }> {
    const startedMs = performance.now();
    const outcome = await appendOnce(batch, writer, writers).then(
      (position) => ({ position }),
      (error: unknown) => ({ error }),
    );
    if ("error" in outcome || performance.now() - startedMs > slowWriterMs) this.#writerIndex++;
    return outcome;
  }

  /** Returns the position of a batch, or `used` if other messages have its sequence number. */
  async #appendWithFailover(batch: SignedBatch): Promise<BatchPosition | "used"> {
    const writers = await this.#writers();
    const rejecters = new Set<string>();
    const endMs = performance.now() + batchTimeoutMs;
    for (let tries = 1; ; tries++) {
      const writer = writers[this.#writerIndex % writers.length] ?? "";
      const outcome = await this.#tryWriter(batch, writer, writers);
      if ("position" in outcome) return outcome.position;
      const { error } = outcome;
      if (error instanceof ServerError && finalCodes.has(error.code)) rejecters.add(writer);
      if (rejecters.size > byzantineMax(writers) || performance.now() > endMs) throw error;
      // Every writer was tried once. Pause before the next round, so that one can recover.
      if (tries % writers.length === 0) await sleep(500);
    }
  }
}

/** Returns a sequence number above all that were derived from the clock before. */
function sequenceFromClock(): number {
  return Date.now() * numbersPerMs + randomInt(numbersPerMs);
}

/** Returns how many of these writers may be Byzantine: fewer than a third. */
function byzantineMax(writers: readonly string[]): number {
  return writers.length - quorumOf(writers.length);
}

/** Errors that every honest writer returns for the same record. Bound: a constant. */
const finalCodes = new Set(["BAD_SIGNATURE", "WRONG_GROUP", "BAD_LENGTHS", "OLD_SEQUENCE"]);

/**
 * Submits a batch to one writer. Returns the result on which more writers agree than can be Byzantine: the position of
 * the batch, or `used` if other messages have its sequence number. Throws WRONG_ANSWER if too few agree.
 */
async function appendOnce(
  batch: SignedBatch,
  writer: string,
  writers: readonly string[],
): Promise<BatchPosition | "used"> {
  const options = { body: batch.wire, timeoutMs: writerTimeoutMs };
  const needed = byzantineMax(writers) + 1;
  const submitted = call(writer, appendOnceEndpoint, {}, options);
  const others = needed > 1 ? writers.filter((other) => other !== writer) : [];
  const confirmations = new Confirmations(batch, others);
  try {
    const response = await submitted;
    return await confirm(new Votes(batch, needed), { writer, response }, confirmations);
  } finally {
    confirmations.end();
  }
}

/** Counts the response of the writer that took a batch, and then those of the others. */
async function confirm(
  votes: Votes,
  { writer, response }: { readonly writer: string; readonly response: AppendedRecord | undefined },
  confirmations: Confirmations,
): Promise<BatchPosition | "used"> {
  if (!(await votes.count(writer, response)))
    throw new ServerError(
      urlAt(writer, appendOnceEndpoint, {}),
      200,
      "UNEXPECTED_ANSWER",
      "the response has no position for the messages",
    );
  const agreed = votes.agreed ?? (await confirmations.count(votes));
  if (agreed !== undefined) return agreed;
  const detail = "too few other writers confirm the position that it reports for the messages";
  throw new ServerError(writer, 200, "WRONG_ANSWER", detail);
}

/** Tallies the hosts' responses about the record that has a batch's sequence number. */
class Votes {
  readonly #batch: SignedBatch;
  readonly #needed: number;
  /** Result → number of votes. Bound: one entry per configured writer. */
  readonly #votes = new Map<string, number>();
  agreed: BatchPosition | "used" | undefined;

  constructor(batch: SignedBatch, needed: number) {
    this.#batch = batch;
    this.#needed = needed;
  }

  /** Counts a response. Returns false if it has no position, or if the host cannot return the messages there. */
  async count(host: string, reply: AppendedRecord | undefined): Promise<boolean> {
    if (reply === undefined) return false;
    const { index, count, record } = reply;
    const position = { index, count };
    const isOwn =
      record !== undefined
        ? record === this.#batch.id
        : await hasMessagesAt(host, position, this.#batch.segment);
    if (isOwn === undefined) return false;
    const vote = isOwn ? `${index} ${count}` : "used";
    const votes = (this.#votes.get(vote) ?? 0) + 1;
    this.#votes.set(vote, votes);
    if (votes >= this.#needed) this.agreed ??= isOwn ? position : "used";
    return true;
  }
}

/**
 * Whether a host has these messages at a position; `undefined` if it cannot return the messages there. Needed for hosts
 * of release 0.2, which do not report which record has a sequence number.
 */
async function hasMessagesAt(
  host: string,
  { index, count }: BatchPosition,
  { lengths, data }: Segment,
): Promise<boolean | undefined> {
  if (count !== lengths.length / 4) return false;
  const stop = new AbortController();
  const timer = setTimeout(() => stop.abort(), writerTimeoutMs);
  const messages: Uint8Array[] = [];
  try {
    for await (const { bytes } of tailMessages(host, index, stop.signal))
      if (messages.push(bytes) === count) break;
  } catch {
    return undefined;
  } finally {
    clearTimeout(timer);
    stop.abort();
  }
  const stored = segmentOf(messageKinds.application, messages);
  return Buffer.compare(stored.lengths, lengths) === 0 && Buffer.compare(stored.data, data) === 0;
}

/**
 * Asks hosts for the record with the batch's sequence number while the batch is being ordered, so that their responses
 * arrive together with the writer's. Asks all in parallel, so that a hanging or Byzantine host causes no delay.
 */
class Confirmations {
  readonly #stop = linkedAbort(undefined);
  #isEnded = false;
  /** The first request to each host. Bound: one per configured writer. */
  readonly #requests: readonly (readonly [string, Promise<AppendedRecord | undefined>])[];
  readonly #batch: SignedBatch;

  constructor(batch: SignedBatch, hosts: readonly string[]) {
    this.#batch = batch;
    this.#requests = hosts.map((host) => [host, this.#request(host)]);
  }

  #request(host: string): Promise<AppendedRecord | undefined> {
    const { client, sequence } = this.#batch;
    const params = { client, sequence, waitS: confirmWaitS };
    const { signal } = this.#stop;
    return call(host, appendedEndpoint, params, { signal }).catch(() => undefined);
  }

  /** Counts the responses until enough agree, or for {@link confirmTimeoutMs}. Polls hosts that have no position yet. */
  count(votes: Votes): Promise<Votes["agreed"]> {
    return new Promise((resolve) => {
      const timer = setTimeout(() => end(), confirmTimeoutMs);
      const end = (): void => {
        clearTimeout(timer);
        resolve(votes.agreed);
      };
      const polls = this.#requests.map(async ([host, first]) => {
        await this.#poll(votes, host, await first);
        if (votes.agreed !== undefined) end();
      });
      void Promise.all(polls).then(end, end);
    });
  }

  async #poll(votes: Votes, host: string, first: AppendedRecord | undefined): Promise<void> {
    let response = first;
    for (let polls = 0; !this.#isEnded && !(await votes.count(host, response)); polls++) {
      if (polls > 0) await sleep(confirmPollMs);
      if (!this.#isEnded) response = await this.#request(host);
    }
  }

  /** Stops polling. Open requests get a moment to complete, since aborting one closes its connection. */
  end(): void {
    this.#isEnded = true;
    const timer = setTimeout(() => this.#stop.abort(), confirmLingerMs);
    void Promise.all(this.#requests.map(([, first]) => first)).then(() => {
      clearTimeout(timer);
      this.#stop.abort();
    });
  }
}

function* splitIntoBatches(messages: readonly Uint8Array[]): Generator<readonly Uint8Array[]> {
  let batch: Uint8Array[] = [];
  let bytes = 0;
  for (const message of messages) {
    if (batch.length > 0 && bytes + message.length + 4 > batchBytesMax) {
      yield batch;
      [batch, bytes] = [[], 0];
    }
    batch.push(message);
    bytes += message.length + 4;
  }
  if (batch.length > 0) yield batch;
}
