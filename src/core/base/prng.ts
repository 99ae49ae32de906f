import { assert } from "./assert.ts";

/** Seeded pseudo-random numbers (32-bit mixing as in SplitMix) for jitter, sampling and tests; never for keys. */
export class Prng {
  #state: number;

  constructor(seed: number) {
    this.#state = seed >>> 0;
  }

  /** Uniform in [0, 2^32). */
  next(): number {
    this.#state = (this.#state + 0x9e3779b9) >>> 0;
    let x = this.#state;
    x = Math.imul(x ^ (x >>> 16), 0x21f0aaad);
    x = Math.imul(x ^ (x >>> 15), 0x735a2d97);
    return (x ^ (x >>> 15)) >>> 0;
  }

  /** Uniform integer in [0, bound); 0 if `bound` is 0. */
  below(bound: number): number {
    assert(bound >= 0, "a bound is not negative");
    return Math.floor((this.next() / 2 ** 32) * bound);
  }

  /** True with probability `chance` in [0, 1]. */
  chance(chance: number): boolean {
    return this.next() / 2 ** 32 < chance;
  }

  /** Returns the items in random order, in a new array. */
  shuffled<T>(items: readonly T[]): T[] {
    const copy = [...items];
    for (let i = copy.length - 1; i > 0; i--) {
      const j = this.below(i + 1);
      const swapped = copy[i] as T;
      copy[i] = copy[j] as T;
      copy[j] = swapped;
    }
    return copy;
  }
}
