import type { Digest } from "../../../src/core/base/index.ts";
import type {
  EpochConfiguration,
  Genesis,
  NetworkParent,
} from "../../../src/core/committee/index.ts";
import type { OrderedBatch } from "../../../src/core/mirror/index.ts";

/** One input of execution. */
export type Step =
  | { readonly kind: "batch"; readonly batch: OrderedBatch }
  /** The epoch that the last batch decided begins. */
  | { readonly kind: "epoch" }
  /** Administrators refound the network at the state after the batch with the index `commit`. */
  | {
      readonly kind: "refounding";
      readonly commit: number;
      readonly configuration: EpochConfiguration;
      readonly refounded: NonNullable<NetworkParent["at"]["refounded"]>;
    }
  /** The host continues in the group that this founding document names. */
  | { readonly kind: "split"; readonly document: Uint8Array };

/** Everything that execution reads, from the genesis on. */
export interface History {
  readonly genesis: Genesis;
  /** The encoded change lists, by their digests. */
  readonly lists: Readonly<Record<Digest, Uint8Array>>;
  readonly steps: readonly Step[];
}

/** What all hosts must agree on after a step. The digests are the first 8 bytes of a SHA-256, in hexadecimal. */
export interface Fingerprint {
  /** Digest of the encoded replicated state. */
  readonly state: string;
  /** Digest of the replicated entries of the store that the step changed. */
  readonly entries: string;
  /** The whole root of the transparency log. */
  readonly root: string;
  /** After an epoch change: digest of the pieces of the state snapshot. */
  readonly snapshot?: string;
}

/** A history, and the fingerprint that a release computed after each of its steps. */
export interface Recording extends History {
  readonly fingerprints: readonly Fingerprint[];
}
