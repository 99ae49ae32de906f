import { randomInt } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { CodedError, type Digest, defined, isDigest, limits } from "../../../core/base/index.ts";
import { type Segment, segmentOf } from "../../../core/consensus/index.ts";
import { type Signer, sha256, sha256Bytes } from "../../../core/crypto/index.ts";
import { messageKinds, numbersPerMs, signAppend } from "../../../core/mirror/index.ts";
import {
  askFields,
  type Fields,
  isNatural,
  ServerError,
  stopWith,
} from "../../shared/http/index.ts";
import { answeringFirst, quorumOf } from "../trees/index.ts";
import { checkMessages, tailMessages } from "./broadcast-client.ts";

/** Maximum size of the batch under one sequence number, unless a single message is longer, bytes. */
const numberedBytesMax = 48 * 1024;
/** Longest message of a record, bytes: keys, number and signature share the 64 KiB with it. */
const signedMessageBytesMax = limits.messageBytesMax - 256;
/** Calls that may wait for earlier ones. */
const callsMax = 1024;
/** Milliseconds after which a silent writer is given up, and after which the whole append fails. */
const writerTimeoutMs = 10_000;
const allTimeoutMs = 120_000;
/** Milliseconds after which another writer gets the next batch. */
const lateMs = 500;
/** Milliseconds that other hosts have to order what one writer acknowledged, and between two questions to them. */
const confirmTimeoutMs = 1000;
const confirmPauseMs = 50;

/** Position of a batch in the total order: the index of its first message, and their number. */
interface Place {
  readonly index: number;
  readonly count: number;
}

/** A call that failed: the places of its first batches, and the number of the next one, which may be ordered too. */
interface Unfinished {
  readonly digest: Digest;
  readonly places: readonly Place[];
  readonly sequence: number | undefined;
}

/** A signed batch, as it is sent. */
interface Numbered {
  readonly segment: Segment;
  readonly sequence: number;
  readonly id: Digest;
  readonly wire: Uint8Array;
  /** Where every host says which record has this number. */
  readonly path: string;
}

/**
 * Appends messages exactly once, while fewer than a third of the given writers lie. Each batch is signed together with a
 * sequence number of this client and goes to one writer after another until enough of them name its place. The order
 * accepts each number once, whichever writers submit it and however often. It remembers the last 64 numbers of a client.
 * With fewer than four writers, the acknowledgement is the word of one.
 *
 * Calls may overlap: they are appended in the order in which they were made. One key serves any number of appenders, one
 * after another.
 */
