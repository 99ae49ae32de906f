import { type Author, assert, type Digest } from "../base/index.ts";
import { encodePayload, PayloadQueue, type Submission } from "../consensus/index.ts";
import type { Batch, Request, RequestName } from "./batch.ts";
import { batchBytesMax, requestsPerBatch } from "./batch.ts";

/** Requests of one writer that may wait for the order at once. */
const aheadMax = 4;
/**
 * Requests kept for one number of an author, which may use it again after a restart. Any of them may be ordered, and
 * one will be.
 */
const versionsMax = 2;
/** While one of this host's requests is pending, payload accumulates up to this size before the next is sent, bytes. */
const batchingBytes = 65_536;

interface PendingRequest {
  readonly request: Request;
  /** When this host received it, milliseconds. */
  readonly sinceMs: number;
}

/** Requests that wait for the order: this host's own, and those that other writers broadcast. */
export class Requests {
  readonly #self: Author;
  readonly #createRequest: (number: number, payload: Uint8Array) => Request;
  readonly #queue = new PayloadQueue();
  /**
   * Own requests that are not ordered yet, with the submissions in them. Bound: `aheadMax` (4) own requests; removed
   * once ordered.
   */
  #sent: { readonly request: Request; readonly submissions: readonly Submission[] }[] = [];
  /**
   * Bound: `aheadMax` (4) numbers per writer, each in `versionsMax` (2) versions; further ones are ignored, and ordered
   * ones removed.
   */
  readonly #pending: ReadonlyMap<Author, Map<Digest, PendingRequest>>;
  #ordered: readonly number[];
  #isClosed = false;

