import { sha256Text } from "../../../core/crypto/index.ts";
import type { IndexEntry, PackageFacts, PackageFormat } from "../../shared/packages/index.ts";
import { removalRecord, removedPath } from "../../shared/repository-layout/index.ts";
import type { Remote, Warn } from "../changes/index.ts";
import { warnOnce } from "../local/index.ts";
import { detached, readListings } from "./listings.ts";
import type { ManagedPath } from "./managed-paths.ts";
import type { RepositoryEdit } from "./repository-edit.ts";
import type { RepositoryFiles } from "./repository-files.ts";
import { restoreHeaders } from "./rollback-headers.ts";

/** Brings packages and index entries of an old state back. */
export class Rollback {
  readonly #edit: RepositoryEdit;
  readonly #old: RepositoryFiles;
  readonly #remote: Remote;
  readonly #warn: Warn;

  constructor(edit: RepositoryEdit, old: RepositoryFiles, remote: Remote) {
    this.#remote = remote;
    this.#edit = edit;
    this.#old = old;
    this.#warn = warnOnce(remote.warn);
  }

  /** `managed` are the paths that differ. An index among them is restored whole, and any other only for these packages. */
  async run(
    managed: ReadonlyMap<string, ManagedPath>,
    isExcluded: (path: string) => boolean,
  ): Promise<void> {
    const indices = new Map(
      [...managed.values()].flatMap(({ format, indices: own }) =>
        own.map((index) => [index, format] as const),
      ),
    );
    await restoreHeaders(this.#edit, this.#old, {
      indices: [...indices.keys()],
      remote: this.#remote,
    });
    for (const [index, format] of indices)
      await this.#restoreIndex(
        index,
        format,
        (path) => managed.has(path) || (managed.has(index) && !isExcluded(path)),
      );
    for (const [path, { entryPoint }] of managed)
      if (entryPoint === undefined && !(await this.#restoreFile(path)))
        this.#edit.removals.removeFile(path);
  }

  async #restoreIndex(
    index: string,
    format: PackageFormat,
    selects: (path: string) => boolean,
  ): Promise<void> {
    // Hashes take less memory than the texts, and so do copies of the paths, which would keep those alive.
    const current = new Map<string, string>();
    for (const [path, text] of await format.read(index, this.#edit.files))
      if (selects(path)) current.set(detached(path), sha256Text(text));
    for (const [path, text] of await format.read(index, this.#old)) {
      if (!selects(path)) continue;
      if (current.get(path) !== sha256Text(text))
        await this.#restoreEntry({ index, path, text }, format);
      current.delete(path);
    }
    const isNew = ({ files }: PackageFacts): boolean => current.has(files[0]?.path ?? "");
    for (const one of current.size > 0
      ? await readListings(this.#edit.files, { format, index }, isNew)
      : [])
      this.#edit.removals.withdraw(one, { keepsFiles: true });
  }

  async #restoreEntry(entry: IndexEntry, format: PackageFormat): Promise<void> {
    const facts = format.describe(entry.path, entry.text);
    for (const { path } of facts.files)
      if (!(await this.#restoreFile(path)))
        return this.#edit.removals.withdraw({ ...entry, format, facts }, { keepsFiles: true });
    this.#edit.enter(entry);
  }

  /** Returns false if the old state lacks the file, or it was taken down. */
  async #restoreFile(path: string): Promise<boolean> {
    const [leaf, metadata] = [await this.#old.file(path), await this.#old.file(`${path}.metadata`)];
    if (leaf === undefined) return false;
    if (
      (await this.#edit.isTakenDown(path, leaf)) ||
      (metadata && (await this.#edit.isTakenDown(`${path}.metadata`, metadata)))
    ) {
      if (!(await this.#edit.entry(path)))
        await this.#edit.write(removedPath(path), removalRecord(leaf.digest));
      this.#warn(`skipped, since it was taken down: ${JSON.stringify(path)}`);
      return false;
    }
    await this.#edit.putPackage({ path, leaf, metadata: metadata && { leaf: metadata } });
    return true;
  }
}
