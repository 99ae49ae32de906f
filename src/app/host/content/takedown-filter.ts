import type { Digest } from "../../../core/base/index.ts";
import type { PublishedFile } from "./fetch-options.ts";

/** How takedowns affect the content that a host needs. `app/host/takedown` implements it. */
export interface TakedownFilter {
  /** Whether nothing was ever taken down. */
  readonly isEmpty: boolean;
  /** Whether this host withholds some content at any path. */
  isWithheldAnywhere(content: Digest): boolean;
  /** Whether this host neither serves nor fetches a file. */
  isWithheld(file: PublishedFile): boolean;
  /** Whether a notice in force covers a file, even if this host does not follow it. */
  isTakenDown(file: PublishedFile): boolean;
  /** Whether either of those holds. This host then neither accepts the file, nor votes for it, nor counts it as lost. */
  isBarred(file: PublishedFile): boolean;
  /** Whether a file is or was taken down. Every copy may be gone then, so nothing waits for it or counts it as lost. */
  mayBeErased(file: PublishedFile): boolean;
}

/** Returns the file with this content at `TREE/path`. */
export function fileAt(treePath: string, digest: Digest): PublishedFile {
  const slash = treePath.indexOf("/");
  return { tree: treePath.slice(0, slash), path: treePath.slice(slash + 1), digest };
}
