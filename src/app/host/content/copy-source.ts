import type { Digest } from "../../../core/base/index.ts";
import type { ChangeList } from "../../../core/mirror/index.ts";
import type { SizedBlob } from "../../../io/ports/index.ts";
import type { Bases, PublishedFile } from "./fetch-options.ts";

/** A published file that a host wants, with its size in bytes. */
export interface SizedFile extends PublishedFile {
  readonly size: number;
  /** Whether a host could send it as a delta. */
  readonly hasBase?: boolean;
}

/** Content outside the network, which is tried before other hosts. `app/host/copies` implements it. */
export interface CopySource {
  readonly isEmpty: boolean;
  /** Changes when it may have further content. */
  readonly version: string;
  /** Whether some content is on the local disk. */
  isSeeded(digest: Digest): boolean;
  maySupply(file: PublishedFile): boolean;
  /**
   * Stores the missing files that it has. They must be published: a pending update can name any digest, also that of a
   * private file among the seeds.
   */
  supply(files: Iterable<SizedFile>, isWanted: (file: SizedFile) => boolean): Promise<void>;
  /** Stores those of the blobs that a seed has. The small ones are in memory together. */
  takeSeeds(blobs: readonly SizedBlob[]): Promise<void>;
}

/** Yields the files that an update writes. */
export function* filesOf({ tree, changes }: ChangeList, bases: Bases): Generator<SizedFile> {
  for (const { path, leaf } of changes)
    if (leaf?.kind === "file")
      yield { tree, path, digest: leaf.digest, size: leaf.size, hasBase: bases.has(leaf.digest) };
}
