import type { Digest, PublicKey, Result } from "../../../../core/base/index.ts";
import type { Network } from "../../../../core/committee/index.ts";
import type { FaultBudget, Segment } from "../../../../core/consensus/index.ts";
import type { Policy } from "../../../../core/mirror/index.ts";
import type { BlobStore } from "../../../../io/ports/index.ts";
import type { Wait } from "../../../shared/async/index.ts";
import type { Archive, CertifiedHead } from "../../store/index.ts";
import type { TreeHost } from "../files/tree-host.ts";
import type { MirrorRow } from "./accountability-report.ts";
import type { ProtocolStatus } from "./epoch-report.ts";

/** Status of a host, the same on the public and on the admin port. */
export interface HostStatus {
  readonly moniker: string;
  readonly role: "writer" | "reader";
  readonly nodeKey: string;
  readonly group: string;
  readonly epoch: number;
  /** Newest certified height whose content is all stored on this host. */
  readonly height: number;
  /** Root of the certified log, base64. */
  readonly root: string;
  readonly logSize: number;
  readonly stateDigest: string;
  readonly commit: number;
  readonly messages: number;
  readonly pendingUpdates: number;
  readonly round: number | undefined;
  /** Current view of an algorithm with a primary, which is writer `view mod n`. */
  readonly view: number | undefined;
  readonly peers: readonly string[];
  readonly isSigning: boolean | undefined;
  /** A writer's opinions on the others by name: its row of the matrix. Convicted hosts are `corrupt`. */
  readonly opinions: Readonly<Record<string, string>> | undefined;
  /** Why a writer does not sign, or what a reader waits for. */
  readonly note: string | undefined;
  readonly upstream: string | undefined;
  readonly version: string;
  /** What the committee of the epoch tolerates: of `n` writers, `f` may be Byzantine, and `c` more may crash. */
  readonly faults?: FaultBudget;
  /** Releases before 0.3.0 report none: they support version 1 only. */
  readonly protocol?: ProtocolStatus;
}

/**
 * The position of a client's numbered record in the total order. `record` is its ID; `undefined` if this host has
 * pruned its batch.
 */
export interface AppendedRecord {
  readonly index: number;
  readonly count: number;
  readonly record: Digest | undefined;
}

/** Challenges a host to prove that it stores some content. */
export interface PossessionChallenge {
  readonly nonce: Digest;
  /** First byte, and the one after the last. Without it, the challenge covers the whole content. */
  readonly part?: readonly [start: number, end: number] | undefined;
  /** Where the file is, tree first. */
  readonly at?: { readonly height: number; readonly path: string } | undefined;
}

/** The content of a register according to a quorum. A client that does not trust this host verifies `reading`. */
export interface RegisterReport {
  readonly name: string;
  /** Base64. Null if the register has no value. */
  readonly value: string | null;
  /** Number of the last write, and the key that made it. */
  readonly n: number;
  readonly by: PublicKey | undefined;
  /** The signed responses of a quorum, in base64. */
  readonly reading: string;
}

/** Progress of a follower. */
export interface FollowerPosition {
  readonly commit: number;
  /** Leaves of the follower's newest certified checkpoint, and when a quorum last confirmed it, in POSIX seconds. */
  readonly size: number;
  readonly leaseS: number;
  /** Group that it follows. `undefined` stands for the group of this host. */
  readonly group: Digest | undefined;
  /** Epoch that it follows, and the newest one that it knows. `undefined` stands for the epoch of this host. */
  readonly epoch: number | undefined;
  readonly known: number | undefined;
  /** Whether the follower only wants to know this host's progress, once that is ahead of its own. */
  readonly isLazy?: boolean;
  /** The client that the work for this follower is charged to. */
  readonly client: string;
}

/** The neighbours of a host, as it sees them. */
export interface NeighbourReport {
  /** Base URL under which others reach it. Null if they cannot. */
  readonly url: string | null;
  /** The other writers of its epoch. Every host knows them, whether it follows them or not. */
  readonly writers: readonly string[];
  /** Hosts that it follows. The first one sends it all new commits; the others only announce them. */
  readonly follows: readonly string[];
  /** Number of its followers, and of its follower slots. */
  readonly followers: number;
  readonly places: number;
  readonly neighbours: readonly {
    readonly url: string;
    readonly key: PublicKey;
    /** Newest height that it served at the time `saidS`. */
    readonly height: number;
    readonly saidS: number;
    /** Whether it responded at that URL. */
    readonly isMet: boolean;
    readonly labels: Readonly<Partial<Record<string, string>>>;
  }[];
}

/** What a witness reports of an update. */
export interface WitnessReport {
  readonly state: "looking" | "seen" | "refused" | "not-asked";
  readonly detail: string;
}

