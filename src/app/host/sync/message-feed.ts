import { type Digest, fail, ok, type PublicKey, type Result } from "../../../core/base/index.ts";
import {
  type AcceptedBatch,
  messageCount,
  messagesOf,
  type Segment,
  segmentOf,
} from "../../../core/consensus/index.ts";
import { type Appended, appendIdOf, appendOf, messageKinds } from "../../../core/mirror/index.ts";
import type { Signal } from "../../shared/async/index.ts";
import { LeastFirst, Limiter } from "../../shared/async/index.ts";
import type { AppendedRecord } from "../gateway/index.ts";
import type { Archive, HostStore } from "../store/index.ts";

/** Bytes of recent messages kept in memory for live readers. */
const recentBytesMax = 16 * 1024 * 1024;
/** Memory that a piece takes besides its messages, bytes. */
const pieceBytes = 1024;

/** Numbered records whose identities are kept in memory: their clients ask for them as soon as they are ordered. */
const recordsKept = 4096;

/** Batches that are read from the disk at once. */
const readsAtOnce = 4;

/** Interval at which a quiet stream shows that it is alive, milliseconds. */
const heartbeatMs = 15_000;

/** Where consecutive messages are in the total order. */
export interface Place {
  readonly index: number;
  readonly count: number;
}

/** Consecutive messages, and the index of the first one. */
interface TailFrame {
  readonly first: number;
  readonly segments: readonly Segment[];
}

/** The application messages of one commit. */
interface Piece {
  readonly commit: number;
  readonly first: number;
  readonly count: number;
  readonly segments: readonly Segment[];
  readonly bytes: number;
}

/** Serves the messages of the totally ordered broadcast by index, live or from the disk. */
export class MessageFeed {
  readonly #store: Pick<HostStore, "batches" | "past">;
  readonly #archive: Archive;
  readonly #news: Signal;
  /**
   * Batches that are accepted and not executed yet. Bound: the batches in the executor: 256 or 32 MiB, and one more;
   * execution removes them.
   */
  readonly #accepted = new Map<number, AcceptedBatch>();
  /** Bound: `recentBytesMax` (16 MiB) of messages, and 1 KiB per commit; the oldest are dropped. */
  #recent: Piece[] = [];
  #recentBytes = 0;
  /**
   * Client and number → identity of the record, the newest ones. Bound: `recordsKept` (4096) identities of numbered
   * records; the oldest is dropped.
   */
  readonly #records = new Map<string, Digest>();
  /** Anybody may ask for any record: one batch is read at a time. */
  readonly #reading = new Limiter(1);
  /** Reads from the disk for readers that are behind. */
  readonly #turns = new LeastFirst(readsAtOnce);
  #next: number;

  constructor(options: {
    readonly store: Pick<HostStore, "batches" | "past">;
    readonly archive: Archive;
    readonly news: Signal;
    readonly next: number;
  }) {
    this.#store = options.store;
    this.#archive = options.archive;
    this.#news = options.news;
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
   * Takes the messages of an executed batch. Returns the places of those that this host submitted, by ticket. `first`
   * is the index of the first message, `appends` the results of the clients' records.
   */
  executed(
    commit: number,
    first: number,
    appends: readonly (Appended | undefined)[],
  ): ReadonlyMap<number, Result<Place>> {
    const own = new Map<number, Result<Place>>();
    const batch = this.#accepted.get(commit);
    this.#accepted.delete(commit);
    if (batch === undefined) return own;
    const plain = entriesOf(batch, messageKinds.application);
    let index = first;
    for (const { segment, ticket } of plain) {
      if (ticket !== 0) own.set(ticket, ok({ index, count: messageCount(segment) }));
      index += messageCount(segment);
    }
    const segments = plain.map(({ segment }) => segment);
    let append = 0;
    for (const { segment, ticket } of entriesOf(batch, messageKinds.append)) {
      const places = appends.slice(append, append + messageCount(segment));
      append += places.length;
      this.#remember(segment, places);
      const [place] = places;
      if (ticket !== 0) own.set(ticket, placeOf(place));
      segments.push(...newMessages(segment, (nth) => places[nth]?.isNew === true));
    }
    const count = segments.reduce((sum, segment) => sum + messageCount(segment), 0);
    if (count > 0) this.#keep({ commit, first, count, segments, bytes: bytesOf(segments) });
    return own;
  }

  /** Remembers which new records their clients' numbers have. */
  #remember(segment: Segment, places: readonly (Appended | undefined)[]): void {
    const isNew = [...messagesOf(segment)].filter((_, nth) => places[nth]?.isNew === true);
    for (const wire of isNew.slice(-recordsKept)) {
      const [record, id] = [appendOf(wire), appendIdOf(wire)];
      if (record === undefined || id === undefined) continue;
      this.#keepRecord(`${record.client} ${record.sequence}`, id);
    }
  }

  #keepRecord(name: string, id: Digest): void {
    this.#records.set(name, id);
    const [oldest] = this.#records.keys();
    if (this.#records.size > recordsKept && oldest !== undefined) this.#records.delete(oldest);
  }

