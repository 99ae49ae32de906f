// What the ways of finding changes have in common: a walk, a list of paths, a single file, and an edit of a tree.

import { setImmediate } from "node:timers/promises";
import type { Selection } from "../../app/client/local/index.ts";
import type { LostContent, OrderedDifference } from "../../app/client/publish/index.ts";
import type { EpochTrust, MirrorClient } from "../../app/client/verify/index.ts";
import type { Digest } from "../../core/base/index.ts";
import type { UpdateSource } from "../../core/mirror/index.ts";
import type { VerifiedHead } from "../../core/proof/index.ts";
import type { LoadedKey } from "../../io/files/index.ts";
import type { CommonOptions } from "../lib/context.ts";
import type { SelectionFlags } from "./filter-flags.ts";
import type { ImportHooks } from "./import-hooks.ts";
import type { Omissions } from "./omissions.ts";

/** The options that select and read local files. */
export interface LocalFlags extends CommonOptions, SelectionFlags {
  readonly dryRun?: boolean;
  /** When the embargo ends, POSIX milliseconds. */
  readonly embargo?: number;
  /** The archive at which the writers check an import. */
  readonly source?: UpdateSource;
  /** For an import: whether the directory is a copy of another archive, which is mirrored as it is. */
  readonly isThirdParty?: boolean;
  readonly checksum?: boolean;
  /** Whether a path that a tree cannot store is an error instead of a warning. */
  readonly strict?: boolean;
  /** Whether the removals will be published. Only then can a removed file be the base of a renamed one. */
  readonly delete?: boolean;
  readonly filesFrom?: string;
  readonly from0?: boolean;
  /** Paths that an import has left out already. */
  readonly omissions?: Omissions;
  readonly importer?: ImportHooks;
  /** Receives each local file that is read. */
  readonly lost?: LostContent | undefined;
}

/** The directory to publish. */
export interface Directory {
  /** As the user wrote it. */
  readonly name: string;
  /** Its real path. */
  readonly root: string;
  readonly selection: Selection;
  /** Fetches the root of its counterpart in the tree, if there is one. */
  readonly fetchRoot: () => Promise<Digest | undefined>;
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
  /** The path that downloaders would ask for; a directory has a final slash. A removal has none. */
  readonly path?: string;
  /** The number of local files that were looked at. */
  readonly localFiles?: number;
  /** Whether those are all files of the directory. */
  readonly isWalk?: boolean;
  /** Returns the local file for a path of the tree. Absent if the network has the content. */
  readonly localFile?: (path: string) => string;
  /** The directory of the tree to which `--max-delete` applies. */
  readonly treeRoot: Digest | undefined;
  /** After a walk, the root of the directory unless it is empty. */
  readonly localRoot?: Digest | undefined;
  /** Answers that need no request. */
  readonly queries?: TreeQueries | undefined;
  readonly close?: () => void;
}

/** Questions about paths of the tree. */
export interface TreeQueries {
  /** Tells which of these paths are files, not links, once all differences are published. */
  readonly hasFiles: (paths: readonly string[]) => Promise<(path: string) => boolean>;
  /** Returns the content of these paths, at which there is no difference. */
  readonly lookUp: (paths: readonly string[]) => Promise<(path: string) => Digest | undefined>;
}

/** Receives differences. */
export interface Sink {
  push(difference: OrderedDifference): void;
}

export interface CompareOptions extends LocalFlags {
  readonly omissions: Omissions;
  readonly into: Sink;
}

/** Finds the differences between a tree and what it should hold. */
export type Compare = (remote: Remote, options: CompareOptions) => Promise<Compared>;

/** Passes differences on, and yields to the event loop between batches. */
export async function pushAll(
  batches: AsyncIterable<readonly OrderedDifference[]>,
  into: Sink,
): Promise<void> {
  for await (const batch of batches) {
    for (const difference of batch) into.push(difference);
    await setImmediate();
  }
}
