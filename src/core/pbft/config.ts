import { Author, type Digest, fromHex, limits } from "../base/index.ts";
import { encode, list, natural, type Shape } from "../codec/index.ts";
import type { Configuration } from "../consensus/index.ts";
import { taggedDigest, type Verifier } from "../crypto/index.ts";

/** The committee of one epoch. */
export interface Committee extends Configuration {
  readonly f: number;
  /** n − f: any two quorums share an honest writer, and there is a quorum while f writers fail. */
  readonly quorum: number;
  readonly genesisDigest: Digest;
}

/** The committee, as the algorithm sees it. */
export interface PbftConfig extends Committee {
  /** Every signature covers it. It names the hop that opened the epoch, so no signature counts in another history. */
  readonly domain: Uint8Array;
}

/** What a check of signatures needs. */
export interface VerifyContext {
  readonly config: PbftConfig;
  readonly verifier: Verifier;
}

/** What a writer needs to sign. */
export interface SignContext {
  readonly config: PbftConfig;
  readonly self: Author;
  readonly sign: (message: Uint8Array) => Uint8Array;
}

/** Derives the domain of a committee's signatures. */
export function configOf(committee: Committee): PbftConfig {
  const { genesisDigest, batchesBefore, startMs, f, keys, opening } = committee;
  const identity = [fromHex(genesisDigest), batchesBefore, startMs, f, keys.map(fromHex)];
  if (opening !== undefined) identity.push(fromHex(opening));
  return { ...committee, domain: fromHex(taggedDigest("batch", encode(identity))) };
}

export const authorShape: Shape<Author> = (value, what) =>
  Author(natural(limits.committeeWritersMax - 1)(value, what));

/** The highest height that a message may name. */
export const heightShape: Shape<number> = natural(2 ** 40);

export const roundShape: Shape<number> = natural(2 ** 32 - 1);

export const timeShape: Shape<number> = natural(2 ** 48 - 1);

/** A list with at most one item for each writer. */
export function perWriter<T>(shape: Shape<T>): Shape<readonly T[]> {
  return list(shape, limits.committeeWritersMax);
}
