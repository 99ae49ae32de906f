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
  /** Since when it waits, milliseconds. */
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
  /** Author → when its last request was ordered, milliseconds. Bound: the writers. */
  readonly #orderedMs = new Map<Author, number>();
  /** The last number that this host may have used before its start. */
  readonly #usedUntil: number;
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
    this.#usedUntil = (options.ordered[options.self] ?? 0) + aheadMax;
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
    // A request that loses its number goes behind the others, so it is sent alone while that can happen.
    const sentMax = (this.#ordered[this.#self] ?? 0) < this.#usedUntil ? 1 : aheadMax;
    if (this.#queue.isEmpty || this.#sent.length >= sentMax || !isWorthSending) return undefined;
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
  following(last: Pick<Batch, "index" | "ordered">): readonly Request[] {
    const ordered = [...last.ordered];
    const selected: Request[] = [];
    // A full batch has room for few authors, so they take turns at being first.
    const authors = ordered.map((_, i) => ((i + last.index) % ordered.length) as Author);
    let bytes = 0;
    for (let before = -1; before < selected.length;) {
      before = selected.length;
      for (const author of authors) {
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

  /** The next request of each author, longest-pending first. Each waits from when its predecessor was ordered. */
  get due(): readonly PendingRequest[] {
    const due = [...this.#pending.keys()].flatMap((author) => {
      const next = this.#after(author, this.#ordered[author] ?? 0);
      if (next === undefined) return [];
      return [{ ...next, sinceMs: Math.max(next.sinceMs, this.#orderedMs.get(author) ?? 0) }];
    });
    return due.sort((a, b) => a.sinceMs - b.sinceMs);
  }

  get oldest(): PendingRequest | undefined {
    return this.due[0];
  }

  /**
   * Removes the requests of an accepted batch. Returns the tickets of this host's own ones. If a request from before a
   * restart took a number, the request that had it gets the next free one, and `renumbered` lists it for sending. No
   * number is signed twice in one run, since the primary could go on ordering the outdated versions.
   */
  order(
    { ordered }: Batch,
    requests: readonly Request[],
    nowMs: number,
  ): {
    readonly tickets: ReadonlyMap<Digest, readonly number[]>;
    readonly renumbered: readonly Request[];
  } {
    assert(
      ordered.every((number, author) => number >= (this.#ordered[author] ?? 0)),
      "the number of ordered requests never shrinks",
    );
    const count = (ordered[this.#self] ?? 0) - (this.#ordered[this.#self] ?? 0);
    const tickets = new Map<Digest, readonly number[]>();
    const displaced: (readonly Submission[])[] = [];
    for (const { request, submissions } of this.#sent.splice(0, count))
      if (requests.some(({ digest }) => digest === request.digest))
        tickets.set(
          request.digest,
          submissions.map(({ ticket }) => ticket),
        );
      else if (!this.#isClosed) displaced.push(submissions);
    for (const { author } of requests) this.#orderedMs.set(author, nowMs);
    this.#ordered = ordered;
    this.#forget();
    return { tickets, renumbered: displaced.map((submissions) => this.#send(submissions, nowMs)) };
  }

  #assertInvariants(): void {
    const first = this.#sent[0];
    const last = this.#sent.at(-1);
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
}
