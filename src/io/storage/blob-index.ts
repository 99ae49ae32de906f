import { setImmediate } from "node:timers/promises";
import type { Digest } from "../../core/base/index.ts";
import type { StateStore } from "../ports/index.ts";
import { decodePlace, encodePlace, type Place } from "./blob-places.ts";

/** Cached places, about 10 MB. */
const placesKept = 65_536;
/**
 * A full cache takes no new places, and is emptied once it has refused so many. A host reads the places of an update
 * several times in the same order. If each new one drove out an old one, it would never find one of a large update.
 */
const leftOutMax = 4 * placesKept;
const pageEntries = 2000;

const keyOf = (digest: Digest): string => `b/${digest}`;

/** The place of each blob. */
export class BlobIndex {
  readonly #state: StateStore;
  /**
   * Cache of recently used places, since the state store is slower. Bound: `placesKept` (65 536), about 10 MB; once
   * full, it is cleared after four times as many did not fit.
   */
  readonly #places = new Map<Digest, Place>();
  #leftOut = 0;

  constructor(state: StateStore) {
    this.#state = state;
  }

  get(digest: Digest): Place | undefined {
    const known = this.#places.get(digest);
    if (known !== undefined) return known;
    const bytes = this.#state.get(keyOf(digest));
    // An empty value marks a forgotten blob.
    if (bytes === undefined || bytes.length === 0) return undefined;
    const place = decodePlace(bytes);
    this.#remember(digest, place);
    return place;
  }

  /** Whether the blob has an entry. That is also true for a forgotten one. */
  isKnown(digest: Digest): boolean {
    return this.#state.get(keyOf(digest)) !== undefined;
  }

  #remember(digest: Digest, place: Place): void {
    if (this.#places.size >= placesKept && !this.#places.has(digest)) {
      if (++this.#leftOut < leftOutMax) return;
      this.#leftOut = 0;
      this.#places.clear();
    }
    this.#places.set(digest, place);
  }

  /** Records places. `more` are entries to write to the state store in the same batch. */
  set(
    places: Iterable<readonly [Digest, Place]>,
    ...more: readonly (readonly [string, Uint8Array])[]
  ): void {
    const entries: (readonly [string, Uint8Array])[] = [...more];
    for (const [digest, place] of places) {
      this.#remember(digest, place);
      entries.push([keyOf(digest), encodePlace(place)]);
    }
    if (entries.length > 0) this.#state.write(entries);
  }

  /** Marks a damaged blob as forgotten. Its file will not be indexed again. */
  forget(digest: Digest): void {
    this.#places.delete(digest);
    this.#state.write([[keyOf(digest), new Uint8Array(0)]]);
  }

  remove(digests: readonly Digest[]): void {
    for (const digest of digests) this.#places.delete(digest);
    this.#state.write(digests.map((digest) => [keyOf(digest), undefined]));
  }

  /**
   * All entries in key order. It reads them in pages, so that it neither blocks the event loop nor holds a snapshot
   * open.
   */
  async *entries(after?: Digest): AsyncGenerator<readonly [Digest, Place]> {
    for (let start = after === undefined ? "b/" : `${keyOf(after)}\0`; ; ) {
      const page = [...this.#state.range({ start, end: "b0", limit: pageEntries })];
      for (const [key, bytes] of page)
        if (bytes.length > 0) yield [key.slice(2) as Digest, decodePlace(bytes)];
      const last = page.at(-1);
      if (last === undefined || page.length < pageEntries) return;
      start = `${last[0]}\0`;
      await setImmediate();
    }
  }
}