  /** Returns which record of a client has a number, and where it is; `undefined` if none is remembered. */
  async recordAt(client: PublicKey, sequence: number): Promise<AppendedRecord | undefined> {
    const place = this.#archive.placeOf(client, sequence);
    if (place === undefined) return undefined;
    const { first: index, count } = place;
    const name = `${client} ${sequence}`;
    const recent = this.#records.get(name);
    if (recent !== undefined) return { index, count, record: recent };
    const record = await this.#reading.run(() => this.#storedRecord({ client, sequence, index }));
    if (record !== undefined) this.#keepRecord(name, record);
    return { index, count, record };
  }

  async #storedRecord(of: {
    readonly client: PublicKey;
    readonly sequence: number;
    readonly index: number;
  }): Promise<Digest | undefined> {
    const commit = this.#archive.messageCommit(of.index)?.commit;
    const batch = commit === undefined ? undefined : await this.#store.batches.batch(commit);
    if (commit === undefined || batch === undefined) return undefined;
    const isNew = this.#archive.appended(commit);
    const records = entriesOf(batch, messageKinds.append).flatMap(({ segment }) => [
      ...messagesOf(segment),
    ]);
    const found = records.find((wire, nth) => {
      const record = isNew[nth] === 1 ? appendOf(wire) : undefined;
      return record?.client === of.client && record.sequence === of.sequence;
    });
    return found && appendIdOf(found);
  }

  #keep(piece: Piece): void {
    this.#next = piece.first + piece.count;
    this.#recent.push(piece);
    this.#recentBytes += piece.bytes + pieceBytes;
    while (this.#recentBytes > recentBytesMax && this.#recent.length > 1) {
      this.#recentBytes -= (this.#recent.shift()?.bytes ?? 0) + pieceBytes;
    }
  }

  /**
   * Streams messages from an index on, until the host leaves the epoch. The reader then requests the rest anew. Fault:
   * HISTORY_GONE if the first of them is not stored here, nor being fetched.
   */
  async tail(from: number, signal: AbortSignal): Promise<Result<AsyncGenerator<TailFrame>>> {
    const isOwed = from >= this.#next || this.#store.past.isComing;
    if (!isOwed && (await this.#pieceWith(from)) === undefined)
      return fail("HISTORY_GONE", `message ${from} is not stored here; ask another host`);
    return ok(this.#stream(from, signal));
  }

  async *#stream(from: number, signal: AbortSignal): AsyncGenerator<TailFrame> {
    let next = from;
    let had = 0;
    // Empty frames show the reader, and proxies on the way, that the stream is alive.
    yield { first: next, segments: [] };
    let saidMs = performance.now();
    while (!signal.aborted && !this.#news.isClosed) {
      if (performance.now() - saidMs > heartbeatMs) {
        saidMs = performance.now();
        yield { first: next, segments: [] };
      }
      const piece = next < this.#next ? await this.#pieceWith(next, had) : undefined;
      if (piece === undefined) {
        await this.#news.next(1000);
        continue;
      }
      yield { first: next, segments: dropMessages(piece.segments, next - piece.first) };
      next = piece.first + piece.count;
      had += bytesOf(piece.segments);
    }
  }

  /** `had`: the bytes that the reader has received so far. */
  async #pieceWith(index: number, had = 0): Promise<Piece | undefined> {
    const recent = this.#recent.find(
      (piece) => piece.first <= index && index < piece.first + piece.count,
    );
    return recent ?? this.#turns.run(had, () => this.#fromDisk(index));
  }

  async #fromDisk(index: number): Promise<Piece | undefined> {
    const place = this.#archive.messageCommit(index);
    if (place === undefined) return undefined;
    const batch = await this.#store.batches.batch(place.commit);
    const all = batch?.payloads.flatMap(({ segments }) => segments) ?? [];
    const isNew = this.#archive.appended(place.commit);
    let append = 0;
    const numbered = all
      .filter(({ kind }) => kind === messageKinds.append)
      .flatMap((segment) => newMessages(segment, () => isNew[append++] === 1));
    const segments = [...all.filter(({ kind }) => kind === messageKinds.application), ...numbered];
    const count = segments.reduce((sum, segment) => sum + messageCount(segment), 0);
    // The batch is missing here, or one after it.
    if (index >= place.first + count) return undefined;
    return { commit: place.commit, first: place.first, count, segments, bytes: 0 };
  }
}

function placeOf(place: Appended | undefined): Result<Place> {
  return place === undefined
    ? fail("OLD_SEQUENCE", "this sequence number of the client is no longer remembered")
    : ok({ index: place.first, count: place.count });
}

/** Returns the segments of a kind in order, with their tickets (0 if another host submitted them). */
function entriesOf(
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
  let left = count;
  const kept: Segment[] = [];
  for (const segment of segments) {
    const here = messageCount(segment);
    if (left === 0) kept.push(segment);
    else if (left < here) kept.push(segmentOf(segment.kind, [...messagesOf(segment)].slice(left)));
    left = Math.max(0, left - here);
  }
  return kept;
}
