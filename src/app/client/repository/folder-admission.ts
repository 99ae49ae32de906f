// The packages of a served folder.

import { basename, join, relative } from "node:path";
import { BoundedMap, CodedError, codeOf, hasCode, messageOf } from "../../../core/base/index.ts";
import type { Leaf } from "../../../core/mirror/index.ts";
import { formatOfName, inspectInThread } from "../../shared/packages/index.ts";
import { isAptName } from "../../shared/repository-layout/index.ts";
import type { Warn } from "../changes/index.ts";
import type { OrderedDifference } from "../publish/index.ts";
import { Admission } from "./admission.ts";
import { ListedFileCache, type Supplied, suiteOf, suppliedKey } from "./folder-records.ts";
import { findHolders, resolveSuite } from "./listings.ts";
import { aptPlace, type LocalPackage, readPackage, sourcesFirst } from "./local-packages.ts";
import type { RepositoryEdit } from "./repository-edit.ts";
import type { FileLeaf } from "./repository-files.ts";

/** One comparison of the folder with the tree. */
export interface Pass {
  readonly edit: RepositoryEdit;
  /** The packages that this pass has found in the folder. */
  readonly sources: Map<string, Supplied>;
  /** The files of the folder that could not be added. */
  readonly skipped: Set<string>;
  /** The new files, by their paths in the folder, and what they and the others change in the tree. */
  readonly inputs: OrderedDifference[];
}

/** A change that a watcher learns of. */
export const difference = (
  path: string,
  before: Leaf | undefined,
  after: Leaf | undefined,
): OrderedDifference => ({ path, before, after, isReplaced: false });

const sourcePart = /_.*\.(tar\.\w+(\.asc)?|diff\.gz)$/;
/** Any archive may have such a name. */
const anyArchive = /\.(tgz|tar\.gz|zip)$/;

/** Whether a file is named like a package, or like a part of a Debian source package. */
export const mayBePackage = (path: string): boolean =>
  formatOfName(path) !== undefined || sourcePart.test(basename(path));

/** Only Python packages, and the parts of a source package, are known by their file names. */
function identityOf(path: string, { digest }: FileLeaf, suite: string): string {
  const format = formatOfName(path)?.name ?? "python";
  return format === "python" ? `${digest} ${basename(path)}` : `${digest} ${suite}`;
}

/** Adds the new packages of a folder to its repository. */
export class FolderAdmission {
  /** Why the last pass has left out a package that its owner wants published, if it has. */
  skipReason: string | undefined;
  readonly #listed = new ListedFileCache();
  readonly #folder: string;
  readonly #hasSuiteFolders: boolean;
  readonly #warn: Warn;
  /** Archives that are no packages, and why others are invalid. */
  readonly #verdicts = new BoundedMap<string, Error | undefined>(100_000, "oldest");

  constructor(folder: string, hasSuiteFolders: boolean, warn: Warn) {
    this.#folder = folder;
    this.#hasSuiteFolders = hasSuiteFolders;
    this.#warn = warn;
  }

  /** Returns the files of the folder that are packages, valid or not. */
  async addNew(
    pass: Pass,
    candidates: ReadonlyMap<string, FileLeaf>,
  ): Promise<ReadonlySet<string>> {
    this.skipReason = undefined;
    const suites = await this.#suitesOf(pass.edit, [...candidates.keys()]);
    const inUse = new Set(["stable", ...suites.values()]);
    const listed = await this.#listed.read(pass.edit.files, (suite) => inUse.has(suite));
    const known = new Map(
      listed.map(({ path, leaf, suite }) => [identityOf(path, leaf, suite), path]),
    );
    const packages = new Set<string>();
    const fresh = new Map<string, LocalPackage>();
    for (const source of sourcesFirst([...candidates.keys()].sort())) {
      const [leaf, suite = "stable"] = [candidates.get(source), suites.get(source)];
      if (leaf === undefined || packages.has(source)) continue;
      const path = known.get(identityOf(source, leaf, suite));
      if (path?.startsWith("pool/") === true && !suites.has(source)) packages.add(source);
      else if (path !== undefined) supply(pass, { path, source, suite }, packages);
      else await this.#readNew(pass, { source, leaf, suite }, { packages, fresh });
    }
    await this.#admit(pass, fresh);
    for (const source of [...fresh.keys(), ...pass.skipped])
      pass.inputs.push(
        difference(source, await pass.edit.files.file(source), candidates.get(source)),
      );
    return packages;
  }

