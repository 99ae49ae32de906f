// What the ways of finding changes have in common: a walk, a list of paths, a single file, and an edit of a tree.

import { setImmediate } from "node:timers/promises";
import type { Digest } from "../../../core/base/index.ts";
import type { Change, UpdateSource } from "../../../core/mirror/index.ts";
import type { VerifiedHead } from "../../../core/proof/index.ts";
import type { LoadedKey } from "../../../io/files/index.ts";
import type { FilterRule, Selection } from "../local/index.ts";
import type { LostContent, OrderedDifference } from "../publish/index.ts";
import type { EpochTrust, MirrorClient } from "../verify/index.ts";
import type { ImportHooks } from "./import-hooks.ts";
import type { Omissions } from "./omissions.ts";

/** The options that select and read local files. */
export interface LocalFlags {
  /** Rules of rsync. An excluded path is neither written nor deleted. */
  readonly filter?: readonly FilterRule[];
  /** Whether to delete excluded files too. It implies `delete`. */
  readonly deleteExcluded?: boolean;
  /** Whether a link counts as the file or directory that it leads to. */
  readonly copyLinks?: boolean;
  /** Where to keep records that spare the next run from reading every file. Default: none are kept. */
  readonly cacheDirectory?: string;
  readonly dryRun?: boolean;
  /** When the embargo ends, POSIX milliseconds. */
  readonly embargo?: number;
  /** The archive at which the writers check an import. */
  readonly source?: UpdateSource;
  /** For an import: whether the directory is a copy of another archive, which is mirrored as it is. */
  readonly isThirdParty?: boolean;
  /** The path of an imported directory at its source. */
  readonly sourcePath?: string | undefined;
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

/** Receives a line for the user. */
export type Warn = (message: string) => void;

/** Who publishes, through which servers, and who hears of it. */
export interface PublisherSession {
  readonly client: MirrorClient;
  readonly trust: EpochTrust;
  /** The writers' base URLs, which may change with the epoch. */
  readonly writers: () => readonly string[];
  /** An unchanged directory needs no key. */
  readonly loadKey: () => Promise<Pick<LoadedKey, "publicKey" | "signer">>;
  /** The latest date that a generated index may have, POSIX seconds. */
  readonly latestDateS?: () => number | undefined;
  /** The local GnuPG key with which a repository may have to be signed. */
  readonly gpgKey?: string | undefined;
  readonly warn: Warn;
  /** Called for a slip in a pattern; possibly several times. */
  readonly onSlip: Warn;
  /** Called when local files are read. `update` gets their number, and ends the work by throwing. */
  readonly startReading: () => {
    update(done: number, total: number | undefined): void;
    stop(): void;
  };
}

/** The tree that a directory is compared with. */
export interface Remote extends PublisherSession {
  readonly tree: string;
  /** `undefined` if no server has a state. Usually awaited only after the directory is read. */
  readonly head: Promise<VerifiedHead | undefined>;
}

/** What is known after a comparison, besides the differences. */
export interface Compared {
  /** The path that downloaders would ask for; a directory has a final slash. A removal has none. */
  readonly path?: string;
  /** The number of local files that were looked at. */
  readonly localFiles?: number;
  /** Whether those are all files of the directory. */
  readonly isWalk?: boolean;
  /** Default: whether a walk has found no file. */
  readonly isDirectoryEmpty?: boolean;
  /** Returns the local file for a path of the tree. Absent if the network has the content. */
  readonly localFile?: (path: string) => string | undefined;
  /** The directory of the tree to which `--max-delete` applies. */
  readonly treeRoot: Digest | undefined;
  /** After a walk, the root of the directory unless it is empty. */
  readonly localRoot?: Digest | undefined;
  /** Answers that need no request. */
  readonly queries?: TreeQueries | undefined;
  readonly close?: () => void;
  /** Set if the differences come from indices of the tree. After a conflict, they can be found again. */
  readonly repository?: {
    /** Changes without an effect. They make the update conflict if another one changes their paths first. */
    readonly guards: readonly Change[];
    /** Deletes the generated files. */
    readonly release: () => void;
  };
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

/** What a comparison selects, and where its differences go. */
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