/** Progress of an update that is accepted and not finished. */
export interface PendingReport {
  /**
   * Writers whose ordered availability vote says that they store the whole update, and saw it at its source if it has
   * one.
   */
  readonly heldBy: readonly string[];
  readonly witness?: WitnessReport;
  /** Number of publishers that must still sign the update. */
  readonly missingApprovals: number;
}

/** An update that waits for other publishers' signatures. */
export interface UnapprovedRow {
  readonly id: Digest;
  readonly publisher: PublicKey;
  readonly tree: string;
  readonly changes: { readonly digest: Digest; readonly bytes: number };
  /** The update as its publisher signed it, base64. All of the above follows from it. */
  readonly record: string;
  readonly approvedBy: readonly PublicKey[];
  readonly missingApprovals: number;
}

/** A path, `TREE/path`, that holds or held a file. */
export interface FileLocation {
  readonly path: string;
  readonly size: number;
  /** First and last height at which the path had this content. `until` is null if it still has it. */
  readonly from: number;
  readonly until: number | null;
}

/** A file of the newest height. */
export interface NamedFile {
  readonly path: string;
  readonly size: number;
  readonly sha256: Digest;
}

/** A host as its HTTP service sees it. */
export interface GatewayHost extends TreeHost {
  readonly network: Network;
  readonly genesisText: string;
  readonly archive: Archive;
  readonly blobs: BlobStore;
  /** The host's own key, and the convicted hosts without a pardon, each with the last proof against it. */
  readonly evidence: {
    readonly key: PublicKey;
    convicted(): readonly { readonly key: PublicKey; readonly evidence: Digest }[];
  };
  readonly mirrors: {
    rows(): readonly MirrorRow[];
    /** Requests the writers' heights, unless that was done recently. */
    refresh(): Promise<void>;
  };
  readonly neighbours: {
    /**
     * Whether the follower with this name has a follower slot, or gets one now. `origin` is where its requests come
     * from.
     */
    admitFollower(name: string, origin: string): boolean;
    /**
     * Returns the SHA-256 of each chunk of a blob that is still arriving, or of a stored one if that list is cached.
     */
    chunksOf(digest: Digest): Uint8Array | undefined;
    report(): NeighbourReport;
  };
  /** Which clients may append to the broadcast. */
  readonly appendBy: "loopback" | "anybody" | "nobody";
  /** The newest certified checkpoint. */
  readonly head: CertifiedHead | undefined;
  /** The newest certified checkpoint whose content is all stored locally. Clients see it as the newest. */
  readonly served: CertifiedHead | undefined;
  readonly policy: Policy;
  /** The newest checkpoint that the transparency log's own key signed, as a note; `undefined` if it has no key. */
  readonly signedCheckpoint: () => string | undefined;
  status(): HostStatus;
  /** Returns the progress of an update that is accepted and neither published nor refused. */
  pending(id: Digest): PendingReport | undefined;
  /**
   * Returns the encoded commits after `after`, and the newest checkpoint if it is longer or has a later lease.
   * Long-polls until there is either. Faults: OTHER_GROUP or OTHER_EPOCH if the follower's group or epoch has ended,
   * HISTORY_GONE if this host does not keep the commits.
   */
  follow(after: FollowerPosition, wait: Wait): Promise<Result<Uint8Array>>;
  /**
   * Returns the commits after `after` with the votes behind them, but without payload. Faults: HISTORY_GONE, NOT_FOUND.
   */
  outline(after: number): Promise<Result<Uint8Array>>;
  /** Resolves when an update's outcome is certified, others must still sign the update, or the wait is over. */
  settled(id: Digest, wait: Wait): Promise<void>;
  /** Resolves when a height above `height` is served, or when the wait is over. */
  nextHead(height: number, wait: Wait): Promise<void>;
  /** Orders application messages. Resolves with the index of the first one once they are accepted. */
  append(segment: Segment): Promise<Result<{ readonly index: number; readonly count: number }>>;
  /**
   * Orders a client's numbered record, once. Resolves with the record that has this number, which may be another one.
   * Faults: those of the record, OLD_SEQUENCE.
   */
  appendOnce(wire: Uint8Array): Promise<Result<AppendedRecord>>;
  /** Returns the record of a client with this number, if it is ordered and remembered. */
  appended(client: PublicKey, sequence: number): Promise<AppendedRecord | undefined>;
  /**
   * Streams accepted application messages from an index on, batch by batch, then live. Fault: HISTORY_GONE if the first
   * of them is neither stored locally nor being fetched.
   */
  tail(
    from: number,
    signal: AbortSignal,
  ): Promise<
    Result<AsyncGenerator<{ readonly first: number; readonly segments: readonly Segment[] }>>
  >;
}
