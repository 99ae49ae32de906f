// Finds what `publish` has to change: by a walk of the directory, or from a list of paths.

import { join } from "node:path";
import { setImmediate } from "node:timers/promises";
import {
  batchesOf,
  compareIndex,
  countLeaves,
  countLocalFiles,
  findRenamedBases,
  indexDirectory,
  type LocalLeaf,
  type OrderedDifference,
  type PathSet,
  resolveDirectory,
  ScanFiles,
  Spool,
} from "../../app/client/trees/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import type { Digest } from "../../core/base/index.ts";
import { homeDirectory } from "../lib/context.ts";
import { progressBar } from "../lib/progress.ts";
import type { Compared, Directory, Remote } from "./compared.ts";
import { type RefusalFlags, refuseTooManyFiles } from "./early-refusal.ts";
import type { ImportHooks } from "./import-hooks.ts";
import { compareList, requireState } from "./listed-changes.ts";
import { Omissions } from "./omissions.ts";
import { readPathList } from "./path-list.ts";
import { withoutSignatures } from "./signatures.ts";

/** Differences that are read between two iterations of the event loop. */
const sliceDifferences = 4096;

/** The options that select and read local files. */
export interface LocalFlags extends RefusalFlags {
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
}

/** A path at which the tree (`before`) and the directory (`after`) differ. */
export interface LocalDifference extends OrderedDifference {
  /** `undefined` for a removal. */
  readonly local: LocalLeaf | undefined;
  /** Content of the tree against which a delta is worth trying: that of the same path, or of a similar name. */
  readonly base: Digest | undefined;
}

/** A directory, or the listed paths of it, compared with a tree. The writers' signatures are no differences. */
export interface LocalChanges {
  /** `removed` are the paths that only the tree has. With a list, `localFiles` counts only the listed files. */
  readonly counts: Readonly<Record<"added" | "changed" | "removed" | "localFiles", number>>;
  readonly omissions: Omissions;
  /**
   * Yields the differences depth first, from a temporary file if there are many; each call starts again. A removal
   * comes before the addition that needs it. A directory of more than 256 names is in the order of its trie, not of
   * its names.
   */
  differences(): AsyncIterable<LocalDifference>;
  /** Returns the number of files in the tree, or a lower bound of at least `enough`. */
  countFiles(enough: number): Promise<number>;
  /** Releases the temporary file. */
  close(): void;
}

/** Reads a directory, reports what it leaves out, and compares it with a tree. The caller closes the result. */
export async function findLocalChanges(
  directory: string,
  remote: Remote,
  options: LocalFlags,
): Promise<LocalChanges> {
  const { filesFrom, from0, omissions = new Omissions() } = options;
  if (filesFrom === undefined && from0 === true)
    throw new ConfigError("USAGE", "--from0 needs --files-from");
  const root = await resolveDirectory(directory);
  const local = { name: directory, root, omissions, isStrict: options.strict === true };
  const [all, kept] = [new Spool<OrderedDifference>(), new Spool<OrderedDifference>()];
  let compared: Compared | undefined;
  try {
    const paths = await pathsToCompare(remote, { ...options, omissions });
    compared = await (paths === undefined
      ? compareAll(local, remote, { ...options, into: all })
      : compareList({ ...local, paths }, remote, {
          ...options,
          into: all,
          isQuiet: filesFrom === undefined,
        }));
    const { hasFiles, lookUp, localFiles, treeRoot, localRoot } = compared;
    const spool = await withoutSignatures(all, { ...remote, root, hasFiles, options, into: kept });
    if (spool !== all) all.close();
    await options.importer?.onCompared({ treeRoot, localRoot, differences: spool });
    const bases = await findRenamedBases(spool, { isDeleting: options.delete === true, lookUp });
    const counts = { ...countKinds(spool), localFiles };
    return {
      counts,
      omissions,
      differences: () => withLocalFiles(spool, root, bases),
      countFiles: async (enough) => {
        if (paths === undefined) return localFiles - counts.added + counts.removed;
        return treeRoot === undefined ? 0 : countLeaves(remote.client, treeRoot, enough);
      },
      close: () => spool.close(),
    };
  } catch (error) {
    all.close();
    kept.close();
    throw error;
  } finally {
    compared?.close();
  }
}

/** Returns `undefined` if the whole directory must be compared. */
async function pathsToCompare(
  { client, tree, head }: Remote,
  { filesFrom, from0, importer, omissions }: LocalFlags & { readonly omissions: Omissions },
): Promise<PathSet | undefined> {
  if (filesFrom !== undefined)
    return readPathList(filesFrom, { isNulSeparated: from0 === true, onOmitted: omissions.add });
  const root = importer?.changedPaths && (await client.rootOf(await head, tree));
  return root && importer?.changedPaths?.(client, root);
}

async function compareAll(
  { name, root, omissions, isStrict }: Directory,
  remote: Remote,
  options: LocalFlags & { readonly into: Spool<OrderedDifference> },
): Promise<Compared> {
  const { client, tree, head } = remote;
  const { overlay, onLeaf } = options.importer ?? {};
  // Without a state, an import would fetch again all that it has published.
  if ((overlay?.size ?? 0) > 0) await requireState(remote);
  const files = new ScanFiles(join(homeDirectory(options), "cache"), root);
  const { current, previous } = files;
  try {
    // Counting is quick compared with a first scan, which reads every file.
    const total = previous === undefined ? await countLocalFiles(root) : undefined;
    await refuseTooManyFiles(total ?? 0, remote, options);
    const bar = progressBar("reading", "files");
    const localFiles = await indexDirectory(root, files, {
      isChecksum: options.checksum === true,
      onFile: (done) => bar.update(done, total && Math.max(done, total)),
      overlay,
      onLeaf,
      onOmitted: omissions.add,
      onEmptyDirectory: omissions.addEmpty,
    }).finally(() => bar.stop());
    omissions.report(name, isStrict);
    const treeRoot = await client.rootOf(await head, tree);
    for await (const batch of compareIndex(treeRoot, { client, current, previous })) {
      for (const difference of batch) options.into.push(difference);
      await setImmediate();
    }
    const entryAt = current.finder();
    return {
      localFiles,
      treeRoot,
      localRoot: current.top?.root,
      hasFiles: async () => (path) => (entryAt(path)?.kind ?? "directory") !== "directory",
      lookUp: async () => (path) => {
        const entry = entryAt(path);
        return entry?.kind === "file" ? entry.digest : undefined;
      },
      close: () => files.close(),
    };
  } catch (error) {
    files.close();
    throw error;
  }
}

function countKinds(
  differences: Iterable<OrderedDifference>,
): Record<"added" | "changed" | "removed", number> {
  const counts = { added: 0, changed: 0, removed: 0 };
  for (const { before, after } of differences) {
    if (after === undefined) counts.removed++;
    else if (before === undefined) counts.added++;
    else counts.changed++;
  }
  return counts;
}

async function* withLocalFiles(
  differences: Iterable<OrderedDifference>,
  root: string,
  renamed: ReadonlyMap<Digest, Digest>,
): AsyncGenerator<LocalDifference> {
  for (const batch of batchesOf(differences, sliceDifferences)) {
    for (const { path, before, after, isReplaced } of batch) {
      const local = after && { leaf: after, file: `${root}/${path}` };
      const old = before?.kind === "file" ? before.digest : undefined;
      const base = after?.kind === "file" ? (old ?? renamed.get(after.digest)) : undefined;
      yield { path, before, after, isReplaced, local, base };
    }
    await setImmediate();
  }
}
