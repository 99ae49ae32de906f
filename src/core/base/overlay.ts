import { assert } from "./assert.ts";

/** Maps with at least this many entries are not copied. */
const largeSize = 4096;

/**
 * Entries that an ordered store does not have yet. They hide the stored ones, and the newest value of a key counts.
 * Copying a hundred thousand entries takes 100 ms, so a large map is kept without a copy: its caller must not change it
 * any more.
 */
export class Overlay<V> {
  /**
   * Oldest first. Bound: one per large batch that is not written yet, and one for all small ones; `clear` drops them
   * once written.
   */
  readonly #layers: Layer<V>[] = [];
  #size = 0;

  /** Number of entries in all layers. A key may count several times. */
  get size(): number {
    return this.#size;
  }

  add(entries: Iterable<readonly [string, V]>): void {
    if (entries instanceof Map && entries.size >= largeSize) {
      this.#layers.push(new Layer(entries, true));
      this.#size += entries.size;
      this.#assertSize();
      return;
    }
    const top = this.#ownTop();
    this.#size -= top.size;
    for (const [key, value] of entries) top.set(key, value);
    this.#size += top.size;
    this.#assertSize();
  }

  #assertSize(): void {
    const size = this.#layers.reduce((sum, layer) => sum + layer.size, 0);
    assert(size === this.#size, "nobody changes a map that was handed over");
  }

  /** The newest layer if this overlay may write to it, else a new one. */
  #ownTop(): Layer<V> {
    const top = this.#layers.at(-1);
    if (top?.isGiven === false) return top;
    const fresh = new Layer<V>(new Map(), false);
    this.#layers.push(fresh);
    return fresh;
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
    const found = new Map<string, V>();
    for (const layer of this.#layers) layer.between(start, end, found);
    return found;
  }

  clear(): void {
    this.#layers.length = 0;
    this.#size = 0;
  }
}

class Layer<V> {
  readonly entries: Map<string, V>;
  /** Whether a caller handed the map over. Then it never changes. */
  readonly isGiven: boolean;

  constructor(entries: Map<string, V>, isGiven: boolean) {
    this.entries = entries;
    this.isGiven = isGiven;
  }

  get size(): number {
    return this.entries.size;
  }

  set(key: string, value: V): void {
    assert(!this.isGiven, "only an own map is written to");
    this.entries.set(key, value);
  }

  between(start: string, end: string, found: Map<string, V>): void {
    for (const key of this.#keys(start, end))
      if (key >= start && key < end) found.set(key, this.entries.get(key) as V);
  }

  #keys(start: string, end: string): Iterable<string> {
    const kind = start.slice(0, 1);
    const isOneKind = kind !== "" && kind === end.slice(0, 1);
    const { entries } = this;
    return isOneKind && entries instanceof KindedMap ? entries.keysOf(kind) : entries.keys();
  }
}

/**
 * A map that groups its keys by their first character, which is the key space of an entry, while it is filled. To do that
 * for the first range of a large batch would stop the host for a tenth of a second. It must start empty.
 */
export class KindedMap<V> extends Map<string, V> {
  /** Bound: the keys that one batch writes; dropped with its layer. */
  readonly #byKind = new Map<string, string[]>();

  override set(key: string, value: V): this {
    const { size } = this;
    super.set(key, value);
    if (this.size === size) return this;
    const kind = key.slice(0, 1);
    const keys = this.#byKind.get(kind);
    if (keys === undefined) this.#byKind.set(kind, [key]);
    else keys.push(key);
    return this;
  }

  override delete(key: string): boolean {
    assert(!this.has(key), "a batch removes a key by giving it no value");
    return false;
  }

  override clear(): void {
    super.clear();
    this.#byKind.clear();
  }

  /** The keys that begin with this character. */
  keysOf(kind: string): readonly string[] {
    return this.#byKind.get(kind) ?? [];
  }
}
