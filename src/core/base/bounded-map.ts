import { assert } from "./assert.ts";

/**
 * What a full map drops to admit a new key: the entry that was inserted first, the entry that was
 * read or written longest ago, or every entry.
 */
export type Eviction = "oldest" | "least-recent" | "all";

/** A map with at most `max` entries. It reads no clock, so its content depends only on the calls made. */
export class BoundedMap<K, V> {
  /** Bound: `max`. Ordered by eviction priority, next victim first. */
  readonly #entries = new Map<K, V>();
  readonly #max: number;
  readonly #eviction: Eviction;

  constructor(max: number, eviction: Eviction) {
    assert(Number.isSafeInteger(max) && max > 0, "a bounded map holds at least one entry");
    this.#max = max;
    this.#eviction = eviction;
  }

  get size(): number {
    return this.#entries.size;
  }

  /** Does not count as a use of the entry. */
  has(key: K): boolean {
    return this.#entries.has(key);
  }

  get(key: K): V | undefined {
    const value = this.#entries.get(key);
    if (this.#eviction === "least-recent" && this.#entries.delete(key))
      this.#entries.set(key, value as V);
    return value;
  }

  /** Replacing a value evicts nothing. With `"oldest"`, the key also keeps its position; delete it first to renew it. */
  set(key: K, value: V): void {
    const entries = this.#entries;
    if (this.#eviction === "least-recent") entries.delete(key);
    if (entries.size >= this.#max && !entries.has(key)) {
      if (this.#eviction === "all") entries.clear();
      else entries.delete(entries.keys().next().value as K);
    }
    entries.set(key, value);
  }

  delete(key: K): boolean {
    return this.#entries.delete(key);
  }

  clear(): void {
    this.#entries.clear();
  }

  keys(): IterableIterator<K> {
    return this.#entries.keys();
  }

  values(): IterableIterator<V> {
    return this.#entries.values();
  }

  [Symbol.iterator](): IterableIterator<[K, V]> {
    return this.#entries.entries();
  }
}

/** A set with at most `max` members, evicted like the keys of a {@link BoundedMap}. */
export class BoundedSet<T> {
  readonly #members: BoundedMap<T, true>;

  constructor(max: number, eviction: Eviction) {
    this.#members = new BoundedMap(max, eviction);
  }

  get size(): number {
    return this.#members.size;
  }

  has(member: T): boolean {
    return this.#members.has(member);
  }

  add(member: T): void {
    this.#members.set(member, true);
  }

  delete(member: T): boolean {
    return this.#members.delete(member);
  }

  clear(): void {
    this.#members.clear();
  }

  [Symbol.iterator](): IterableIterator<T> {
    return this.#members.keys();
  }
}
