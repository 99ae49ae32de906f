// What an importer knows about its directory beyond what is on the disk.

import type { Digest } from "../../../core/base/index.ts";
import type { Leaf } from "../../../core/mirror/index.ts";
import type { OrderedDifference, Overlay, PathSet } from "../publish/index.ts";
import type { MirrorClient } from "../verify/index.ts";

/** The result of a comparison, before anything is published. */
export interface Comparison {
  /** `undefined` if the tree does not exist. */
  readonly treeRoot: Digest | undefined;
  /** The root of a tree that equals the directory; known only after a walk. */
  readonly localRoot: Digest | undefined;
  readonly differences: Iterable<OrderedDifference>;
}

/** The calls that `publish` makes to an importer. */
export interface ImportHooks {
  /** Files that count as part of the directory. What is on the disk takes precedence. */
  readonly overlay?: Overlay;
  /** Called by a walk for each file and link that is on the disk. */
  readonly onLeaf?: (path: string, leaf: Leaf) => void;
  /**
   * The files without which the tree would be useless, with their leaves after the walk. The update conflicts with one
   * that changes a guarded file first.
   */
  readonly required?: ReadonlyMap<string, { readonly leaf?: Leaf; readonly isGuarded: boolean }>;
  /** Returns the only paths at which the directory can differ from this tree, or `undefined` if a walk is needed. */
  readonly changedPaths?: (client: MirrorClient, treeRoot: Digest) => Promise<PathSet | undefined>;
  /** Local files that are neither read nor published. What the tree has at their paths stays. */
  readonly defers?: (path: string) => boolean;
  /** A rejection stops the publication. */
  readonly onCompared: (comparison: Comparison) => Promise<void>;
}