  /** Returns the suite of each Debian package. */
  async #suitesOf(
    edit: RepositoryEdit,
    paths: readonly string[],
  ): Promise<ReadonlyMap<string, string>> {
    const debian = paths.filter((path) => formatOfName(path)?.name === "apt");
    const folderOf = (path: string): string => /^[^/]+(?=\/)/.exec(path)?.[0] ?? "stable";
    const folders = [...new Set(debian.filter((path) => path.includes("/")).map(folderOf))].sort();
    if (!this.#hasSuiteFolders && folders.length > 1)
      this.#warn(
        `the Debian packages in ${folders
          .slice(0, 5)
          .map((one) => JSON.stringify(`${one}/`))
          .join(", ")} all join the suite stable; to make each folder a suite, add --suite-folders`,
      );
    const suites = new Map<string, string>();
    const directories = new Map<string, string>();
    for (const path of debian) {
      const name = this.#hasSuiteFolders ? folderOf(path) : "stable";
      if (!directories.has(name) && isAptName(name))
        directories.set(name, await resolveSuite(edit, name));
      suites.set(path, directories.get(name) ?? name);
    }
    return suites;
  }

  async #readNew(
    pass: Pass,
    file: { readonly source: string; readonly leaf: FileLeaf; readonly suite: string },
    {
      packages,
      fresh,
    }: { readonly packages: Set<string>; readonly fresh: Map<string, LocalPackage> },
  ): Promise<void> {
    const { source } = file;
    try {
      const found = formatOfName(source) && (await this.#read(file));
      if (found === undefined) return;
      fresh.set(source, found);
      for (const one of found.companions) packages.add(relative(this.#folder, one));
    } catch (error) {
      if (anyArchive.test(source) && hasCode(error, "BAD_PACKAGE")) {
        pass.skipped.add(source);
        return this.#warn(`published as a plain file, and in no index: ${messageOf(error)}`);
      }
      this.#skip(pass, source, error);
    }
    packages.add(source);
  }

  async #read({
    source,
    leaf,
    suite,
  }: {
    readonly source: string;
    readonly leaf: FileLeaf;
    readonly suite: string;
  }): Promise<LocalPackage | undefined> {
    const key = `${leaf.digest} ${source}`;
    const found = this.#verdicts.has(key)
      ? this.#verdicts.get(key)
      : await readPackage(join(this.#folder, source), aptPlace({ suite }), inspectInThread).catch(
          (error: Error) =>
            // The other files of a source package may still arrive.
            hasCode(error, "BAD_PACKAGE") && !source.endsWith(".dsc")
              ? error
              : Promise.reject(error),
        );
    if (found === undefined || found instanceof Error) this.#verdicts.set(key, found);
    if (found instanceof Error) throw found;
    return found;
  }

  #skip({ skipped }: Pass, source: string, error: unknown): void {
    if (!/^(BAD_PACKAGE|VERSION_EXISTS|TAKEN_DOWN|KIND_CHANGED|USAGE)$/.test(codeOf(error)))
      throw error;
    skipped.add(source);
    const reason = `skipped ${JSON.stringify(source)}: ${messageOf(error)} [${codeOf(error)}]`;
    if (codeOf(error) !== "TAKEN_DOWN") this.skipReason ??= reason;
    this.#warn(reason);
  }

  async #admit(pass: Pass, fresh: ReadonlyMap<string, LocalPackage>): Promise<void> {
    const { edit, inputs } = pass;
    const admission = await Admission.open(edit, [...fresh.values()]);
    for (const [source, found] of fresh)
      try {
        await refuseTakenDown(edit, found);
        const { index, path } = await admission.admit(found);
        const [before, leaf] = [await edit.files.file(path), found.contents[0]?.leaf];
        supply(pass, { path, source, suite: suiteOf(index) });
        // Another command has taken it out of the index, and a watcher must not undo that.
        if (before !== undefined)
          inputs.push(difference(index, await edit.files.file(index), leaf));
        if (before?.digest !== leaf?.digest) inputs.push(difference(path, before, leaf));
      } catch (error) {
        this.#skip(pass, source, error);
      }
    await admission.finish(edit.publishedMs({}));
  }
}

async function refuseTakenDown(
  edit: RepositoryEdit,
  { path, contents }: LocalPackage,
): Promise<void> {
  for (const content of contents)
    if (content !== undefined && (await edit.isTakenDown(path, content.leaf)))
      throw new CodedError("TAKEN_DOWN", "it was taken down");
}

function supply({ sources }: Pass, supplied: Supplied, packages?: Set<string>): void {
  sources.set(suppliedKey(supplied), supplied);
  packages?.add(supplied.source);
}

/** Removes the packages whose files have left the folder, and no others. A copy in another suite stays. */
export async function removeGone(
  pass: Pass,
  earlier: ReadonlyMap<string, Supplied>,
  isGone: (source: string) => Promise<boolean>,
): Promise<void> {
  const { edit, sources, inputs } = pass;
  const gone = await findGone(pass, earlier, isGone);
  const holders = await findHolders(edit, new Set(gone.map(({ path }) => path)));
  const staying = new Set([...sources.values()].map(({ path }) => path));
  for (const { path, suite } of gone) {
    const listings = holders.get(path) ?? [];
    if (listings.length === 0 && !staying.has(path)) edit.removals.removeFile(path);
    for (const one of listings.filter(({ index }) => suiteOf(index) === suite))
      edit.removals.withdraw(one);
    inputs.push(difference(path, await edit.files.file(path), undefined));
  }
}

/** Keeps the others among the sources of the pass. */
async function findGone(
  pass: Pass,
  earlier: ReadonlyMap<string, Supplied>,
  isGone: (source: string) => Promise<boolean>,
): Promise<readonly Supplied[]> {
  const gone: Supplied[] = [];
  for (const [key, one] of earlier) {
    if (pass.sources.has(key) || !(await pass.edit.files.file(one.path))) continue;
    if (await isGone(one.source)) gone.push(one);
    else supply(pass, one);
  }
  return gone;
}
