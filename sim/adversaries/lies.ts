import type { Prng } from "../../src/core/base/index.ts";

/** The material for a false response: the true response, the first one that this source ever sent, and an old one. */
interface LieInput {
  readonly response: Uint8Array;
  readonly first: Uint8Array;
  readonly old: Uint8Array;
  /** Whether the index of the requesting host is even. */
  readonly isEven: boolean;
}

/** Returns the response of a dishonest source. */
export type Lie = (input: LieInput, random: Prng) => Uint8Array;

/** The false responses that a reader or another source of content can send, by name. */
export const lies: Readonly<Record<string, Lie>> = {
  flipped: ({ response }, random) => {
    const bytes = Buffer.from(response);
    const offset = random.below(Math.max(1, bytes.length));
    bytes[offset] = (bytes[offset] ?? 0) ^ (1 << random.below(8));
    return bytes;
  },
  truncated: ({ response }, random) =>
    response.subarray(0, random.below(Math.max(1, response.length))),
  stale: ({ old }) => old,
  frozen: ({ first }) => first,
  "two-faced": ({ response, old, isEven }) => (isEven ? old : response),
  endless: ({ response }) => Buffer.concat([response, Buffer.alloc(100_000)]),
};
