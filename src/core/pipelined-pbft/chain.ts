import { assert, type Digest } from "../base/index.ts";
import type { BatchPoint, RecordName } from "../consensus/index.ts";
import {
  type Batch,
  batchBytesMax,
  isNextInOrder,
  type Request,
  type RequestName,
} from "./batch.ts";
import { nearMax, window } from "./config.ts";

/** Batches that are kept although nothing refers to them: the next view may build on those of the last one. */
const spareMax = window;

/** Looks up a request by its name. */
export type FindRequest = (name: RequestName) => Request | undefined;

/** The batches that a host has to complete. */
export interface Wanted {
  /** Batches that a quorum voted for. Their predecessors are wanted too. */
  readonly certified: readonly BatchPoint[];
  /** Proposals that this host could vote for. */
  readonly proposed: readonly Batch[];
}

interface Entry {
  readonly batch: Batch;
  /** Bound: `requestsPerBatch` (256), and one request beyond `batchBytesMax` unless the batch is certified. */
  readonly requests: Map<Digest, Request>;
  bytes: number;
}

/**
 * The last accepted batch, and the batches beyond it with their requests. It is not a cache: a peer can neither add
 * what this host does not want, nor displace what it needs.
 */
export class Chain {
  #accepted: Batch;
  /** Bound: the view's proposals, the paths to its certified batches (`nearMax`, 32, each), and `spareMax` (8). */
  readonly #entries = new Map<Digest, Entry>();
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
    return this.#entries.size;
  }

  /** Proposals, and the paths to the tip, the base, and the prepared and committed batches. */
  get capacity(): number {
    return 5 * nearMax + spareMax;
  }

  /** Digest of the batch accepted at an index; `undefined` for old and future ones. */
  acceptedAt(index: number): Digest | undefined {
    return this.#recentDigests.get(index);
  }

  batch(digest: Digest): Batch | undefined {
    return digest === this.#accepted.digest ? this.#accepted : this.#entries.get(digest)?.batch;
  }

  request(digest: Digest): Request | undefined {
    for (const { requests } of this.#entries.values()) {
      const request = requests.get(digest);
      if (request !== undefined) return request;
    }
    return undefined;
  }

  /** Stores a batch beyond the accepted one, with those of its requests that `find` returns. */
  add(batch: Batch, find: FindRequest = () => undefined): void {
    if (batch.index <= this.#accepted.index) return;
    if (!this.#entries.has(batch.digest))
      this.#entries.set(batch.digest, { batch, requests: new Map(), bytes: 0 });
    this.#complete(batch, find, batchBytesMax);
  }

  /** Stores a batch from a peer, if it is the one that is missing on the path to a certified batch. */
  addIfWanted(batch: Batch, { certified }: Wanted): void {
    const isGap = (point: BatchPoint): boolean => {
      const { gap } = this.#walk(point);
      return gap?.place === batch.index && gap.digest === batch.digest;
    };
    if (certified.some(isGap)) this.add(batch);
  }

  /** Drops all batches but these, their predecessors and the newest few others. */
  retain(needed: Iterable<BatchPoint>): void {
    if (this.#entries.size <= spareMax) return;
    const spare = new Set(this.#entries.keys());
    for (const point of needed)
      for (const { digest } of this.#walk(point).path) spare.delete(digest);
    for (const digest of [...spare].slice(0, -spareMax)) this.#entries.delete(digest);
  }

  /** Follows the predecessors of a batch. `gap` names the missing one at which the path begins. */
  #walk({ index, digest }: BatchPoint): { readonly path: Batch[]; readonly gap?: RecordName } {
    const path: Batch[] = [];
    for (let name = { place: index, digest }; name.place > this.#accepted.index;) {
      const batch = this.#entries.get(name.digest)?.batch;
      if (batch?.index !== name.place) return { path, gap: name };
      path.unshift(batch);
      name = { place: batch.index - 1, digest: batch.prev };
    }
    return { path };
  }

  /** Returns the batches after the accepted one up to this one, in order. None may be missing. */
  pathTo(point: BatchPoint): readonly Batch[] {
    const { path, gap } = this.#walk(point);
    assert(gap === undefined, "a path is complete before it is voted for or accepted");
    return path;
  }

  /** Names of everything that is wanted and missing. Stores the requests that `find` returns. */
  missing({ certified, proposed }: Wanted, find: FindRequest): readonly RecordName[] {
    return [
      ...certified.flatMap((point) => this.missingFor(point, find)),
      ...proposed.flatMap((batch) => this.#complete(batch, find, batchBytesMax)),
    ];
  }

  /** Like {@link missing}, for one certified batch. */
  missingFor(point: BatchPoint, find: FindRequest): readonly RecordName[] {
    const { path, gap } = this.#walk(point);
    if (gap !== undefined) return [gap];
    return path.flatMap((batch) => this.#complete(batch, find, Number.POSITIVE_INFINITY));
  }

  /** Stores requests of a batch, and returns the names of the missing ones. Beyond `bytesMax` it does neither. */
  #complete({ index, digest }: BatchPoint, find: FindRequest, bytesMax: number): RecordName[] {
    const entry = this.#entryOf(digest);
    const missing: RecordName[] = [];
    for (const name of entry.batch.requests) {
      if (entry.bytes > bytesMax) return [];
      if (entry.requests.has(name.digest)) continue;
      const request = find(name) ?? this.request(name.digest);
      if (request === undefined) missing.push({ place: index, digest: name.digest });
      else {
        entry.requests.set(name.digest, request);
        entry.bytes += request.wire.length;
      }
    }
    return missing;
  }

  #entryOf(digest: Digest): Entry {
    const entry = this.#entries.get(digest);
    assert(entry !== undefined, "a batch stays while its view refers to it");
    return entry;
  }

  /** Whether all requests of a proposal are present, and each is the next one of its author. */
  isNext(batch: Batch, find: FindRequest): boolean {
    if (this.#complete(batch, find, batchBytesMax).length > 0) return false;
    // No response could carry a longer batch to a lagging host.
    if (this.#entryOf(batch.digest).bytes > batchBytesMax) return false;
    return isNextInOrder(batch, this.requestsOf(batch));
  }

  requestsOf(batch: Batch): readonly Request[] {
    const { requests } = this.#entryOf(batch.digest);
    return batch.requests.map(({ digest }) => {
      const request = requests.get(digest);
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
    for (const [digest, other] of this.#entries)
      if (other.batch.index <= batch.index) this.#entries.delete(digest);
  }
}
