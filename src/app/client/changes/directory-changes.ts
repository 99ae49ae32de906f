// Compares a local directory with a directory of a tree: by a walk, or at the paths of a list.

import { join } from "node:path";
import { CodedError } from "../../../core/base/index.ts";
import { countLocalFiles, resolveDirectory, Selection } from "../local/index.ts";
import {
  asDirectory,
  compareIndex,
  findDestination,
  indexDirectory,
  joinTreePath,
  type OrderedDifference,
  type PathSet,
  ScanFiles,
} from "../publish/index.ts";
import {
  type Compared,
  type CompareOptions,
  type Directory,
  pushAll,
  type Remote,
  type Sink,
} from "./compared.ts";
import { refuseTooManyFiles } from "./early-refusal.ts";
import { compareList } from "./listed-changes.ts";
import { readPathList } from "./path-list.ts";

/** Reads the directory `name`, reports what it leaves out, and compares it with `path` of the tree. */
export async function compareDirectory(
  { name, path }: { readonly name: string; readonly path: string },
  remote: Remote,
  options: CompareOptions,
): Promise<Compared> {
  const { omissions } = options;
  const root = await resolveDirectory(name);
  const selection = new Selection(root, {
    name,
    counterpart: options.sourcePath,
    defers: options.importer?.defers,
    rules: options.filter,
    onWarning: remote.onSlip,
    usesIgnores: options.isThirdParty !== true,
    followsLinks: options.copyLinks === true,
    onDefault: omissions.addDefault,
  });
  const into = new Placement(path, selection, options);
  const local = {
    name,
    root,
    selection,
    omissions,
    isStrict: options.strict === true,
    fetchRoot: () => into.fetchRoot(remote),
  };
  const paths = await pathsToCompare(root, remote, options);
  const compared = await (paths === undefined
    ? compareAll(local, remote, { ...options, into })
    : compareList({ ...local, paths }, remote, {
        ...options,
        into,
        isQuiet: options.filesFrom === undefined,
      }));
  omissions.reportExcluded();
  const prefix = path === "" ? "" : `${path}/`;
  return {
    ...compared,
    path: prefix,
    localFile: (inTree) => `${root}/${inTree.slice(prefix.length)}`,
    // The directory speaks for the tree only if it covers all of it.
    queries: path === "" && !omissions.hasProtected ? compared.queries : undefined,
  };
}

/** Moves differences from the directory to its path in the tree, and drops the removals of excluded files. */
class Placement implements Sink {
  readonly #path: string;
  readonly #selection: Selection;
  readonly #options: CompareOptions;
  /** A removal that must precede the first addition. */
  #obstacle: OrderedDifference | undefined;

  constructor(path: string, selection: Selection, options: CompareOptions) {
    this.#path = path;
    this.#selection = selection;
    this.#options = options;
  }

  async fetchRoot({ client, tree, head }: Remote): ReturnType<Directory["fetchRoot"]> {
    if (this.#path === "") return client.rootOf(await head, tree);
    const address = { head: await head, tree, path: this.#path };
    const { root, obstacle } = asDirectory(await findDestination(client, address));
    this.#obstacle = obstacle;
    return root;
  }

  push(difference: OrderedDifference): void {
    if (this.#options.importer?.defers?.(difference.path) !== true) this.#place(difference);
  }

  #place(difference: OrderedDifference): void {
    const { into, deleteExcluded, omissions } = this.#options;
    const { path, after, isReplaced } = difference;
    const isSelected =
      after !== undefined || !this.#selection.excludes(path, false) || deleteExcluded === true;
    if (isSelected && (after !== undefined || this.#options.delete === true))
      this.#selection.refuseSlip(path);
    if (this.#obstacle !== undefined) into.push(this.#obstacle);
    this.#obstacle = undefined;
    if (isSelected)
      into.push(
        this.#path === "" ? difference : { ...difference, path: joinTreePath(this.#path, path) },
      );
    else if (!isReplaced) omissions.addProtected(path);
    else
      throw new CodedError(
        "KIND_CHANGED",
        `the excluded file ${JSON.stringify(path)} of the tree is in the way of a new path; to remove it, add --delete-excluded`,
      );
  }
}

/** Returns `undefined` if the whole directory must be compared. */
async function pathsToCompare(
  directory: string,
  { client, tree, head }: Remote,
  { filesFrom, from0, importer, omissions }: CompareOptions,
): Promise<PathSet | undefined> {
  if (filesFrom !== undefined)
    return readPathList(filesFrom, {
      directory,
      isNulSeparated: from0 === true,
      onOmitted: omissions.add,
    });
  const root = importer?.changedPaths && (await client.rootOf(await head, tree));
  return root && importer?.changedPaths?.(client, root);
}

async function compareAll(
  { name, root, selection, omissions, isStrict, fetchRoot }: Directory,
  remote: Remote,
  options: CompareOptions,
): Promise<Compared> {
  const { client } = remote;
  const { overlay, onLeaf } = options.importer ?? {};
  const files = new ScanFiles(options.cacheDirectory, root);
  const { current, previous } = files;
  try {
    // Counting is quick compared with a first scan, which reads every file.
    const total =
      previous === undefined ? await countLocalFiles(root, selection.excludes) : undefined;
    await refuseTooManyFiles(total ?? 0, remote, options);
    const bar = remote.startReading();
    const localFiles = await indexDirectory(root, files, {
      isChecksum: options.checksum === true,
      onFile: (done) => bar.update(done, total && Math.max(done, total)),
      selection,
      overlay,
      onLeaf: (path, leaf) => {
        onLeaf?.(path, leaf);
        if (leaf.kind === "file") options.lost?.offer(join(root, path), leaf);
      },
      onOmitted: omissions.add,
      onEmptyDirectory: omissions.addEmpty,
    }).finally(() => bar.stop());
    omissions.report(name, isStrict);
    const treeRoot = await fetchRoot();
    await pushAll(compareIndex(treeRoot, { client, current, previous }), options.into);
    // A remote import has applied the filter at its source.
    if (options.isThirdParty !== true) selection.warnOfUnmatched();
    const entryAt = current.finder();
    return {
      localFiles,
      treeRoot,
      localRoot: current.top?.root,
      isWalk: true,
      queries: {
        hasFiles: async () => (path) => entryAt(path)?.kind === "file",
        lookUp: async () => (path) => {
          const entry = entryAt(path);
          return entry?.kind === "file" ? entry.digest : undefined;
        },
      },
      close: () => files.close(),
    };
  } catch (error) {
    files.close();
    throw error;
  }
}
