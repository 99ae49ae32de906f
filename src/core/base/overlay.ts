import { assert } from "./assert.ts";

/** Maps with at least this many entries are not copied. */
const largeSize = 4096;

/**
 * Entries that are not yet written to an ordered store. They shadow the stored ones, and the newest value of a key
 * wins. Copying a hundred thousand entries takes 100 ms, so a large map is borrowed instead: the caller must not modify
 * it afterwards.
 */
export class Overlay<V> {
  /**
   * Oldest first. Bound: one layer per unwritten large batch, and one for consecutive small ones; `clear` drops them
   * once they are written.
   */
  readonly #layers: Layer<V>[] = [];
  readonly #weigh: ((value: V) => number) | undefined;
  #size = 0;
  #weight = 0;

  constructor(weigh?: (value: V) => number) {
    this.#weigh = weigh;
  }

  /** The sum of `weigh` over all values that were added, replaced ones included. */
  get weight(): number {
    return this.#weight;
  }

  /** Number of entries in all layers. A key may count several times. */
  get size(): number {
    return this.#size;
  }

  add(entries: Iterable<readonly [string, V]>): void {
    if (entries instanceof Map && entries.size >= largeSize) {
      this.#layers.push(new Layer(entries, true));
      this.#size += entries.size;
      if (this.#weigh) for (const value of entries.values()) this.#weight += this.#weigh(value);
      this.#assertSize();
      return;
    }
    const top = this.#writableTop();
    this.#size -= top.size;
    for (const [key, value] of entries) {
      top.set(key, value);
      this.#weight += this.#weigh?.(value) ?? 0;
    }
    this.#size += top.size;
    this.#assertSize();
  }

  #assertSize(): void {
    const size = this.#layers.reduce((sum, layer) => sum + layer.size, 0);
    assert(size === this.#size, "a borrowed map is not modified");
  }

  /** The newest layer if this overlay may write to it, else a new one. */
  #writableTop(): Layer<V> {
    const top = this.#layers.at(-1);
    if (top?.isBorrowed === false) return top;
    const layer = new Layer<V>(new Map(), false);
    this.#layers.push(layer);
    return layer;
  }

  /** Returns the map that holds the newest value of a key. */
  layerWith(key: string): ReadonlyMap<string, V> | undefined {
    return this.#layers.findLast((layer) => layer.entries.has(key))?.entries;
  }

  /** All entries, oldest first. */
  *entries(): Iterable<readonly [string, V]> {
    for (const { entries } of this.#layers) yield* entries;
  }

  /** Returns the newest values of keys with `start` ≤ key < `end`, unordered. */
  between(start: string, end: string): Map<string, V> {
    const matches = new Map<string, V>();
    for (const layer of this.#layers) layer.between(start, end, matches);
    return matches;
  }

  clear(): void {
    this.#layers.length = 0;
    this.#size = 0;
    this.#weight = 0;
  }
}

class Layer<V> {
  readonly entries: Map<string, V>;
  /** Whether the map belongs to a caller. If so, it never changes. */
  readonly isBorrowed: boolean;

  constructor(entries: Map<string, V>, isBorrowed: boolean) {
    this.entries = entries;
    this.isBorrowed = isBorrowed;
  }

  get size(): number {
    return this.entries.size;
  }

  set(key: string, value: V): void {
    assert(!this.isBorrowed, "a borrowed map is not written to");
    this.entries.set(key, value);
  }

  between(start: string, end: string, matches: Map<string, V>): void {
    for (const key of this.#keys(start, end))
      if (key >= start && key < end) matches.set(key, this.entries.get(key) as V);
  }

  #keys(start: string, end: string): Iterable<string> {
    const keySpace = start.slice(0, 1);
    const isOneKeySpace = keySpace !== "" && keySpace === end.slice(0, 1);
    const { entries } = this;
    return isOneKeySpace && entries instanceof KeySpaceMap
      ? entries.keysIn(keySpace)
      : entries.keys();
  }
}

/**
 * A map that indexes its keys by key space (their first character) while it is filled. Building that index for the
 * first range query on a large batch would block the host for a tenth of a second. It must start empty.
 */
export class KeySpaceMap<V> extends Map<string, V> {
  /** Bound: the keys that one batch writes; dropped with its layer. */
  readonly #byKeySpace = new Map<string, string[]>();

  override set(key: string, value: V): this {
    const { size } = this;
    super.set(key, value);
    if (this.size === size) return this;
    const keySpace = key.slice(0, 1);
    const keys = this.#byKeySpace.get(keySpace);
    if (keys === undefined) this.#byKeySpace.set(keySpace, [key]);
    else keys.push(key);
    return this;
  }

  override delete(key: string): boolean {
    assert(!this.has(key), "a batch removes a key by giving it no value");
    return false;
  }

  override clear(): void {
    super.clear();
    this.#byKeySpace.clear();
  }

  /** The keys that begin with this character. */
  keysIn(keySpace: string): readonly string[] {
    return this.#byKeySpace.get(keySpace) ?? [];
  }
}
