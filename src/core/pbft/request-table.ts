import { type Author, type Digest, defined } from "../base/index.ts";
import type { Header, Part } from "./header.ts";
import { type Request, type RequestName, requestBytesMax } from "./request.ts";

/** What is kept of one writer. */
interface Row {
  /** The number of its next request. */
  number: number;
  /** That request, verified. */
  next: Request | undefined;
  /** The first version that it has sent of each following request, unverified. */
  early: readonly Request[];
}

/**
 * Limits on a writer's early requests: how far their numbers are ahead, and their size as a multiple of the longest
 * request. None is ever evicted, so a writer gets a further one kept only when one of its requests is ordered.
 */
const earlyMax = { count: 4, size: 2 };
/** Headers whose requests are kept at once: the proposed one, and the prepared one. */
const pinnedHeadersMax = 2;

const bytesOf = (requests: readonly (Request | undefined)[]): number =>
  requests.reduce((sum, request) => sum + (request?.wire.length ?? 0), 0);

/** The requests that wait for the order. A batch takes at most one of each writer, which is that writer's share. */
export class RequestTable {
  readonly #rows: readonly Row[];
  /** Verifies a request. An invalid one is a fault of `sender`. */
  readonly #verify: (request: Request, sender: Author) => boolean;
  /** Bound: the parts of {@link pinnedHeadersMax} headers. A request is undefined while it is missing. */
  #pinned = new Map<Digest, Request | undefined>();
  /** The height for which the requests wait. */
  height: number;

  constructor(last: Header, verify: (request: Request, sender: Author) => boolean) {
    this.#rows = last.counts.map((count) => ({ number: count + 1, next: undefined, early: [] }));
    this.#verify = verify;
    this.height = last.index + 1;
  }

  /** The bytes of all requests, and their limit. */
  get bounds(): { readonly size: number; readonly most: number } {
    const requests = new Set(this.#pinned.values());
    for (const { next, early } of this.#rows) for (const one of [next, ...early]) requests.add(one);
    const most = this.#rows.length * (1 + earlyMax.size + pinnedHeadersMax) * requestBytesMax();
    return { size: bytesOf([...requests]), most };
  }

  /** The next request of each writer, as far as they are here. */
  get waiting(): readonly Request[] {
    return this.#rows.flatMap(({ next }) => next ?? []);
  }

  /** The number of a writer's next request; `NaN` if there is no such writer. */
  nextNumber(author: Author): number {
    return this.#rows[author]?.number ?? Number.NaN;
  }

  nextOf(author: Author): Request | undefined {
    return this.#rows[author]?.next;
  }

  /** Takes a request that its author has broadcast. It replaces none. Returns whether it is new, and kept. */
  addBroadcast(request: Request): boolean {
    const { author, number } = request;
    const row = this.#rows[author];
    if (row === undefined || number < row.number) return false;
    if (number === row.number) return this.#addNext(request, author, false);
    if (number > row.number + earlyMax.count) return false;
    if (row.early.some((one) => one.number === number)) return false;
    const early = [...row.early, request];
    if (bytesOf(early) > earlyMax.size * requestBytesMax()) return false;
    row.early = early;
    return true;
  }

  /**
   * Takes a request that this host has asked for. Only its author can replace the next one, as it may after a restart.
   * Returns whether it is new, and kept.
   */
  addFetched(request: Request, sender: Author): boolean {
    const { author, number } = request;
    return number === this.nextNumber(author) && this.#addNext(request, sender, sender === author);
  }

  /** Takes a request that this host has signed or logged, and thus verified. */
  addTrusted(request: Request): void {
    const row = defined(this.#rows[request.author], "the author is a writer");
    if (request.number === row.number) this.#keep(request, true);
    else if (request.number > row.number) row.early = [request];
  }

  #addNext(request: Request, sender: Author, mayReplace: boolean): boolean {
    const next = this.nextOf(request.author);
    const isNext = next === undefined || (mayReplace && next.digest !== request.digest);
    if (!(isNext || this.#isMissing(request)) || !this.#verify(request, sender)) return false;
    this.#keep(request, isNext);
    return true;
  }

  #isMissing({ digest }: Pick<RequestName, "digest">): boolean {
    return this.#pinned.has(digest) && this.#pinned.get(digest) === undefined;
  }

  #keep(request: Request, isNext: boolean): void {
    if (isNext) defined(this.#rows[request.author], "the author is a writer").next = request;
    if (this.#isMissing(request)) this.#pinned.set(request.digest, request);
  }

  /** Returns a verified request. */
  find(digest: Digest): Request | undefined {
    return this.#pinned.get(digest) ?? this.waiting.find((request) => request.digest === digest);
  }

  #named({ author, digest }: Part): Request | undefined {
    const request = this.#pinned.get(digest) ?? this.nextOf(author);
    return request?.digest === digest && request.author === author ? request : undefined;
  }

  /** Keeps the requests of these headers, whatever their authors send, and releases those of earlier ones. */
  pin(proposed: Header | undefined, prepared: Header | undefined): void {
    const parts = [...(proposed?.parts ?? []), ...(prepared?.parts ?? [])];
    const pinned = (part: Part): Request | undefined =>
      this.#pinned.get(part.digest) ?? this.#named(part);
    this.#pinned = new Map(parts.map((part) => [part.digest, pinned(part)]));
  }

  /** The parts of a pinned header that have not arrived. */
  missing({ parts }: Header): readonly Part[] {
    return parts.filter((part) => this.#isMissing(part));
  }

  /** The requests of a header, if all are here. Each is the next one of its author. */
  requestsOf({ parts }: Header): readonly Request[] | undefined {
    const requests = parts.flatMap((part) => this.#named(part) ?? []);
    return requests.length === parts.length ? requests : undefined;
  }

  /** Moves on to the height after a decided header. */
  advance({ index, parts }: Header): void {
    this.height = index + 1;
    this.#pinned = new Map();
    for (const { author } of parts) {
      const row = defined(this.#rows[author], "a decided request is from a writer");
      row.number++;
      const early = row.early.find(({ number }) => number === row.number);
      row.early = row.early.filter(({ number }) => number > row.number);
      row.next = early !== undefined && this.#verify(early, author) ? early : undefined;
    }
  }
}
