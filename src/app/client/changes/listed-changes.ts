// Finds the changes at the paths of a list.

import { existsSync } from "node:fs";
import { join, resolve } from "node:path";
import { limits } from "../../../core/base/index.ts";
import type { Entry } from "../../../core/mirror/index.ts";
import { ConfigError } from "../../shared/genesis/index.ts";
import { LocalTreeError, Spool } from "../local/index.ts";
import {
  compareListed,
  countListedFiles,
  type ListedPath,
  type LostContent,
  type OrderedDifference,
  type PathSet,
  scanListed,
} from "../publish/index.ts";
import { fetchDescents } from "../verify/index.ts";
import {
  type Compared,
  type CompareOptions,
  type Directory,
  pushAll,
  type Remote,
  type TreeQueries,
  type Warn,
} from "./compared.ts";
import { refuseTooManyFiles } from "./early-refusal.ts";

interface ListOptions extends CompareOptions {
  /** Whether a program made the list, so that it is normal to skip some of its paths. */
  readonly isQuiet: boolean;
}

/** Compares the listed paths of a directory with a tree, and reports those that it skips. Closes `paths`. */
export async function compareList(
  directory: Directory & { readonly paths: PathSet },
  remote: Remote,
  options: ListOptions,
): Promise<Compared> {
  const { client } = remote;
  const { name, paths, selection } = directory;
  const listed = new Spool<ListedPath>();
  try {
    if (paths.added > limits.changesMax)
      await refuseTooManyFiles(countListedFiles(directory.root, paths, selection), remote, options);
    const localFiles = await readListed(directory, remote, listed);
    if (options.lost !== undefined) offerFiles(options.lost, directory.root, listed);
    const root = await directory.fetchRoot();
    const unknown = new Skipped();
    const onUnknown = (path: string): void => {
      if (options.isQuiet || selection.excludes(path, true)) return;
      refuseWrongBase(name, path);
      unknown.add(path);
    };
    await pushAll(compareListed(listed, { client, root, onUnknown }), options.into);
    reportUnknown(unknown, directory, remote.warn);
    if (!options.isQuiet)
      directoriesAlone(listed).report(
        remote.warn,
        "the files in a directory count only if they are listed",
      );
    return { localFiles, treeRoot: root };
  } finally {
    paths.close();
    listed.close();
  }
}

function reportUnknown(unknown: Skipped, { name, isStrict }: Directory, warn: Warn): void {
  if (unknown.first === undefined) return;
  const advice = /^["'\s]|\s$|\\/.test(unknown.first)
    ? "blanks, quotes and backslashes count as parts of a name"
    : "list paths relative to that directory";
  unknown.report(warn, `it is neither in ${name} nor in the tree; ${advice}`);
  if (isStrict)
    throw new LocalTreeError(
      "a listed path exists nowhere; nothing was published. Correct the list, or omit --strict",
    );
}

async function readListed(
  { name, root, selection, omissions, isStrict, paths }: Directory & { readonly paths: PathSet },
  { startReading }: Remote,
  into: Spool<ListedPath>,
): Promise<number> {
  const onOmitted = omissions.add;
  const bar = startReading();
  const onFile = (done: number, total: number): void => bar.update(done, total);
  const fileCount = await scanListed(root, paths, { onFile, onOmitted, selection, into }).finally(
    () => bar.stop(),
  );
  omissions.report(name, isStrict);
  return fileCount;
}

/** Answers from the tree and the differences, since a file that is not listed need not be in the directory. */
export function treeQueries(
  { client, tree, head }: Remote,
  differences: Iterable<OrderedDifference>,
): TreeQueries {
  const inTree = async (paths: readonly string[]): Promise<(path: string) => Entry | undefined> => {
    const root = await client.rootOf(await head, tree);
    const descents = root === undefined ? undefined : await fetchDescents(client, root, paths);
    return (path) => {
      const descent = descents?.get(path);
      return descent?.depth === path.split("/").length ? descent.entry : undefined;
    };
  };
  return {
    hasFiles: async (paths) => {
      const wanted = new Set(paths);
      const changed = new Map<string, boolean>();
      for (const { path, after } of differences)
        if (wanted.has(path)) changed.set(path, after?.kind === "file");
      const entryAt = await inTree(paths.filter((path) => !changed.has(path)));
      return (path) => changed.get(path) ?? entryAt(path)?.kind === "file";
    },
    lookUp: async (paths) => {
      const entryAt = await inTree(paths);
      return (path) => {
        const entry = entryAt(path);
        return entry?.kind === "file" ? entry.digest : undefined;
      };
    },
  };
}

function offerFiles(lost: LostContent, root: string, listed: Iterable<ListedPath>): void {
  for (const [path, found] of listed)
    if (typeof found === "object" && found.kind === "file") lost.offer(join(root, path), found);
}

/** Refuses a path that is absolute or begins with the directory, as `find DIR` prints it. */
function refuseWrongBase(directory: string, path: string): void {
  const prefix = join(resolve(directory), "/");
  const isInside = (file: string): boolean => file.startsWith(prefix) && existsSync(file);
  if (![resolve(path), `/${path}`].some(isInside) || existsSync(join(prefix, path))) return;
  throw new ConfigError(
    "USAGE",
    `the listed path ${JSON.stringify(path)} includes the directory ${directory}; list paths relative to it, as "find ." prints them there`,
  );
}

/** The first of the paths that are skipped for one reason, and their number. */
class Skipped {
  first: string | undefined;
  #count = 0;

  add(path: string): void {
    this.first ??= path;
    this.#count++;
  }

  report(warn: Warn, reason: string): void {
    const more = this.#count > 1 ? ` and ${this.#count - 1} more` : "";
    if (this.#count > 0) warn(`skipped ${JSON.stringify(this.first)}${more}: ${reason}`);
  }
}

/** Finds the listed directories in which no path is listed. */
function directoriesAlone(listed: Iterable<ListedPath>): Skipped {
  const skipped = new Skipped();
  let directory: string | undefined;
  for (const [path, found] of listed) {
    if (directory !== undefined && !path.startsWith(`${directory}/`)) skipped.add(directory);
    directory = found === "directory" ? path : undefined;
  }
  if (directory !== undefined) skipped.add(directory);
  return skipped;
}
