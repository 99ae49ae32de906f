import {
  BoundedMap,
  type Digest,
  fail,
  limits,
  ok,
  type PublicKey,
  type Result,
} from "../../../core/base/index.ts";
import {
  type AcceptedBatch,
  messageCount,
  messagesOf,
  type Segment,
  segmentOf,
} from "../../../core/consensus/index.ts";
import { type Appended, appendIdOf, appendOf, messageKinds } from "../../../core/mirror/index.ts";
import type { AppendedRecord } from "../../shared/api/index.ts";
import type { Notifier } from "../../shared/async/index.ts";
import { LeastServedLimiter, Limiter } from "../../shared/async/index.ts";
import type { Archive, HostStore } from "../store/index.ts";

/** Bytes of recent messages kept in memory for live subscribers. */
const recentBytesMax = 16 * 1024 * 1024;
/** Memory overhead of a cached commit, and of each of its segments, bytes. */
const overheadBytes = { commit: 1024, segment: 256 };

/** The number of cached IDs of numbered records. Their clients request them as soon as they are ordered. */
const recordIdsMax = 4096;

/** The number of batches that are read from disk concurrently. */
const concurrentReads = 4;

/** Interval at which an idle stream sends a heartbeat, milliseconds. */
const heartbeatMs = 15_000;

/** The position of consecutive messages in the total order. */
export interface MessagePosition {
  readonly index: number;
  readonly count: number;
}

/** Consecutive messages, and the index of the first one. */
interface TailFrame {
  readonly first: number;
  readonly segments: readonly Segment[];
}

/** The application messages of one commit. */
interface CommitMessages {
  readonly commit: number;
  readonly first: number;
  readonly count: number;
  readonly segments: readonly Segment[];
  /** The memory that it retains. */
  readonly bytes: number;
}

/** Serves the messages of the totally ordered broadcast by index, live or from the disk. */
export class MessageFeed {
  readonly #store: Pick<HostStore, "batches" | "past">;
  readonly #archive: Archive;
  readonly #notifier: Notifier;
  /**
   * Batches that are accepted and not executed yet. Bound: the executor's queue of 256 batches or 32 MiB, plus one
   * batch; execution removes them.
   */
  readonly #accepted = new Map<number, AcceptedBatch>();
  /** Bound: `recentBytesMax` (16 MiB), counting whole batches and their overhead; the oldest are dropped. */
  #recent: CommitMessages[] = [];
  #recentBytes = 0;
  /** Client and sequence number → ID of the record. */
  readonly #recordIds = new BoundedMap<string, Digest>(recordIdsMax, "oldest");
  /** Any client may request any record, so only one batch is read at a time. */
  readonly #reading = new Limiter(1);
  /** Schedules disk reads for subscribers that are behind. */
  readonly #diskReads = new LeastServedLimiter(concurrentReads);
  #next: number;

  constructor(options: {
    readonly store: Pick<HostStore, "batches" | "past">;
    readonly archive: Archive;
    readonly notifier: Notifier;
    readonly next: number;
  }) {
    this.#store = options.store;
    this.#archive = options.archive;
    this.#notifier = options.notifier;
    this.#next = options.next;
  }

  /** The index of the next message. */
  get next(): number {
    return this.#next;
  }

  accepted(batch: AcceptedBatch): void {
    this.#accepted.set(batch.index, batch);
  }

