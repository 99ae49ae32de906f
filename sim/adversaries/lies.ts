import type { Prng } from "../../src/core/base/index.ts";

/** What a liar can use: the true answer, the first one that it ever gave, and an old one. */
interface Told {
  readonly answer: Uint8Array;
  readonly first: Uint8Array;
  readonly old: Uint8Array;
  /** Whether the index of the asking host is even. */
  readonly isEven: boolean;
}

/** Returns what a lying source answers. */
export type Lie = (told: Told, random: Prng) => Uint8Array;

/** Ways in which a reader or another source of content lies. */
export const lies: Readonly<Record<string, Lie>> = {
  flipped: ({ answer }, random) => {
    const bytes = Buffer.from(answer);
    const at = random.below(Math.max(1, bytes.length));
    bytes[at] = (bytes[at] ?? 0) ^ (1 << random.below(8));
    return bytes;
  },
  truncated: ({ answer }, random) => answer.subarray(0, random.below(Math.max(1, answer.length))),
  stale: ({ old }) => old,
  frozen: ({ first }) => first,
  "two-faced": ({ answer, old, isEven }) => (isEven ? old : answer),
  endless: ({ answer }) => Buffer.concat([answer, Buffer.alloc(100_000)]),
};