  constructor(options: {
    readonly self: Author;
    readonly ordered: readonly number[];
    readonly make: (number: number, payload: Uint8Array) => Request;
  }) {
    assert(options.self < options.ordered.length, "this host is a writer of the committee");
    this.#self = options.self;
    this.#createRequest = options.make;
    this.#ordered = options.ordered;
    this.#pending = new Map(
      options.ordered.map((_, author) => [author as Author, new Map<Digest, PendingRequest>()]),
    );
  }

  get bytes(): number {
    return (
      this.#queue.bytes + this.#sent.reduce((sum, { request }) => sum + request.wire.length, 0)
    );
  }

  get size(): number {
    let size = 0;
    for (const pending of this.#pending.values()) size += pending.size;
    return size;
  }

  get capacity(): number {
    return this.#pending.size * aheadMax * versionsMax;
  }

  /** Own requests that peers may lack. */
  get own(): readonly Request[] {
    return this.#sent.map(({ request }) => request);
  }

  submit(submission: Submission): void {
    this.#queue.push(submission);
  }

  /** Makes no more own requests. */
  close(): void {
    this.#isClosed = true;
  }

  /** The next own request, if it is time for one. */
  next(nowMs: number): Request | undefined {
    if (this.#isClosed) return undefined;
    this.#assertInvariants();
    const isWorthSending = this.#sent.length === 0 || this.#queue.bytes >= batchingBytes;
    if (this.#queue.isEmpty || this.#sent.length >= aheadMax || !isWorthSending) return undefined;
    return this.#send(this.#queue.take(), nowMs);
  }

  #send(submissions: readonly Submission[], nowMs: number): Request {
    assert(!this.#isClosed, "a host that left makes no requests");
    assert(submissions.length > 0, "a request has payload");
    const number = (this.#ordered[this.#self] ?? 0) + this.#sent.length + 1;
    const payload = encodePayload(submissions.map(({ segment }) => segment));
    const request = this.#createRequest(number, payload);
    assert(request.author === this.#self, "a host makes requests in its own name");
    this.#sent.push({ request, submissions });
    this.add(request, nowMs);
    this.#assertInvariants();
    return request;
  }

  /**
   * Keeps a request until it is ordered. Returns false if it is ordered already, or its author has too many pending.
   */
  add(request: Request, nowMs: number): boolean {
    const { author, number, digest } = request;
    const ordered = this.#ordered[author] ?? 0;
    const pending = this.#pending.get(author);
    if (pending === undefined || number <= ordered || number > ordered + aheadMax) return false;
    const versions = [...pending.values()].filter((entry) => entry.request.number === number);
    if (pending.has(digest) || versions.length >= versionsMax) return pending.has(digest);
    pending.set(digest, { request, sinceMs: nowMs });
    assert(pending.size <= aheadMax * versionsMax, "few requests of an author wait");
    return true;
  }

  find({ author, digest }: RequestName): Request | undefined {
    return this.#pending.get(author)?.get(digest)?.request;
  }

  /** Returns request `ordered + 1` of an author: the newest, if it made several. */
  #after(author: Author, ordered: number): PendingRequest | undefined {
    let next: PendingRequest | undefined;
    for (const entry of this.#pending.get(author)?.values() ?? [])
      if (entry.request.number === ordered + 1) next = entry;
    return next;
  }

  /**
   * Returns the requests for the batch after `last`: the next one of each author, round-robin, until the batch is full.
   */
  following(last: Pick<Batch, "ordered">): readonly Request[] {
    const ordered = [...last.ordered];
    const selected: Request[] = [];
    let bytes = 0;
    for (let before = -1; before < selected.length; ) {
      before = selected.length;
      for (const author of this.#pending.keys()) {
        const next = this.#after(author, ordered[author] ?? 0)?.request;
        if (next === undefined) continue;
        bytes += next.wire.length;
        if (selected.length > 0 && (bytes > batchBytesMax || selected.length >= requestsPerBatch))
          return selected;
        ordered[author] = next.number;
        selected.push(next);
      }
    }
    return selected;
  }

  /** The longest-pending request, among those that are next for their authors. */
  get oldest(): PendingRequest | undefined {
    let oldest: PendingRequest | undefined;
    for (const author of this.#pending.keys()) {
      const next = this.#after(author, this.#ordered[author] ?? 0);
      if (next !== undefined && next.sinceMs < (oldest?.sinceMs ?? Number.POSITIVE_INFINITY))
        oldest = next;
    }
    return oldest;
  }

  /**
   * Removes the requests of an accepted batch. Returns the tickets of this host's own ones. If a request from before a
   * restart took a number, this host's pending requests get new numbers, and `renumbered` lists them for sending.
   */
  order(
    { ordered }: Batch,
    requests: readonly Request[],
    nowMs: number,
  ): {
    readonly tickets: ReadonlyMap<Digest, readonly number[]>;
    readonly renumbered: readonly Request[];
  } {
    const tickets = new Map<Digest, readonly number[]>();
    const own = requests.filter(({ author }) => author === this.#self);
    for (const { digest } of own) {
      const position = this.#sent.findIndex(({ request }) => request.digest === digest);
      const [sent] = position < 0 ? [] : this.#sent.splice(position, 1);
      const ownTickets = sent?.submissions.map(({ ticket }) => ticket);
      if (ownTickets !== undefined) tickets.set(digest, ownTickets);
    }
    const isNumberTaken = tickets.size < own.length;
    assert(
      ordered.every((number, author) => number >= (this.#ordered[author] ?? 0)),
      "the number of ordered requests never shrinks",
    );
    this.#ordered = ordered;
    this.#forget();
    return { tickets, renumbered: isNumberTaken && !this.#isClosed ? this.#renumber(nowMs) : [] };
  }

  #assertInvariants(): void {
    const [first, last] = [this.#sent[0], this.#sent.at(-1)];
    const ordered = this.#ordered[this.#self] ?? 0;
    const end = ordered + this.#sent.length;
    assert(
      (first?.request.number ?? ordered + 1) === ordered + 1,
      "own requests continue the order",
    );
    assert((last?.request.number ?? end) === end, "own requests are numbered without gaps");
    assert(this.#sent.length <= aheadMax, "few own requests wait");
    assert(this.#ordered.length === this.#pending.size, "requests of all writers are counted");
  }

  /** Drops all requests with a number that is ordered. */
  #forget(): void {
    for (const [author, pending] of this.#pending)
      for (const [digest, { request }] of pending)
        if (request.number <= (this.#ordered[author] ?? 0)) pending.delete(digest);
  }

  /** Signs this host's waiting requests again, with the next free numbers. */
  #renumber(nowMs: number): readonly Request[] {
    const sent = this.#sent;
    this.#sent = [];
    this.#pending.get(this.#self)?.clear();
    return sent.map(({ submissions }) => this.#send(submissions, nowMs));
  }
}