  /**
   * Adds the messages of an executed batch. Returns the positions of those that this host submitted, by ticket. `first`
   * is the index of the first message, and `appends` are the results of the clients' records.
   */
  executed(
    commit: number,
    first: number,
    appends: readonly (Appended | undefined)[],
  ): ReadonlyMap<number, Result<MessagePosition>> {
    const positions = new Map<number, Result<MessagePosition>>();
    const batch = this.#accepted.get(commit);
    this.#accepted.delete(commit);
    if (batch === undefined) return positions;
    const plain = segmentsOfKind(batch, messageKinds.application);
    let index = first;
    for (const { segment, ticket } of plain) {
      if (ticket !== 0) positions.set(ticket, ok({ index, count: messageCount(segment) }));
      index += messageCount(segment);
    }
    const segments = plain.map(({ segment }) => segment);
    let appendIndex = 0;
    for (const { segment, ticket } of segmentsOfKind(batch, messageKinds.append)) {
      const results = appends.slice(appendIndex, appendIndex + messageCount(segment));
      appendIndex += results.length;
      this.#cacheRecordIds(segment, results);
      const [result] = results;
      if (ticket !== 0) positions.set(ticket, toPosition(result));
      segments.push(...newMessages(segment, (nth) => results[nth]?.isNew === true));
    }
    const count = segments.reduce((sum, segment) => sum + messageCount(segment), 0);
    if (count === 0) return positions;
    // The segments are views, which retain the messages of all other kinds too.
    const batchBytes = bytesOf(batch.payloads.flatMap((payload) => payload.segments));
    const bytes = batchBytes + overheadBytes.commit + segments.length * overheadBytes.segment;
    this.#addRecent({ commit, first, count, segments, bytes });
    return positions;
  }

  /** Caches the IDs of the new records in a segment. */
  #cacheRecordIds(segment: Segment, results: readonly (Appended | undefined)[]): void {
    const newRecords = [...messagesOf(segment)].filter((_, nth) => results[nth]?.isNew === true);
    for (const wire of newRecords.slice(-recordIdsMax)) {
      const record = appendOf(wire);
      const id = appendIdOf(wire);
      if (record === undefined || id === undefined) continue;
      this.#recordIds.set(`${record.client} ${record.sequence}`, id);
    }
  }

  /**
   * Returns the ID and the position of a client's record with this sequence number; `undefined` if none is remembered.
   */
  async recordAt(client: PublicKey, sequence: number): Promise<AppendedRecord | undefined> {
    const position = this.#archive.recordPosition(client, sequence);
    if (position === undefined) return undefined;
    const { first: index, count } = position;
    const key = `${client} ${sequence}`;
    const recent = this.#recordIds.get(key);
    if (recent !== undefined) return { index, count, record: recent };
    const record = await this.#reading.run(() => this.#storedRecord({ client, sequence, index }));
    if (record !== undefined) this.#recordIds.set(key, record);
    return { index, count, record };
  }

  async #storedRecord(query: {
    readonly client: PublicKey;
    readonly sequence: number;
    readonly index: number;
  }): Promise<Digest | undefined> {
    const commit = this.#archive.messageCommit(query.index)?.commit;
    const batch = commit === undefined ? undefined : await this.#store.batches.batch(commit);
    if (commit === undefined || batch === undefined) return undefined;
    const isNew = this.#archive.appended(commit);
    const records = segmentsOfKind(batch, messageKinds.append).flatMap(({ segment }) => [
      ...messagesOf(segment),
    ]);
    const found = records.find((wire, nth) => {
      const record = isNew[nth] === 1 ? appendOf(wire) : undefined;
      return record?.client === query.client && record.sequence === query.sequence;
    });
    return found && appendIdOf(found);
  }

  #addRecent(entry: CommitMessages): void {
    this.#next = entry.first + entry.count;
    this.#recent.push(entry);
    this.#recentBytes += entry.bytes;
    while (this.#recentBytes > recentBytesMax && this.#recent.length > 1)
      this.#recentBytes -= this.#recent.shift()?.bytes ?? 0;
  }

  /**
   * Streams messages from an index on, until the host leaves the epoch. The subscriber then requests the rest again.
   * Error code: HISTORY_GONE if the first message is neither stored locally nor being fetched.
   */
  async tail(from: number, signal: AbortSignal): Promise<Result<AsyncGenerator<TailFrame>>> {
    const isExpected = from >= this.#next || this.#store.past.isBackfilling;
    if (!isExpected && (await this.#commitContaining(from)) === undefined)
      return fail("HISTORY_GONE", `message ${from} is not stored on this host; try another host`);
    return ok(this.#stream(from, signal));
  }

  async *#stream(from: number, signal: AbortSignal): AsyncGenerator<TailFrame> {
    let next = from;
    let sentBytes = 0;
    // Empty frames are heartbeats, for the subscriber and for proxies in between.
    yield { first: next, segments: [] };
    let lastHeartbeatMs = performance.now();
    while (!signal.aborted && !this.#notifier.isClosed) {
      if (performance.now() - lastHeartbeatMs > heartbeatMs) {
        lastHeartbeatMs = performance.now();
        yield { first: next, segments: [] };
      }
      const entry = next < this.#next ? await this.#commitContaining(next, sentBytes) : undefined;
      if (entry === undefined) {
        await this.#notifier.next(1000);
        continue;
      }
      yield* tailFrames(next, dropMessages(entry.segments, next - entry.first));
      next = entry.first + entry.count;
      sentBytes += bytesOf(entry.segments);
    }
  }

  /** `sentBytes` is what the subscriber has received so far. */
  async #commitContaining(index: number, sentBytes = 0): Promise<CommitMessages | undefined> {
    const recent = this.#recent.find(
      (entry) => entry.first <= index && index < entry.first + entry.count,
    );
    return recent ?? this.#diskReads.run(sentBytes, () => this.#readFromDisk(index));
  }

  async #readFromDisk(index: number): Promise<CommitMessages | undefined> {
    const position = this.#archive.messageCommit(index);
    if (position === undefined) return undefined;
    const batch = await this.#store.batches.batch(position.commit);
    const all = batch?.payloads.flatMap(({ segments }) => segments) ?? [];
    const isNew = this.#archive.appended(position.commit);
    let appendIndex = 0;
    const numbered = all
      .filter(({ kind }) => kind === messageKinds.append)
      .flatMap((segment) => newMessages(segment, () => isNew[appendIndex++] === 1));
    const segments = [...all.filter(({ kind }) => kind === messageKinds.application), ...numbered];
    const count = segments.reduce((sum, segment) => sum + messageCount(segment), 0);
    // This batch, or a later one, is not stored locally.
    if (index >= position.first + count) return undefined;
    return { commit: position.commit, first: position.first, count, segments, bytes: 0 };
  }
}

