import { readFile } from "node:fs/promises";
import type { Entry } from "../../../core/mirror/index.ts";
import { foreignIndexError, type RepositoryView } from "../../shared/packages/index.ts";
import { directoriesAbove } from "../local/index.ts";
import type { PlannedChange } from "../publish/index.ts";
import { indexBytesMax, type RepositoryFiles } from "./repository-files.ts";

/** A repository as an update would leave it. A directory that the update empties still has its name. */
export class PlannedRepository implements RepositoryView {
  readonly before: RepositoryFiles;
  /** By their paths in the repository. */
  readonly changes: ReadonlyMap<string, PlannedChange>;
  /** The names that the update writes in each directory. Bound: its paths. */
  readonly #written = new Map<string, Set<string>>();

  constructor(before: RepositoryFiles, changes: ReadonlyMap<string, PlannedChange>) {
    this.before = before;
    this.changes = changes;
    for (const [path, { leaf }] of changes)
      for (const one of leaf === undefined ? [] : [...directoriesAbove(path), path]) {
        const slash = one.lastIndexOf("/");
        const directory = one.slice(0, Math.max(0, slash));
        this.#written.set(
          directory,
          (this.#written.get(directory) ?? new Set<string>()).add(one.slice(slash + 1)),
        );
      }
  }

  /** Looks up many paths in few requests. */
  prefetch(paths: readonly string[]): Promise<void> {
    return this.before.prefetch(paths.filter((path) => !this.changes.has(path)));
  }

  async entry(path: string): Promise<Entry | undefined> {
    if (this.#written.has(path)) return newDirectory;
    return this.changes.has(path) ? this.changes.get(path)?.leaf : this.before.entry(path);
  }

  async list(path: string): Promise<readonly string[]> {
    return [...new Set([...(await this.before.list(path)), ...(this.#written.get(path) ?? [])])];
  }

  async read(path: string): Promise<Buffer | undefined> {
    const change = this.changes.get(path);
    if (change === undefined) return this.before.read(path);
    const { leaf, local } = change;
    if (leaf === undefined) return undefined;
    if (leaf.kind !== "file" || leaf.size > indexBytesMax) throw foreignIndexError(path);
    return local ? readFile(local.file) : this.before.readContent(leaf);
  }
}

/** Formats look only at the kind of a directory. */
const newDirectory = { kind: "directory", root: "", count: 1 } as Entry;
