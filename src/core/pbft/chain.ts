import { assert, type Digest } from "../base/index.ts";
import type { BatchPoint, RecordName } from "../consensus/index.ts";
import { type Batch, batchBytesMax, type Request, type RequestName } from "./batch.ts";
import { window } from "./config.ts";

/** Batches kept beyond the last accepted one: enough for a few views. */
const batchesMax = 8 * window;

/** Looks up a request by its name. */
export type FindRequest = (name: RequestName) => Request | undefined;

/** The last accepted batch, the proposals beyond it that this host knows, and the requests that they name. */
export class Chain {
  #accepted: Batch;
  /** Bound: `batchesMax` (64); the oldest is dropped, and acceptance removes those up to it. */
  readonly #batches = new Map<Digest, Batch>();
  /** Bound: the requests in `#batches`, `requestsPerBatch` (256) each; removed with the last batch that names them. */
  readonly #requests = new Map<Digest, Request>();
  /** Index → digest of the last accepted batches. Bound: the last 32 accepted batches. */
  readonly #recentDigests = new Map<number, Digest>();

  constructor(accepted: Batch) {
    this.#accepted = accepted;
    this.#recentDigests.set(accepted.index, accepted.digest);
  }

  get accepted(): Batch {
    return this.#accepted;
  }

  get size(): number {
    return this.#batches.size;
  }

  get capacity(): number {
    return batchesMax;
  }

  /** Digest of the batch accepted at an index; `undefined` for old and future ones. */
  acceptedAt(index: number): Digest | undefined {
    return this.#recentDigests.get(index);
  }

  batch(digest: Digest): Batch | undefined {
    return digest === this.#accepted.digest ? this.#accepted : this.#batches.get(digest);
  }

  request(digest: Digest): Request | undefined {
    return this.#requests.get(digest);
  }

  /** Stores a batch beyond the accepted one. If there are too many, the oldest is evicted. */
  add(batch: Batch): void {
    if (batch.index <= this.#accepted.index) return;
    this.#batches.set(batch.digest, batch);
    if (this.#batches.size <= batchesMax) return;
    assert(this.#batches.size === batchesMax + 1, "batches are added one by one");
    for (const oldest of this.#batches.values()) {
      this.#drop(oldest);
      return;
    }
  }

  addRequest(request: Request): void {
    this.#requests.set(request.digest, request);
  }

  /** Drops a batch, and the requests that no other one names. */
  #drop(batch: Batch): void {
    this.#batches.delete(batch.digest);
    const referenced = new Set(
      [...this.#batches.values()].flatMap(({ requests }) =>
        requests.map((request) => request.digest),
      ),
    );
    for (const { digest } of batch.requests)
      if (!referenced.has(digest)) this.#requests.delete(digest);
  }

  /** Returns the batches after the accepted one up to this one, in order, or the name of a missing one. */
  pathTo({ index, digest }: BatchPoint): readonly Batch[] | RecordName {
    const path: Batch[] = [];
    let name = { place: index, digest };
    while (name.place > this.#accepted.index) {
      const batch = this.#batches.get(name.digest as Digest);
      if (batch === undefined || batch.index !== name.place) return name;
      path.unshift(batch);
      name = { place: batch.index - 1, digest: batch.prev };
    }
    assert(path.length === Math.max(0, index - this.#accepted.index), "a path has no gaps");
    return path;
  }

  /** Names of everything missing for a batch and its predecessors. `find` looks up requests that authors broadcast. */
  missingFor(point: BatchPoint, find: FindRequest): readonly RecordName[] {
    const path = this.pathTo(point);
    if (!("length" in path)) return [path];
    return path.flatMap((batch) => this.missingRequests(batch, find));
  }

  /** Names of the requests of a batch that are missing. Stores those that `find` returns. */
  missingRequests({ index, requests }: Batch, find: FindRequest): readonly RecordName[] {
    return requests.flatMap((name) => {
      const request = this.#requests.get(name.digest) ?? find(name);
      if (request === undefined) return [{ place: index, digest: name.digest }];
      this.addRequest(request);
      return [];
    });
  }

  /** Whether all requests of a batch are present, and each is the next one of its author. */
  isNext(batch: Batch, find: FindRequest): boolean {
    if (this.missingRequests(batch, find).length > 0) return false;
    const bytes = this.requestsOf(batch).reduce((sum, { wire }) => sum + wire.length, 0);
    // No response could carry a longer batch to a lagging host.
    if (batch.requests.length > 1 && bytes > batchBytesMax) return false;
    const ordered = [...(this.batch(batch.prev)?.ordered ?? [])];
    return batch.requests.every(({ author, digest }) => {
      ordered[author] = (ordered[author] ?? 0) + 1;
      const request = this.#requests.get(digest);
      return request?.author === author && request.number === ordered[author];
    });
  }

  requestsOf(batch: Batch): readonly Request[] {
    return batch.requests.map(({ digest }) => {
      const request = this.#requests.get(digest);
      assert(request !== undefined, "a batch is complete before it is voted for or accepted");
      return request;
    });
  }

  accept(batch: Batch): void {
    assert(batch.index === this.#accepted.index + 1, "batches are accepted one by one");
    assert(batch.prev === this.#accepted.digest, "an accepted batch names its predecessor");
    assert(batch.tsMs >= this.#accepted.tsMs, "order time never goes back");
    assert(batch.ordered.length === this.#accepted.ordered.length, "a batch counts every writer");
    this.#accepted = batch;
    this.#recentDigests.set(batch.index, batch.digest);
    this.#recentDigests.delete(batch.index - 4 * window);
    assert(this.#recentDigests.size <= 4 * window, "only recent digests are kept");
    // A batch that a peer sent in state transfer was never stored, but its requests were.
    this.#drop(batch);
    for (const other of [...this.#batches.values()])
      if (other.index <= batch.index) this.#drop(other);
    this.#assertInvariants();
  }

  #assertInvariants(): void {
    const { index, digest } = this.#accepted;
    assert(
      this.#recentDigests.get(index) === digest,
      "the last accepted batch is among the recent ones",
    );
    assert(!this.#batches.has(digest), "an accepted batch is no longer a proposal");
    assert(this.#batches.size <= batchesMax, "few proposals are kept");
  }
}
