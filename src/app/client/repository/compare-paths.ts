// Lets `rm` and `rollback` keep the indices of the repositories that they touch right.

import { CodedError, defined } from "../../../core/base/index.ts";
import type { VerifiedHead } from "../../../core/proof/index.ts";
import { formatOfPath, isAddedName, type PackageFormat } from "../../shared/packages/index.ts";
import {
  isBookkeeping,
  markerDirectory,
  removedPath,
} from "../../shared/repository-layout/index.ts";
import type { Compare, Remote, Sink, TreeAddress } from "../changes/index.ts";
import { compareCopy, compareRemoval, fetchHeadAt } from "../changes/index.ts";
import type { FilterRule } from "../local/index.ts";
import { excludedBy, Spool } from "../local/index.ts";
import type { OrderedDifference } from "../publish/index.ts";
import { ChangeSet } from "./change-set.ts";
import { noteIfUnsigned } from "./compare-edit.ts";
import { readListings } from "./listings.ts";
import { type ManagedPath, ManagedPaths } from "./managed-paths.ts";
import { RepositoryEdit } from "./repository-edit.ts";
import { findRepository, RepositoryFiles } from "./repository-files.ts";
import { Rollback } from "./rollback.ts";
import { restoreBookkeeping } from "./rollback-headers.ts";

/** The differences that a command would make in a repository, by their paths in it. */
type Differences = ReadonlyMap<string, OrderedDifference>;

/** Passes the differences inside each repository to `handle`, and all others on. */
function byRepository(
  compare: Compare,
  handle: (
    edit: RepositoryEdit,
    differences: Differences,
    context: { readonly remote: Remote; readonly into: Sink },
  ) => Promise<void>,
  /** An earlier state, whose repositories count too. */
  earlierHead?: (remote: Remote) => Promise<VerifiedHead>,
): Compare {
  return ChangeSet.comparing(async (changes, remote, options) => {
    const all = new Spool<OrderedDifference>();
    try {
      const compared = await compare(remote, { ...options, into: all });
      const heads = [await remote.head, ...(earlierHead ? [await earlierHead(remote)] : [])];
      const states = heads.map((head) => new RepositoryFiles({ ...remote, head, directory: "" }));
      const groups = await groupByRepository(all, states, options.into);
      for (const [directory, differences] of groups) {
        const edit = await RepositoryEdit.open(remote, directory, changes);
        await edit.prepare([...differences.keys()].filter(formatOfPath));
        await handle(edit, differences, { remote, into: options.into });
        await edit.finish();
        if (earlierHead !== undefined) await noteIfUnsigned(edit, remote);
      }
      return compared;
    } finally {
      all.close();
    }
  });
}

async function groupByRepository(
  differences: Iterable<OrderedDifference>,
  states: readonly RepositoryFiles[],
  others: Sink,
): Promise<ReadonlyMap<string, Differences>> {
  const groups = new Map<string, Map<string, OrderedDifference>>();
  for (const difference of differences) {
    const found = await innermost(states, difference.path);
    if (found === undefined) others.push(difference);
    else
      groups.set(
        found.directory,
        (groups.get(found.directory) ?? new Map()).set(found.path, difference),
      );
  }
  return groups;
}

async function innermost(
  states: readonly RepositoryFiles[],
  path: string,
): ReturnType<typeof findRepository> {
  let best: Awaited<ReturnType<typeof findRepository>>;
  for (const state of states) {
    const found = await findRepository(state, path);
    if (found && found.directory.length >= (best?.directory.length ?? 0)) best = found;
  }
  return best;
}

/** Returns the managed paths, and passes the other differences on. */
async function selectManaged(
  differences: Differences,
  paths: ManagedPaths,
  into: Sink,
): Promise<ReadonlyMap<string, ManagedPath>> {
  const managed = new Map<string, ManagedPath>();
  await paths.prepare(differences.keys());
  for (const [path, difference] of differences) {
    const found = await paths.describe(path);
    if (found === undefined) into.push(difference);
    else managed.set(path, found);
  }
  return managed;
}