function toPosition(result: Appended | undefined): Result<MessagePosition> {
  return result === undefined
    ? fail("OLD_SEQUENCE", "this sequence number of the client is no longer remembered")
    : ok({ index: result.first, count: result.count });
}

/** Returns the segments of a kind in order, with their tickets (0 if another host submitted them). */
function segmentsOfKind(
  { payloads }: AcceptedBatch,
  kind: number,
): { readonly segment: Segment; readonly ticket: number }[] {
  return payloads.flatMap(({ segments, tickets }) =>
    segments
      .map((segment, i) => ({ segment, ticket: tickets[i] ?? 0 }))
      .filter(({ segment }) => segment.kind === kind),
  );
}

/** Returns the messages of those client records that were new, as plain application messages. */
function newMessages(segment: Segment, isNew: (nth: number) => boolean): Segment[] {
  return [...messagesOf(segment)].flatMap((wire, nth) => {
    const record = isNew(nth) ? appendOf(wire) : undefined;
    if (record === undefined) return [];
    const { lengths, data } = record;
    return [{ kind: messageKinds.application, lengths, data }];
  });
}

function bytesOf(segments: readonly Segment[]): number {
  return segments.reduce((sum, segment) => sum + segment.data.length + segment.lengths.length, 0);
}

/** Returns the segments without their first `count` messages. */
function dropMessages(segments: readonly Segment[], count: number): readonly Segment[] {
  let toDrop = count;
  const remaining: Segment[] = [];
  for (const segment of segments) {
    const segmentCount = messageCount(segment);
    if (toDrop === 0) remaining.push(segment);
    else if (toDrop < segmentCount)
      remaining.push(segmentOf(segment.kind, [...messagesOf(segment)].slice(toDrop)));
    toDrop = Math.max(0, toDrop - segmentCount);
  }
  return remaining;
}

/** Cuts the segments of a commit into frames that a client can decode. */
function* tailFrames(from: number, all: readonly Segment[]): Generator<TailFrame> {
  for (let [i, first] = [0, from]; i < all.length; i += limits.segmentsMax) {
    const segments = all.slice(i, i + limits.segmentsMax);
    yield { first, segments };
    first += segments.reduce((sum, segment) => sum + messageCount(segment), 0);
  }
}
