import type { Digest, PublicKey, Result } from "../../../../core/base/index.ts";
import type { Network } from "../../../../core/committee/index.ts";
import type { Segment } from "../../../../core/consensus/index.ts";
import type { Policy } from "../../../../core/mirror/index.ts";
import type { BlobStore } from "../../../../io/ports/index.ts";
import type {
  AppendedRecord,
  FollowerPosition,
  HostStatus,
  MirrorRow,
  NeighbourReport,
  PendingReport,
} from "../../../shared/api/index.ts";
import type { Wait } from "../../../shared/async/index.ts";
import type { HealthFinding, HostHealth } from "../../../shared/health/index.ts";
import type { Archive, CertifiedHead } from "../../store/index.ts";
import type { TreeHost } from "../files/tree-host.ts";

/** What a host knows about its health. */
export interface HealthSource {
  /** With `probes`, a writer first tests ordering. `isPrivate` is for the admin port. */
  report(options?: {
    readonly probes?: boolean;
    readonly isPrivate?: boolean;
  }): Promise<HostStatus & { readonly health: HostHealth }>;
  /** The findings about the writers and this host, and those about the replicated state. */
  findings(): Promise<Readonly<Record<"hosts" | "state", readonly HealthFinding[]>>>;
  /** `usedShare` is that of the disk, or `NaN`. The traffic is since the start. */
  vitals(): Readonly<Record<"uptimeMs" | "usedShare" | "responses" | "bytes", number>>;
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
    avoided(): readonly { readonly key: PublicKey; readonly evidence: Digest }[];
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
  readonly health: HealthSource;
  /** Returns the progress of an update that is accepted and neither published nor refused. */
  pending(id: Digest): PendingReport | undefined;
  /**
   * Returns the encoded commits after `after`, and the newest checkpoint if it is longer or has a later lease.
   * Long-polls until there is either. Error codes: OTHER_GROUP or OTHER_EPOCH if the follower's group or epoch has ended,
   * HISTORY_GONE if this host does not keep the commits.
   */
  follow(after: FollowerPosition, wait: Wait): Promise<Result<Uint8Array>>;
  /**
   * Returns the commits after `after` with the votes behind them, but without payload. Error codes: HISTORY_GONE, NOT_FOUND.
   */
  commitHeaders(after: number): Promise<Result<Uint8Array>>;
  /** Resolves when an update's outcome is certified, others must still sign the update, or the wait is over. */
  settled(id: Digest, wait: Wait): Promise<void>;
  /** Resolves when a height above `height` is served, or when the wait is over. */
  nextHead(height: number, wait: Wait): Promise<void>;
  /** Orders application messages. Resolves with the index of the first one once they are accepted. */
  append(segment: Segment): Promise<Result<{ readonly index: number; readonly count: number }>>;
  /**
   * Orders a client's numbered record, once. Resolves with the record that has this number, which may be another one.
   * A chained record waits for its predecessor. Error codes: those of the record, OLD_SEQUENCE, OUT_OF_ORDER.
   */
  appendOnce(wire: Uint8Array, wait: Wait): Promise<Result<AppendedRecord>>;
  /** Returns the record of a client with this number, if it is remembered and ordered within the wait. */
  appended(client: PublicKey, sequence: number, wait: Wait): Promise<AppendedRecord | undefined>;
  /**
   * Streams accepted application messages from an index on, batch by batch, then live. Error code: HISTORY_GONE if the first
   * of them is neither stored locally nor being fetched.
   */
  tail(
    from: number,
    signal: AbortSignal,
  ): Promise<
    Result<AsyncGenerator<{ readonly first: number; readonly segments: readonly Segment[] }>>
  >;
}
