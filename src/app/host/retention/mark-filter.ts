import { randomInt } from "node:crypto";

/** With these two, a full layer takes about one unmarked hash in a thousand for a marked one. */
const bitsPerMark = 16;
const probes = 6;
/** Marks in the first layer and in the largest. Each layer is four times as large as the one before. */
const layerMarks = { min: 2 ** 16, max: 2 ** 24 };

/**
 * A growing Bloom filter over hashes, which takes two to eight bytes for each. It never misses a marked hash, so an
 * error keeps garbage and loses nothing. Each filter errs on other hashes, so a later collection removes that garbage.
 */
export class MarkFilter {
  /** Bound: 43 MiB for the first 22 million marks, then 32 MiB for every 16 million; lives for one collection. */
  readonly #layers: Uint8Array[] = [];
  readonly #salt = randomInt(2 ** 31);
  #newest = new Uint8Array(0);
  /** Marks that still fit into the newest layer. */
  #free = 0;

  /** `hash` has at least 16 hexadecimal digits. */
  add(hash: string): void {
    const [start, step] = this.#probesOf(hash);
    if (this.#layers.some((layer) => isSet(layer, start, step))) return;
    if (this.#free === 0) this.#grow();
    this.#free--;
    const layer = this.#newest;
    for (let i = 0; i < probes; i++) {
      const bit = (start + i * step) & (layer.length * 8 - 1);
      layer[bit >>> 3] = (layer[bit >>> 3] ?? 0) | (1 << (bit & 7));
    }
  }

  /** True for every marked hash, and for a few others. */
  has(hash: string): boolean {
    const [start, step] = this.#probesOf(hash);
    return this.#layers.some((layer) => isSet(layer, start, step));
  }

  #grow(): void {
    this.#free = Math.min(layerMarks.max, layerMarks.min * 4 ** this.#layers.length);
    this.#newest = new Uint8Array((this.#free * bitsPerMark) / 8);
    this.#layers.push(this.#newest);
  }

  #probesOf(hash: string): readonly [start: number, step: number] {
    const wordAt = (digit: number): number =>
      scramble(Number.parseInt(hash.slice(digit, digit + 8), 16) ^ this.#salt);
    return [wordAt(0), wordAt(8) | 1];
  }
}

/** Makes the low bits of a word depend on all its bits. */
function scramble(word: number): number {
  const product = Math.imul(word ^ (word >>> 16), 0x9e3779b1);
  return product ^ (product >>> 15);
}

function isSet(layer: Uint8Array, start: number, step: number): boolean {
  for (let i = 0; i < probes; i++) {
    const bit = (start + i * step) & (layer.length * 8 - 1);
    if (((layer[bit >>> 3] ?? 0) & (1 << (bit & 7))) === 0) return false;
  }
  return true;
}
