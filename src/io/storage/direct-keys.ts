import { buildFilter, mayContain, prefixHash } from "./runs/key-filter.ts";
import type { StateDatabase } from "./state-database.ts";

/** A key space with more direct entries gets no filter, since reading their keys would block the host. */
const keysMax = 16_384;

/**
 * Filters for the direct entries of key spaces that have runs, which spare most lookups a search of the B-tree. Such a
 * space gets no new direct entries, so a filter stays valid until the runs are dissolved.
 */
export class DirectKeys {
  readonly #database: StateDatabase;
  /** Bound: one per key space. */
  readonly #filters = new Map<string, (hash: number) => boolean>();

  constructor(database: StateDatabase) {
    this.#database = database;
  }

  /** Returns false only if no direct entry of a space with runs has this `prefixHash`. */
  mayContain(space: string, hash: number): boolean {
    return (this.#filters.get(space) ?? this.#build(space))(hash);
  }

  #build(space: string): (hash: number) => boolean {
    const range = { start: `${space}/`, end: `${space}0`, limit: keysMax };
    const hashes = Array.from(this.#database.lmdb.getKeys(range), (key) => prefixHash(String(key)));
    const bits = buildFilter([0, ...hashes]);
    const filter = hashes.length < keysMax ? (hash: number) => mayContain(bits, hash) : () => true;
    this.#filters.set(space, filter);
    return filter;
  }
}
