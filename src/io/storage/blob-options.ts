import type { Bucket } from "../ports/index.ts";

/** Options of a blob store, mostly about its bucket. */
export interface BlobStoreOptions {
  /** Size of a pack file, in bytes. */
  readonly segmentBytes?: number;
  /** False: no blob is stored as a recipe, and those that were get files of their own as the store opens. */
  readonly hasRecipes?: boolean;
  /** Remote storage for all finished files. */
  readonly bucket?: Bucket | undefined;
  /** Whose files they are. It stays the same if the disk is lost. */
  readonly owner?: string;
  /** Bytes of these files that stay on the disk as a cache. Those that were used last stay. */
  readonly cacheBytes?: number;
  /** Called before the index is rebuilt from the bucket. */
  readonly onRecovery?: () => void;
  /** Called when the bucket becomes unreachable or refuses requests. Called again only after it worked. */
  readonly onTrouble?: (why: string) => void;
}
