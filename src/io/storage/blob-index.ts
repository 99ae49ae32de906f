import { setImmediate } from "node:timers/promises";
import type { Digest } from "../../core/base/index.ts";
import type { BlobState, StateStore } from "../ports/index.ts";
import {
  type BlobLocation,
  decodeBlobLocation,
  encodeBlobLocation,
  type PackedBlob,
} from "./blob-location.ts";
import type { BlobVolumes } from "./blob-volumes.ts";

/** The maximum number of cached locations. They take about 10 MB. */
const cachedLocationsMax = 65_536;
/**
 * A full cache admits no new locations, and is cleared once it has rejected this many. A host reads the locations of an
 * update several times in the same order. If each new one evicted an old one, a large update would never get a hit.
 */
const rejectionsMax = 4 * cachedLocationsMax;
const pageEntries = 2000;

/** Key space of the large blobs that were removed, and whose files may remain. */
const removedSpace = "blob-suspect";
/**
 * Key spaces of the locations. A blob that is not stored also has a tombstone, an empty value, in the first one:
 * earlier releases understand that. A tombstone without a location is left only by them.
 */
const spaces = { stored: "b", suspect: "blob-damaged", withheld: "blob-hidden" } as const;
const noBytes = new Uint8Array(0);

const keyOf = (state: BlobState, digest: Digest): string => `${spaces[state]}/${digest}`;
const removedKey = (digest: Digest): string => `${removedSpace}/${digest}`;
const rangeOf = (space: string): Readonly<Record<"start" | "end", string>> => ({
  start: `${space}/`,
  end: `${space}0`,
});

type Write = readonly [string, Uint8Array | undefined];

/** What the index knows of a blob. */
export interface BlobEntry {
  readonly state: BlobState;
  readonly location: BlobLocation;
}

/** Maps each blob to its state and its location on disk. */
export class BlobIndex {
  readonly #state: StateStore;
  readonly #volumes: BlobVolumes | undefined;
  /**
   * Caches locations, since the state store is slower. Bound: `cachedLocationsMax` (65 536); a full cache is cleared
   * after `rejectionsMax` rejected insertions.
   */
  readonly #cache = new Map<Digest, BlobLocation>();
  #rejections = 0;
  /** False while all blobs are stored, which saves lookups. */
  #hasOtherStates: boolean;
  /** The number of blobs that this process has made `stored` again in their old place. */
  restorations = 0;

