// What the two ways of finding changes have in common: the walk, and the list of paths.

import type { EpochTrust, MirrorClient, VerifiedHead } from "../../app/client/trees/index.ts";
import type { Digest } from "../../core/base/index.ts";
import type { LoadedKey } from "../../io/files/index.ts";
import type { Omissions } from "./omissions.ts";

/** The directory to publish. */
export interface Directory {
  /** As the user wrote it. */
  readonly name: string;
  /** Its real path. */
  readonly root: string;
  readonly omissions: Omissions;
  /** Whether a path that a tree cannot store is an error. */
  readonly isStrict: boolean;
}

/** The tree that a directory is compared with. */
export interface Remote {
  readonly client: MirrorClient;
  readonly trust: EpochTrust;
  readonly tree: string;
  /** `undefined` if no server has a state. Usually awaited only after the directory is read. */
  readonly head: Promise<VerifiedHead | undefined>;
  /** Reads the publisher's key at the first call only, since the file may be a pipe. */
  readonly loadKey: () => Promise<LoadedKey>;
}

/** What is known after a comparison, besides the differences. */
export interface Compared {
  readonly localFiles: number;
  readonly treeRoot: Digest | undefined;
  /** After a walk, the root of the directory unless it is empty. */
  readonly localRoot?: Digest | undefined;
  /** Tells which of these paths are files or links once all differences are published. */
  readonly hasFiles: (paths: readonly string[]) => Promise<(path: string) => boolean>;
  /** Returns the content of these paths, at which there is no difference. */
  readonly lookUp: (paths: readonly string[]) => Promise<(path: string) => Digest | undefined>;
  readonly close: () => void;
}