export class Appender {
  readonly #options: {
    readonly writers: readonly string[];
    readonly group: Digest;
    readonly signer: Signer;
  };
  /** Whether the caller chose the numbers. */
  readonly #isNumbered: boolean;
  #sequence: number;
  #next = 0;
  #order: Promise<readonly string[]> | undefined;
  /** Resolves when all earlier calls have ended. */
  #earlier: Promise<unknown> = Promise.resolve();
  #waiting = 0;
  /** The last call that failed, until the next call is made: it repeats this one if it has the same messages. */
  #failed: Unfinished | undefined;
  /** What each error of this appender left undone. Bound: weak: an entry goes with the error that the caller got. */
  readonly #leftBy = new WeakMap<object, Unfinished>();

  /**
   * `sequence` is the first number to use: that of an earlier appender with the same key, to repeat its last call.
   * Default: numbers above all that the key has used, taken from the clock.
   */
  constructor(options: {
    readonly writers: readonly string[];
    readonly group: Digest;
    readonly signer: Signer;
    readonly sequence?: number;
  }) {
    if (options.writers.length === 0) throw new CodedError("NO_SERVER", "no writer is named");
    this.#options = options;
    this.#isNumbered = options.sequence !== undefined;
    this.#sequence = options.sequence ?? unusedNumber();
  }

  /** Sequence number of the next batch; after an error, that of the first batch that may not be ordered. */
  get sequence(): number {
    return this.#failed?.sequence ?? this.#sequence;
  }

  /**
   * Resolves with the position of each batch once all messages are ordered. After an error, the rest of them may or may
   * not be ordered. The next call goes on there if it has the same messages, and appends each once; so does a later one
   * whose `repeats` is the error. Any other call appends anew. Throws `ServerError` or `CodedError` if no writer
   * acknowledges a batch within two minutes, or if more refuse it than may lie; NOT_BYTES and MESSAGE_TOO_LONG before anything is sent;
   * SEQUENCE_USED if the given `sequence` has other messages; BUSY if 1024 calls wait already.
   */
  async append(
    messages: readonly Uint8Array[],
    { repeats }: { readonly repeats?: unknown } = {},
  ): Promise<readonly { readonly index: number; readonly count: number }[]> {
    checkMessages(messages, signedMessageBytesMax);
    if (this.#waiting >= callsMax)
      throw new CodedError("BUSY", `${callsMax} calls of this appender wait: await some of them`);
    const segments = [...batchesOf(messages)].map((one) =>
      segmentOf(messageKinds.application, one),
    );
    const digest = sha256(
      Buffer.concat(
        segments.flatMap(({ lengths, data }) => [lengths, data].map((part) => sha256Bytes(part))),
      ),
    );
    const left = repeats instanceof Error ? this.#leftBy.get(repeats) : this.#failed;
    const call = left?.digest === digest ? left : { digest, places: [], sequence: undefined };
    this.#failed = undefined;
    this.#waiting++;
    const places = this.#earlier.then(() => this.#appendAll(segments, call));
    this.#earlier = places.catch(() => undefined).finally(() => this.#waiting--);
    return places;
  }

  /** Appends the segments that a call has no places for yet. */
  async #appendAll(segments: readonly Segment[], call: Unfinished): Promise<readonly Place[]> {
    const places = [...call.places];
    let { sequence } = call;
    try {
      while (places.length < segments.length) {
        sequence ??= this.#take();
        const segment = defined(segments[places.length], "a segment is left");
        const place = await this.#throughAny(this.#sign(segment, sequence));
        if (place !== "used") places.push(place);
        else if (this.#isNumbered)
          throw new CodedError(
            "SEQUENCE_USED",
            `sequence number ${sequence} of this key has other messages, and these were not appended; without a number, an appender takes an unused one`,
          );
        sequence = undefined;
      }
      return places;
    } catch (error) {
      // Repeating a number that has other messages, or that hosts have forgotten, would never succeed.
      const isOver = /^(SEQUENCE_USED|OLD_SEQUENCE)$/.test((error as CodedError).code);
      const unfinished = { digest: call.digest, places, sequence: isOver ? undefined : sequence };
      this.#failed = unfinished;
      if (error instanceof Error) this.#leftBy.set(error, unfinished);
      throw error;
    }
  }

  /** Takes the next number. The clock may have been behind when this appender was made. */
  #take(): number {
    if (!this.#isNumbered) this.#sequence = Math.max(this.#sequence, unusedNumber());
    return this.#sequence++;
  }

  #sign(segment: Segment, sequence: number): Numbered {
    const { group, signer } = this.#options;
    const { lengths, data } = segment;
    const client = signer.publicKey;
    const { id, wire } = signAppend({ group, client, sequence, lengths, data }, signer);
    return { segment, sequence, id, wire, path: `/.smalti/v1/log/once/${client}/${sequence}` };
  }

  /** Returns the writers, those that hang last. */
  #writers(): Promise<readonly string[]> {
    this.#order ??= answeringFirst(this.#options.writers);
    return this.#order;
  }

  /** Tries one writer. If it fails or is late, the next batch goes to another one. */
  async #try(
    batch: Numbered,
    writer: string,
    writers: readonly string[],
  ): Promise<{ readonly place: Place | "used" } | { readonly error: unknown }> {
    const startedMs = performance.now();
    const tried = await appendOnce(batch, writer, writers).then(
      (place) => ({ place }),
      (error: unknown) => ({ error }),
    );
    if ("error" in tried || performance.now() - startedMs > lateMs) this.#next++;
    return tried;
  }

  /** Returns the place of a batch, or `used` if other messages have its number. */
  async #throughAny(batch: Numbered): Promise<Place | "used"> {
    const writers = await this.#writers();
    const refusing = new Set<string>();
    const endMs = performance.now() + allTimeoutMs;
    for (let tries = 1; ; tries++) {
      const writer = writers[this.#next % writers.length] ?? "";
      const tried = await this.#try(batch, writer, writers);
      if ("place" in tried) return tried.place;
      const { error } = tried;
      if (error instanceof ServerError && finalCodes.has(error.code)) refusing.add(writer);
      if (refusing.size > liarsAmong(writers) || performance.now() > endMs) throw error;
      // Every writer was asked once. Pause before the next attempt: one may recover.
      if (tries % writers.length === 0) await sleep(500);
    }
  }
}

/** Returns a sequence number above all that were taken from the clock before. */
function unusedNumber(): number {
  return Date.now() * numbersPerMs + randomInt(numbersPerMs);
}

/** Returns how many of some writers may lie: fewer than a third. */
function liarsAmong(writers: readonly string[]): number {
  return writers.length - quorumOf(writers.length);
}