  /** It neither gains nor forgets a location while one of the `volumes` is away. */
  constructor(state: StateStore, volumes?: BlobVolumes) {
    this.#volumes = volumes;
    this.#state = state;
    this.#hasOtherStates = [spaces.suspect, spaces.withheld].some(
      (space) => [...state.range({ ...rangeOf(space), limit: 1 })].length > 0,
    );
  }

  /** The location of a stored blob. */
  get(digest: Digest): BlobLocation | undefined {
    const cached = this.#cache.get(digest);
    if (cached !== undefined) return cached;
    const location = this.#read("stored", digest);
    if (location !== undefined) this.#remember(digest, location);
    return location;
  }

  /** The state and location of any blob. */
  lookup(digest: Digest): BlobEntry | undefined {
    const stored = this.get(digest);
    if (stored !== undefined) return { state: "stored", location: stored };
    for (const state of this.#hasOtherStates ? (["withheld", "suspect"] as const) : []) {
      const location = this.#read(state, digest);
      if (location !== undefined) return { state, location };
    }
    return undefined;
  }

  #read(state: BlobState, digest: Digest): BlobLocation | undefined {
    const bytes = this.#state.get(keyOf(state, digest));
    return bytes === undefined || bytes.length === 0 ? undefined : decodeBlobLocation(bytes);
  }

  /** Whether the blob has an entry, which may be a tombstone. */
  hasEntry(digest: Digest): boolean {
    return this.#state.get(keyOf("stored", digest)) !== undefined;
  }

  #remember(digest: Digest, location: BlobLocation): void {
    if (this.#cache.size >= cachedLocationsMax && !this.#cache.has(digest)) {
      if (++this.#rejections < rejectionsMax) return;
      this.#rejections = 0;
      this.#cache.clear();
    }
    this.#cache.set(digest, location);
  }

  /** Records that blobs are stored. `extraEntries` are written to the state store in the same batch. */
  set(
    locations: Iterable<readonly [Digest, BlobLocation]>,
    ...extraEntries: readonly Write[]
  ): void {
    this.#volumes?.verify();
    this.#store(locations, extraEntries);
  }

  #store(
    locations: Iterable<readonly [Digest, BlobLocation]>,
    extraEntries: readonly Write[],
  ): void {
    const writes = [...extraEntries];
    for (const [digest, location] of locations) {
      this.#remember(digest, location);
      writes.push([keyOf("stored", digest), encodeBlobLocation(location)]);
      writes.push(...this.#clearOtherStates(digest));
    }
    if (writes.length > 0) this.#state.write(writes);
  }

  #clearOtherStates(digest: Digest): readonly Write[] {
    if (!this.#hasOtherStates) return [];
    return [keyOf("suspect", digest), keyOf("withheld", digest)]
      .filter((key) => this.#state.get(key) !== undefined)
      .map((key) => [key, undefined]);
  }

  /** Records the state and location of a blob. */
  put(digest: Digest, { state, location }: BlobEntry): void {
    if (state === "stored") {
      this.restorations++;
      return this.#store([[digest, location]], []);
    }
    this.#cache.delete(digest);
    this.#state.write(this.#clearOtherStates(digest), [
      [keyOf("stored", digest), noBytes],
      [keyOf(state, digest), encodeBlobLocation(location)],
    ]);
    this.#hasOtherStates = true;
  }

  /** Changes the state of a known blob. */
  change(digest: Digest, state: BlobState): void {
    const entry = this.lookup(digest);
    if (entry !== undefined && entry.state !== state) this.put(digest, { ...entry, state });
  }

  /** Forgets blobs. Large ones count as {@link removed} until their files are gone. */
  remove(digests: readonly Digest[]): void {
    this.#volumes?.verify();
    const writes: Write[] = [];
    for (const digest of digests) {
      if (this.lookup(digest)?.location.kind === "large")
        writes.push([removedKey(digest), noBytes]);
      this.#cache.delete(digest);
      writes.push([keyOf("stored", digest), undefined], ...this.#clearOtherStates(digest));
    }
    this.#state.write(writes);
  }

  /** Returns the blobs of a state that are in a segment of the packs. */
  packedIn(segment: number, state: Exclude<BlobState, "stored">): readonly PackedBlob[] {
    const range = rangeOf(spaces[state]);
    return this.#state.keys(range).flatMap((key) => {
      const digest = key.slice(range.start.length) as Digest;
      const entry = this.lookup(digest);
      const location = entry?.state === state ? entry.location : undefined;
      const isThere = location?.kind === "packed" && location.position.segment === segment;
      return isThere ? [{ digest, ...location }] : [];
    });
  }

  /** Whether a large blob was removed, and its files may remain. */
  isRemoved(digest: Digest): boolean {
    return this.#state.get(removedKey(digest)) !== undefined;
  }

  /** Yields such blobs in pages. The caller clears each page before it asks for the next. */
  *removed(): Generator<readonly Digest[]> {
    const range = rangeOf(removedSpace);
    for (;;) {
      const page = [...this.#state.range({ ...range, limit: pageEntries })];
      if (page.length === 0) return;
      yield page.map(([key]) => key.slice(range.start.length) as Digest);
    }
  }

  clearRemoved(digests: readonly Digest[]): void {
    this.#state.write(digests.map((digest) => [removedKey(digest), undefined]));
  }

  /**
   * The blobs of a state in key order. It reads them in pages, so that it neither blocks the event loop nor holds a
   * snapshot open.
   */
  async *entries(
    state: BlobState,
    after?: Digest,
  ): AsyncGenerator<readonly [Digest, BlobLocation]> {
    const range = rangeOf(spaces[state]);
    for (let start = after === undefined ? range.start : `${keyOf(state, after)}\0`; ;) {
      const page = [...this.#state.range({ start, end: range.end, limit: pageEntries })];
      for (const [key, bytes] of page) {
        const digest = key.slice(range.start.length) as Digest;
        if (bytes.length > 0 && this.#isCurrent(digest, state))
          yield [digest, decodeBlobLocation(bytes)];
      }
      const last = page.at(-1);
      if (last === undefined || page.length < pageEntries) return;
      start = `${last[0]}\0`;
      await setImmediate();
    }
  }

  /** An earlier release may have stored a blob, and left the location of its former state. */
  #isCurrent(digest: Digest, state: BlobState): boolean {
    return state === "stored" || this.lookup(digest)?.state === state;
  }
}
