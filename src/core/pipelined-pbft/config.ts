import type { Digest, PublicKey } from "../base/index.ts";

/** Where votes go: to every writer, or to the primary alone, which broadcasts the certificate that they make. */
export type VoteRouting = "to-everybody" | "to-the-primary";

/** The committee of one epoch, as the algorithm sees it. */
export interface PbftConfig {
  readonly group: Digest;
  readonly epoch: number;
  /** Only PBFT for one height at a time signs it. */
  readonly opening?: Digest | undefined;
  /** Signing key of each writer, by author. */
  readonly keys: readonly PublicKey[];
  readonly f: number;
  /** n − f: any two quorums share an honest writer, and there is a quorum while f writers fail. */
  readonly quorum: number;
  readonly startMs: number;
  /** Index of the batch before the first one. */
  readonly batchesBefore: number;
  readonly genesisDigest: Digest;
  readonly votes: VoteRouting;
}

/** Batches that may be in flight: a writer votes at most this far beyond the last accepted one. */
export const window = 8;

/** Batches beyond the last accepted one for which a host keeps votes, proposals and certificates. */
export const nearMax: number = 4 * window;

/** Whether a batch is not accepted yet, and at most {@link nearMax} ahead. */
export function isNear(index: number, accepted: number): boolean {
  return index > accepted && index <= accepted + nearMax;
}
