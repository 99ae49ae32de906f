import type { Digest } from "../base/index.ts";
import type { Broadcast, Progress, SourceRequest } from "../broadcast/index.ts";
import type { SnapshotRef } from "../committee/index.ts";

/** What a host has verified about itself. Nothing here comes from another host's claim. */
export interface SyncPosition {
  /** Whether the host is, or wants to become, a writer. Writers are few, so they may ask the committee often. */
  readonly isWriter: boolean;
  /** Whether the host follows nobody until its operator acts. */
  readonly isHalted: boolean;
  readonly progress: Progress;
  /** Index of the last executed batch. */
  readonly executed: number;
  /** The newest lease of a state that the host has computed itself. That in `progress` may be of a later one. */
  readonly leaseS: number;
  /** Age of that lease by the wall clock, milliseconds. */
  readonly leaseAgeMs: number;
  /** Whether batches are known to exist and are missing here. */
  readonly isBehind: boolean;
  /** The last batch before the newest verified epoch, unless the host is in that epoch. */
  readonly laterEpochAfter: number | undefined;
  /** Batches that the host replays rather than start from a snapshot at once. */
  readonly replayMax: number;
  /** Whether the host has signed a split, and waits for the founding document of its group. */
  readonly awaitsSplit: boolean;
  /** Whether the host lacks batches from before its snapshot, and keeps them. */
  readonly wantsHistory: boolean;
}

/** The base URLs that a host knows, without its own. */
export interface SyncSources {
  /** The writers of the newest verified epoch. */
  readonly committee: readonly string[];
  /** How many of them may be Byzantine, and how many more may have crashed. */
  readonly faults: { readonly f: number; readonly c: number };
  /** The sources that the operator chose. */
  readonly configured: readonly string[];
  /** Writers of other epochs. */
  readonly former: readonly string[];
  /** Hosts that were found through gossip. Any number of them may be faulty. */
  readonly neighbours: readonly string[];
  /** False for a source that evidence has convicted. */
  isTrusted(source: string): boolean;
}

/** What the loop reads from its host at each step. */
export interface SyncView {
  readonly position: SyncPosition;
  readonly sources: SyncSources;
  /** Chooses the long polls of a host that follows. They only reduce its latency. */
  readonly broadcast: Broadcast | undefined;
}

/** A snapshot that the transparency log names. */
export interface OfferedSnapshot extends SnapshotRef {
  readonly epoch: number;
  /** The last batch whose effects it contains. */
  readonly commit: number;
}

/** The snapshot that a request is about. It shares the disk with the others that are `offered`, and is one of them. */
export interface SnapshotChoice {
  readonly snapshot: OfferedSnapshot;
  readonly offered: readonly OfferedSnapshot[];
}

/** What a host can request. A source should end a response once it has `bytesMax` bytes. */
export type SyncItem =
  | { readonly kind: "hops" }
  | { readonly kind: "batches"; readonly bytesMax: number }
  | { readonly kind: "offer" }
  | ({ readonly kind: "list" } & SnapshotChoice)
  | ({ readonly kind: "pieces"; readonly pieces: readonly SnapshotRef[] } & SnapshotChoice)
  /** Needs no source: all pieces are stored. */
  | ({ readonly kind: "install" } & SnapshotChoice)
  | { readonly kind: "splits" }
  | { readonly kind: "history"; readonly bytesMax: number }
  | { readonly kind: "poll"; readonly mode: SourceRequest["mode"]; readonly bytesMax: number };

/** One request to one source. Its `id` is unique for the life of the loop. */
export interface SyncRequest {
  readonly id: number;
  readonly source: string;
  readonly item: SyncItem;
}

/** What became of a request, after the host has verified the response. */
export type Outcome =
  /** The response, of `bytes` bytes, took the host further. */
  | { readonly kind: "new"; readonly bytes: number }
  /** It had only a newer checkpoint or lease. */
  | { readonly kind: "checkpoint" }
  /** It had only batches that have meanwhile come from elsewhere. */
  | { readonly kind: "overtaken" }
  /** The host has left the position from which it asked, or cannot store the response. */
  | { readonly kind: "discarded" }
  | { readonly kind: "empty" }
  | { readonly kind: "offer"; readonly snapshot: OfferedSnapshot }
  /** The list of a snapshot's pieces is stored. `missing` are those that are not. */
  | { readonly kind: "list"; readonly missing: readonly SnapshotRef[]; readonly total: number }
  /** The response to a lazy poll. It is only a claim. */
  | { readonly kind: "announced"; readonly progress: Progress }
  /** An error response. Its code is only a claim. */
  | { readonly kind: "refused"; readonly code: string }
  | { readonly kind: "invalid" }
  /** No complete response arrived. */
  | { readonly kind: "silent" };

/** What a host reports to its loop. */
export type SyncInput =
  /** The host has opened an epoch, at its start or after an earlier one. */
  | { readonly type: "enter" }
  | { readonly type: "tick" }
  /** Somebody claims that the host is behind. That can only start a visit earlier. */
  | { readonly type: "hint" }
  /** The first bytes of a response have arrived. */
  | { readonly type: "arriving"; readonly id: number }
  | { readonly type: "piece-stored"; readonly digest: Digest }
  | { readonly type: "outcome"; readonly id: number; readonly outcome: Outcome };

/** What the loop asks its host to do. */
export type SyncEffect =
  /** The host must report an `outcome`, unless the request is cancelled. */
  | ({ readonly type: "request" } & SyncRequest)
  | { readonly type: "cancel"; readonly id: number }
  /** The committee had what the followed hosts withheld. The host should look for other neighbours. */
  | { readonly type: "withheld" }
  /** A writer's visit, begun `tookMs` ago, wanted batches and brought none. */
  | { readonly type: "no-range"; readonly source: string; readonly tookMs: number }
  /** The last effect of every step. It replaces the earlier ones. */
  | { readonly type: "wake"; readonly atMs: number };

/** Progress of a snapshot's transfer: `pieces` are stored, out of `total`. */
export interface TransferProgress {
  readonly pieces: number;
  readonly total: number;
}
