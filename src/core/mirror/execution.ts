import type { Author, Digest, Height, PublicKey, RuleContext } from "../base/index.ts";
import type { EpochConfiguration, SnapshotRef } from "../committee/index.ts";
import type { Algorithm } from "../consensus/index.ts";
import type { Verifier } from "../crypto/index.ts";
import type { Appended } from "./append.ts";
import type { SignedShareMessage } from "./embargo/share-message.ts";
import type { HostEvent, HostJudge } from "./governance/convictions.ts";
import type { OutcomeCode } from "./leaves.ts";
import type { DueRecord, HeightRecord } from "./records.ts";
import type { SkipLeaf, Skipped } from "./skips.ts";
import type { MirrorState } from "./state.ts";
import type { SignedThresholdMessage } from "./threshold/messages.ts";
import type { EncodedChanges } from "./tree/encoded-changes.ts";
import type { ChangesRef, SignedUpdate } from "./update/update.ts";

/** One ordered message, with the writer whose block carried it. The mirror does not know how it was ordered. */
export interface OrderedMessage {
  readonly author: Author;
  readonly kind: number;
  readonly bytes: Uint8Array;
}

/** A batch of the total order. `applications` counts its application messages, which execution does not read. */
export interface OrderedBatch {
  readonly index: number;
  readonly digest: Digest;
  readonly tsMs: number;
  readonly applications: number;
  readonly messages: readonly OrderedMessage[];
}

/** What execution reads. The order so far determines all of it, except when a change list arrives. */
export interface MirrorView {
  readonly get: (key: string) => Uint8Array | undefined;
  /** A change list whose digest was checked, or `undefined` while it is not in memory. */
  readonly changes: (digest: Digest) => EncodedChanges | undefined;
  /** The certified skips of a commit. Execution leaves these units out, whether or not they would throw. */
  readonly knownSkips?: ((commit: number) => readonly SkipLeaf[]) | undefined;
}

/** The network parameters that execution needs. They are the same at every host. */
export interface MirrorConfig {
  readonly group: Digest;
  /** Its own group and those it split from. Records that publishers signed for them are accepted. */
  readonly groups: ReadonlySet<Digest>;
  readonly verifier: Verifier;
  /** Writers that must hold an update before it is published. */
  readonly heldQuorum: number;
  /** Verifies evidence and opinions about hosts. */
  readonly evidenceVerifier: HostJudge;
  /** The current epoch. */
  readonly configuration: EpochConfiguration;
  /** Returns the configuration of an epoch of this group, up to the current one. */
  readonly configurationOf: (epoch: number) => EpochConfiguration | undefined;
  /** `undefined` in the first epoch, which the genesis names. */
  readonly configurationDigest: Digest | undefined;
  /** The algorithms that the next epoch may name. */
  readonly algorithms: readonly Algorithm[];
  /** Order time at which the epoch began, milliseconds. */
  readonly startMs: number;
  /** Whether the network supports embargoes. */
  readonly hasEmbargoes: (at: RuleContext) => boolean;
  /** Whether the network supports threshold keys. */
  readonly hasThresholdKeys: (at: RuleContext) => boolean;
  /** The writer with this node key. */
  readonly authorOf: (key: PublicKey) => Author | undefined;
}

/** Something that a batch did and that the host may have to act on. */
export type MirrorEvent =
  /**
   * An update was accepted: the host fetches its content, then orders its availability vote (`held`). `author` is a
   * writer that has the content. It is `undefined` for an update that an embargo released, whose content all hosts
   * have, and for one whose votes were voided.
   */
  | {
      readonly type: "accepted";
      readonly update: SignedUpdate;
      readonly author: Author | undefined;
    }
  /** An update or a decision was published, refused or expired. */
  | {
      readonly type: "finished";
      readonly id: Digest;
      readonly outcome: OutcomeCode;
      readonly height: Height;
      /** Why an administrators' change was refused. The text is not replicated, and may differ between releases. */
      readonly cause?: string;
    }
  | { readonly type: "height"; readonly record: HeightRecord }
  | { readonly type: "checkpoint-due"; readonly due: DueRecord }
  /** The preparations for the next epoch changed. */
  | { readonly type: "membership" }
  /** An embargo began, changed or ended. */
  | { readonly type: "embargo" }
  /** An embargo was decrypted. `trees` still has its sealed tree, which `key` decrypts. */
  | {
      readonly type: "unsealed";
      readonly tree: string;
      readonly trees: Digest | undefined;
      readonly key: Uint8Array;
      /** The updates that it releases, as encoded and not yet verified. */
      readonly updates: readonly Uint8Array[];
    }
  /** The holder of an embargo share signed an invalid proof. Before protocol version 5, the writers order that as evidence. */
  | { readonly type: "false-share"; readonly message: SignedShareMessage }
  /** A threshold key was generated or imported. */
  | { readonly type: "joint-key"; readonly name: string; readonly publicKey: PublicKey }
  /**
   * A writer sent an invalid dealing or signature share, or a complaint, which proves either the dealer or itself
   * faulty. The event includes the dealing or attempt to which the message refers. Only before protocol version 5.
   */
  | {
      readonly type: "false-part";
      readonly message: SignedThresholdMessage;
      readonly subject: Uint8Array;
    }
  /** This commit is the last of its epoch. `leaf` is the index of the leaf that records that. */
  | {
      readonly type: "epoch-ended";
      readonly next: EpochConfiguration;
      readonly leaf: number;
    }
  /** A quorum has the snapshot with which the epoch began. Hosts that start from it need nothing older. */
  | { readonly type: "snapshot-named"; readonly epoch: number; readonly ref: SnapshotRef }
  /** Execution left out a part of the batch. */
  | { readonly type: "skipped"; readonly skip: SkipLeaf; readonly cause: Skipped["cause"] }
  | HostEvent
  | { readonly type: "ignored"; readonly code: string; readonly author: Author };

/** Writes to the store; `undefined` removes a key. */
export type Writes = ReadonlyMap<string, Uint8Array | undefined>;

/** The result of executing a batch. */
export interface Executed {
  readonly state: MirrorState;
  readonly writes: Writes;
  readonly events: readonly MirrorEvent[];
  /** For each client record of this batch, in order, the indexes of its messages; `undefined` if it was refused. */
  readonly appends: readonly (Appended | undefined)[];
}

/** The change list of `update`, which execution waits for. */
export interface MissingChanges {
  readonly changes: ChangesRef;
  readonly update: Digest;
}

/**
 * Execution as a generator. It yields either the work done since the last yield, or a change list that the view must have
 * before execution resumes.
 */
export type Executing<T> = Generator<number | MissingChanges, T, undefined>;

/** The work of one execution unit, in steps or at once. */
export type UnitWork = (() => Executing<void>) | (() => void);