/** Removes paths. A package also leaves its indices, unless its whole repository goes. Throws USAGE for a part of an index. */
export function compareRemovalWithIndices(addresses: readonly TreeAddress[]): Compare {
  const named = new Set(addresses.map(({ path }) => path));
  return byRepository(compareRemoval(addresses), async (edit, differences, { into }) => {
    const endsRepository = await removesAllMarkers(edit, differences);
    const managed = await selectManaged(
      differences,
      endsRepository ? new ManagedPaths() : new ManagedPaths(edit.files),
      into,
    );
    const indices = [...managed].filter(([, { entryPoint }]) => entryPoint !== undefined);
    for (const [path, { entryPoint = "" }] of indices) {
      if (!differences.has(entryPoint) || named.has(edit.files.inTree(path)))
        throw partOfIndex(path);
      await edit.drop(path);
    }
    for (const [index, { format }] of indices) await recordIndex(edit, index, format);
    await dropSuiteLinks(edit, differences);
    const packages = [...managed].filter(([, { entryPoint }]) => entryPoint === undefined);
    for (const [path] of packages) edit.removals.removeFile(path);
  });
}

/** Throws USAGE if only some go, since later edits would then ignore their indices. */
async function removesAllMarkers(edit: RepositoryEdit, differences: Differences): Promise<boolean> {
  const markers = (await edit.list(markerDirectory)).map((name) => `${markerDirectory}/${name}`);
  const removed = markers.filter((path) => differences.has(path));
  if (removed[0] !== undefined && removed.length < markers.length) throw partOfIndex(removed[0]);
  return removed.length === markers.length;
}

/** An index that goes with its directory no longer tells the bytes of its versions, or that its name was added here. */
async function recordIndex(
  edit: RepositoryEdit,
  index: string,
  format: PackageFormat,
): Promise<void> {
  if (!format.indexPath.test(index)) return;
  if (format.merge === undefined)
    for (const one of await readListings(edit.files, { format, index })) edit.removals.record(one);
  else if (await isAddedName(index, edit.files))
    await edit.write(removedPath(index), new Uint8Array(0));
}

/** A link is another name of a suite, and goes with it. */
async function dropSuiteLinks(edit: RepositoryEdit, differences: Differences): Promise<void> {
  if (!differences.keys().some((path) => /^dists\/[^/]+\/Release$/.test(path))) return;
  for (const path of (await edit.list("dists")).map((name) => `dists/${name}`)) {
    const entry = await edit.entry(path);
    if (
      entry?.kind === "link" &&
      !differences.has(path) &&
      edit.isDeleted(`dists/${entry.target}/Release`)
    )
      await edit.drop(path);
  }
}

/** Restores a path from a height or a snapshot. Indices get their old entries, with a current date. */
export function compareRollback(
  to: TreeAddress,
  at: string,
  rules: readonly FilterRule[] | undefined,
): Compare {
  const excludes = excludedBy(rules);
  const prefix = to.path === "" ? "" : `${to.path}/`;
  const isExcluded = (path: string): boolean =>
    path.startsWith(prefix) && excludes(path.slice(prefix.length), false);
  const earlierHead = async ({ client, head }: Remote): Promise<VerifiedHead> =>
    fetchHeadAt(client, defined(await head, "the comparison has found a state"), at);
  return byRepository(
    compareCopy({ ...to, at }, { ...to, isExact: true }),
    async (edit, differences, { remote, into }) => {
      const old = new RepositoryFiles({ ...edit.files.place, head: await earlierHead(remote) });
      const managed = await selectManaged(
        new Map([...differences].filter(([path]) => !isBookkeeping(path))),
        new ManagedPaths(edit.files, old),
        into,
      );
      await restoreBookkeeping(edit, old, remote);
      await new Rollback(edit, old, remote).run(managed, (path) =>
        isExcluded(edit.files.inTree(path)),
      );
    },
    earlierHead,
  );
}

function partOfIndex(path: string): CodedError {
  return new CodedError(
    "USAGE",
    `${JSON.stringify(path)} is part of an index; remove packages, or the directory of a whole suite`,
  );
}
