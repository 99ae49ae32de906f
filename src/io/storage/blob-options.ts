import type { Bucket } from "../ports/index.ts";

/** Options of a blob store, mostly about its bucket. */
export interface BlobStoreOptions {
  /** Size of a pack file, in bytes. */
  readonly segmentBytes?: number;
  /**
   * If false, no blob is stored as a recipe (delta), and existing recipes are expanded into whole files when the store
   * opens.
   */
  readonly hasRecipes?: boolean;
  /** Whether another process sends the files of large blobs. New blobs then become no recipes. */
  readonly isShared?: boolean;
  /** Remote storage for all immutable files. */
  readonly bucket?: Bucket | undefined;
  /** Identifies the host that owns the bucket's files. It stays the same if the disk is lost. */
  readonly owner?: string;
  /** Size of the local cache of the bucket's files, in bytes. The most recently used files stay. */
  readonly cacheBytes?: number;
  /** Called before the index is rebuilt from the bucket. */
  readonly onRecovery?: () => void;
  /** Called when the bucket becomes unreachable or rejects requests. It is called again only after a success. */
  readonly onError?: (reason: string) => void;
}