/** Errors that every honest writer returns for the same record. Bound: constant: four codes. */
const finalCodes = new Set(["BAD_SIGNATURE", "WRONG_GROUP", "BAD_LENGTHS", "OLD_SEQUENCE"]);

/**
 * Has a writer order a batch. Returns what that writer and as many others as may lie say together: the place of the
 * batch, or `used` if other messages have its number. Throws WRONG_ANSWER if they do not agree.
 */
async function appendOnce(
  batch: Numbered,
  writer: string,
  writers: readonly string[],
): Promise<Place | "used"> {
  const url = `${writer}/.smalti/v1/log/once`;
  const headers = { "content-type": "application/octet-stream" };
  const sent = { method: "POST", body: batch.wire, headers, timeoutMs: writerTimeoutMs } as const;
  const said = await askFields(url, sent);
  const votes = new Votes(batch, liarsAmong(writers) + 1);
  if (!(await votes.count(writer, said)))
    throw new ServerError(url, 200, "UNEXPECTED_ANSWER", "the answer names no place in the order");
  const others = writers.filter((other) => other !== writer);
  const agreed = votes.agreed ?? (await confirmed(votes, batch, others));
  if (agreed !== undefined) return agreed;
  const why = "too few other writers confirm the place that it gives to the messages";
  throw new ServerError(writer, 200, "WRONG_ANSWER", why);
}

/** What hosts say about the record of a number. */
class Votes {
  readonly #batch: Numbered;
  readonly #needed: number;
  /** Bound: one batch: one per configured writer. */
  readonly #votes = new Map<string, number>();
  agreed: Place | "used" | undefined;

  constructor(batch: Numbered, needed: number) {
    this.#batch = batch;
    this.#needed = needed;
  }

  /** Counts an answer. Returns false if it names no place, or one where this host cannot show the messages. */
  async count(host: string, { index, count, record }: Fields): Promise<boolean> {
    if (!isNatural(index) || !isNatural(count)) return false;
    const place = { index, count };
    const isOwn =
      typeof record === "string" && isDigest(record)
        ? record === this.#batch.id
        : await holdsMessages(host, place, this.#batch.segment);
    if (isOwn === undefined) return false;
    const vote = isOwn ? `${index} ${count}` : "used";
    const votes = (this.#votes.get(vote) ?? 0) + 1;
    this.#votes.set(vote, votes);
    if (votes >= this.#needed) this.agreed ??= isOwn ? place : "used";
    return true;
  }
}

/**
 * Whether a host has these messages at a place; `undefined` if it shows none there. Hosts of release 0.2 do not say
 * which record has a number.
 */
async function holdsMessages(
  host: string,
  { index, count }: Place,
  { lengths, data }: Segment,
): Promise<boolean | undefined> {
  if (count !== lengths.length / 4) return false;
  const stop = new AbortController();
  const timer = setTimeout(() => stop.abort(), writerTimeoutMs);
  const found: Uint8Array[] = [];
  try {
    for await (const { bytes } of tailMessages(host, index, stop.signal))
      if (found.push(bytes) === count) break;
  } catch {
    return undefined;
  } finally {
    clearTimeout(timer);
    stop.abort();
  }
  const there = segmentOf(messageKinds.application, found);
  return Buffer.compare(there.lengths, lengths) === 0 && Buffer.compare(there.data, data) === 0;
}

/**
 * Asks hosts which record has the number of a batch, until enough agree. Asks all of them, so one that hangs or lies
 * delays nobody.
 */
async function confirmed(
  votes: Votes,
  { path }: Numbered,
  hosts: readonly string[],
): Promise<Votes["agreed"]> {
  const stop = stopWith(undefined);
  const { signal } = stop;
  const timer = setTimeout(() => stop.abort(), confirmTimeoutMs);
  const ask = async (host: string): Promise<void> => {
    while (!signal.aborted) {
      const said = await askFields(`${host}${path}`, { signal }).catch(() => undefined);
      if (said !== undefined && (await votes.count(host, said))) break;
      await sleep(confirmPauseMs, undefined, { signal }).catch(() => undefined);
    }
    if (votes.agreed !== undefined) stop.abort();
  };
  await Promise.all(hosts.map(ask));
  clearTimeout(timer);
  return votes.agreed;
}

function* batchesOf(messages: readonly Uint8Array[]): Generator<readonly Uint8Array[]> {
  let batch: Uint8Array[] = [];
  let bytes = 0;
  for (const message of messages) {
    if (batch.length > 0 && bytes + message.length + 4 > numberedBytesMax) {
      yield batch;
      [batch, bytes] = [[], 0];
    }
    batch.push(message);
    bytes += message.length + 4;
  }
  if (batch.length > 0) yield batch;
}
