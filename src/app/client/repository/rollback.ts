import { sha256Text } from "../../../core/crypto/index.ts";
import type { PackageFormat } from "../../shared/packages/index.ts";
import type { Warn } from "../changes/index.ts";
import { warnOnce } from "../local/index.ts";
import type { ManagedPath } from "./managed-paths.ts";
import type { RepositoryEdit } from "./repository-edit.ts";
import type { RepositoryFiles } from "./repository-files.ts";

/** Brings packages and index entries of an old state back. */
export class Rollback {
  readonly #edit: RepositoryEdit;
  readonly #old: RepositoryFiles;
  readonly #warn: Warn;

  constructor(edit: RepositoryEdit, old: RepositoryFiles, warn: Warn) {
    this.#edit = edit;
    this.#old = old;
    this.#warn = warnOnce(warn);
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
    for (const [index, format] of indices)
      await this.#restoreIndex(
        index,
        format,
        (path) => managed.has(path) || (managed.has(index) && !isExcluded(path)),
      );
    for (const [path, { entryPoint }] of managed)
      if (entryPoint === undefined && !(await this.#restoreFile(path)))
        await this.#edit.remove(path);
  }

  async #restoreIndex(
    index: string,
    format: PackageFormat,
    selects: (path: string) => boolean,
  ): Promise<void> {
    // Hashes take less memory than the texts, and so do copies of the paths, which would keep those alive.
    const current = new Map<string, string>();
    for (const [path, text] of await format.read(index, this.#edit.files))
      if (selects(path)) current.set(Buffer.from(path).toString(), sha256Text(text));
    for (const [path, text] of await format.read(index, this.#old)) {
      if (!selects(path)) continue;
      if (current.get(path) !== sha256Text(text))
        this.#edit.enter({ index, path, text: (await this.#restoreFile(path)) ? text : undefined });
      current.delete(path);
    }
    for (const path of current.keys()) this.#edit.enter({ index, path, text: undefined });
  }

  /** Returns false if the old state lacks the file, or it was taken down. */
  async #restoreFile(path: string): Promise<boolean> {
    const [leaf, metadata] = [await this.#old.file(path), await this.#old.file(`${path}.metadata`)];
    if (leaf === undefined) return false;
    if (await this.#edit.isTakenDown(path, leaf)) {
      this.#warn(`skipped, since it was taken down: ${JSON.stringify(path)}`);
      return false;
    }
    await this.#edit.restore({ path, leaf, metadata: metadata && { leaf: metadata } });
    return true;
  }
}
