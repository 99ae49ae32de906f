// Finds what `publish` has to change: by a walk of the directory, or from a list of paths.

import { existsSync } from "node:fs";
import { join, posix, resolve } from "node:path";
import {
  countLeaves,
  fetchDescents,
  type LocalLeaf,
  listedDifferences,
  type MirrorClient,
  NoHonestServerError,
  type Plan,
  quorumOf,
  requestQuorum,
  ScanCache,
  scanDirectory,
  scanListed,
  type VerifiedHead,
} from "../../app/client/trees/index.ts";
import { call, statusEndpoint } from "../../app/shared/api/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import type { Digest } from "../../core/base/index.ts";
import { type Difference, isSignature, signedFile } from "../../core/mirror/index.ts";
import { type CommonOptions, homeDirectory } from "../lib/context.ts";
import { printStderr } from "../lib/output.ts";
import { progressBar } from "../lib/progress.ts";
import { Omissions } from "./omissions.ts";
import { readPathList } from "./path-list.ts";

/** The options that select and read local files. */
export interface LocalFlags extends CommonOptions {
  readonly checksum?: boolean;
  /** Whether a path that a tree cannot store is an error instead of a warning. */
  readonly strict?: boolean;
  readonly filesFrom?: string;
  readonly from0?: boolean;
  /** Paths that an import has left out already. */
  readonly omissions?: Omissions;
}

/** The tree that a directory is compared with. */
interface Remote {
  readonly client: MirrorClient;
  readonly tree: string;
  /** Awaited only after the directory is read. */
  readonly head: Promise<VerifiedHead | undefined>;
}

/** A directory, or the listed paths of it, compared with a tree. */
export interface LocalChanges {
  readonly local: ReadonlyMap<string, LocalLeaf>;
  readonly differences: readonly Difference[];
  readonly cache: ScanCache | undefined;
  readonly omissions: Omissions;
  /** Returns the paths for which the writers may generate a signature that is among the differences. */
  readonly signedPaths: () => Iterable<string>;
  /** Returns the number of files in the tree, or a lower bound of at least `enough`. */
  readonly countFiles: (plan: Plan, enough: number) => Promise<number>;
}

/** Reads a directory, reports what it leaves out, and compares it with a tree. */
export function findLocalChanges(
  directory: string,
  remote: Remote,
  options: LocalFlags,
): Promise<LocalChanges> {
  const { filesFrom, from0 } = options;
  if (filesFrom !== undefined) return compareListed(directory, remote, { ...options, filesFrom });
  if (from0 === true) throw new ConfigError("USAGE", "--from0 needs --files-from");
  return compareAll(directory, remote, options);
}

async function compareAll(
  directory: string,
  { client, tree, head }: Remote,
  options: LocalFlags,
): Promise<LocalChanges> {
  const bar = progressBar("reading", "files");
  const isCached = options.checksum !== true && existsSync(directory);
  const cache = isCached
    ? await ScanCache.open(join(homeDirectory(options), "cache"), directory)
    : undefined;
  const { omissions = new Omissions() } = options;
  const local = await scanDirectory(directory, {
    onFile: (done, total) => bar.update(done, total),
    onOmitted: omissions.add,
    onEmptyDirectory: omissions.addEmpty,
    ...(cache === undefined ? {} : { cache }),
  }).finally(() => bar.stop());
  await cache?.save();
  omissions.report(directory, options.strict === true);
  const differences =
    cache?.differencesTo(await client.rootOf(await head, tree), local) ??
    (await client.differences(await head, tree, local));
  return {
    local,
    differences,
    cache,
    omissions,
    signedPaths: () => local.keys(),
    countFiles: async (plan) => plan.before,
  };
}

async function compareListed(
  directory: string,
  { client, tree, head }: Remote,
  options: LocalFlags & { readonly filesFrom: string },
): Promise<LocalChanges> {
  const { omissions = new Omissions(), filesFrom, from0: isNulSeparated = false } = options;
  const onOmitted = omissions.add;
  const paths = await readPathList(filesFrom, { isNulSeparated, onOmitted });
  const bar = progressBar("reading", "files");
  const onFile = (done: number, total: number): void => bar.update(done, total);
  const listed = await scanListed(directory, paths, { onFile, onOmitted }).finally(() =>
    bar.stop(),
  );
  omissions.report(directory, options.strict === true);
  const base = await head;
  // Without a state, the tree would look empty, and a deletion would count as done.
  if (base === undefined && listed.missing.length > 0 && !(await isNewNetwork(client.servers)))
    throw new NoHonestServerError("the newest state", client.lies, ["see: smalti status"]);
  const root = await client.rootOf(base, tree);
  const { differences, unknown } = await listedDifferences(client, root, listed);
  refuseWrongBase(directory, unknown);
  noteSkipped(
    `it is neither in ${directory} nor in the tree; list paths relative to that directory`,
    unknown,
  );
  noteSkipped(
    "the files in a directory count only if they are listed",
    withoutParents(listed.directories, paths),
  );
  const unlisted = root === undefined ? [] : await unchangedSignedFiles(client, root, differences);
  return {
    local: listed.local,
    differences,
    cache: undefined,
    omissions,
    signedPaths: () => [...listed.local.keys(), ...unlisted],
    countFiles: async (_, enough) => (root === undefined ? 0 : countLeaves(client, root, enough)),
  };
}

/** Whether more servers than can be faulty report that nothing is published yet, and none reports otherwise. */
async function isNewNetwork(servers: readonly string[]): Promise<boolean> {
  const statuses = await requestQuorum(servers, (server, signal) =>
    call(server, statusEndpoint, {}, { signal }),
  );
  const faultyMax = servers.length - quorumOf(servers.length);
  return statuses.length > faultyMax && statuses.every(({ height }) => height === 0);
}

/** Refuses paths that are absolute or begin with the directory, as `find DIR` prints them. */
function refuseWrongBase(directory: string, unknown: readonly string[]): void {
  const prefix = join(resolve(directory), "/");
  const isInside = (file: string): boolean => file.startsWith(prefix) && existsSync(file);
  const path = unknown.find(
    (one) => [resolve(one), `/${one}`].some(isInside) && !existsSync(join(prefix, one)),
  );
  if (path === undefined) return;
  throw new ConfigError(
    "USAGE",
    `the listed path ${JSON.stringify(path)} includes the directory ${directory}; list paths relative to it, as "find ." prints them there`,
  );
}

function noteSkipped(reason: string, [first, ...others]: readonly string[]): void {
  const more = others.length > 0 ? ` and ${others.length} more` : "";
  if (first !== undefined) printStderr(`skipped ${JSON.stringify(first)}${more}: ${reason}`);
}

/** Returns the directories in which no path is listed. */
function withoutParents(
  directories: readonly string[],
  paths: readonly string[],
): readonly string[] {
  const parents = new Set(paths.map(posix.dirname));
  return directories.filter((path) => !parents.has(path));
}

/** Returns the files of the tree that stay while their signature would change. They need not be in the directory. */
async function unchangedSignedFiles(
  client: MirrorClient,
  root: Digest,
  differences: readonly Difference[],
): Promise<readonly string[]> {
  const changed = new Set(differences.map(({ path }) => path));
  const paths = [...changed]
    .filter(isSignature)
    .map(signedFile)
    .filter((path) => !changed.has(path));
  const descents = await fetchDescents(client, root, paths);
  return paths.filter((path) => descents.get(path)?.entry?.kind === "file");
}
