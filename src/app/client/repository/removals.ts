import { isDigest } from "../../../core/base/index.ts";
import {
  aptPlaceOf,
  formatOfAdoptedPath,
  formatOfPath,
  type IndexEdit,
  type PackageFormat,
  type RepositoryDraft,
} from "../../shared/packages/index.ts";
import { removalRecord, removedPath } from "../../shared/repository-layout/index.ts";
import { findHolders, type Listing } from "./listings.ts";
import type { RepositoryFiles } from "./repository-files.ts";

/** The part of an edit that removals use. */
interface Edit extends RepositoryDraft {
  readonly files: RepositoryFiles;
  prepare(paths: readonly string[], more: readonly string[]): Promise<void>;
  editsOf(format: PackageFormat): ReadonlyMap<string, IndexEdit>;
  rewriteIndices(format: PackageFormat): void;
  touch(index: string): Map<string, string | undefined>;
}

/** Where a suite records the bytes of a package that it once had. */
export const suiteScope = (suite: string): string => `dists/${suite}/`;

/** The path of the record that an entry leaves, apart from that of its file. */
function recordPath({ format, index, path, facts }: Listing): string | undefined {
  if (format.name === "apt")
    return removedPath(suiteScope(aptPlaceOf(index).suite) + facts.defaultPath);
  if (facts.isAdded) return removedPath(index);
  return path === facts.defaultPath ? undefined : removedPath(facts.defaultPath);
}

/** The files that the new entries of an edit name. */
function* enteredFiles(edit: Edit, format: PackageFormat): Generator<string> {
  for (const entries of edit.editsOf(format).values())
    for (const [path, text] of entries)
      if (text !== undefined) yield* format.describe(path, text).files.map((file) => file.path);
}

/** The removals of one edit. They leave records, so that no other bytes take the place of a version. */
export class Removals {
  readonly #edit: Edit;
  /** Bound: the packages of one command. */
  readonly #files = new Set<string>();
  /** Bound: the same. */
  readonly #withdrawn: Listing[] = [];
  /** The files that go unless another entry names them. Bound: the same. */
  readonly #doubtful = new Set<string>();

  constructor(edit: Edit) {
    this.#edit = edit;
  }

  /** Deletes a file, and takes every entry that names it out of its index. */
  removeFile(path: string): void {
    this.#files.add(path);
  }

  /** Takes a package out of one index. Its files go with their last entry, unless `keepsFiles`. */
  withdraw(listing: Listing, { keepsFiles = false }: { readonly keepsFiles?: boolean } = {}): void {
    this.#edit.touch(listing.index).set(listing.path, undefined);
    this.#withdrawn.push(listing);
    for (const { path } of keepsFiles ? [] : listing.facts.files) this.#doubtful.add(path);
  }

  /** Records an entry whose whole index goes. Its files stay. */
  record(listing: Listing): void {
    this.#withdrawn.push(listing);
  }

  /** Returns whether it has deleted a file. */
  async apply(): Promise<boolean> {
    const edit = this.#edit;
    const holders = await findHolders(edit, this.#files);
    for (const listing of new Set([...holders.values()].flat())) this.withdraw(listing);
    const deleted = [...this.#files, ...(await this.#orphans())];
    const records = this.#withdrawn.flatMap((one) => recordPath(one) ?? []);
    if (deleted.length + records.length > 0)
      await edit.prepare(deleted, [...records, ...deleted.map((path) => `${path}.metadata`)]);
    for (const listing of this.#withdrawn) await this.#record(listing);
    for (const path of deleted) await this.#delete(path);
    return deleted.length > 0;
  }

  async #orphans(): Promise<readonly string[]> {
    const edit = this.#edit;
    const orphans = new Set([...this.#doubtful].filter((path) => !this.#files.has(path)));
    for (const [path, listings] of await findHolders(edit, orphans))
      if (listings.some((one) => !edit.editsOf(one.format).get(one.index)?.has(one.path)))
        orphans.delete(path);
    for (const format of new Set(this.#withdrawn.map((one) => one.format)))
      for (const path of enteredFiles(edit, format)) orphans.delete(path);
    return [...orphans];
  }

  async #record(listing: Listing): Promise<void> {
    const [path, digest] = [recordPath(listing), listing.facts.files[0]?.digest];
    const hasDigest = !listing.facts.isAdded && isDigest(digest);
    if (path !== undefined)
      await this.#edit.write(path, hasDigest ? removalRecord(digest) : new Uint8Array(0));
  }

  async #delete(path: string): Promise<void> {
    const edit = this.#edit;
    const leaf = await edit.files.file(path);
    // The update must conflict with one that lists the file meanwhile. An npm index goes with its last file.
    const format = formatOfPath(path) ?? formatOfAdoptedPath(path);
    if (format !== undefined) edit.rewriteIndices(format);
    for (const index of format?.merge ? await format.indicesOf(path, edit) : []) edit.touch(index);
    await edit.write(path, undefined);
    if ((await edit.files.file(`${path}.metadata`)) !== undefined)
      await edit.write(`${path}.metadata`, undefined);
    if (leaf !== undefined) await edit.write(removedPath(path), removalRecord(leaf.digest));
  }
}
