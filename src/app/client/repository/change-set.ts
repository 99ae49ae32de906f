import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { CodedError } from "../../../core/base/index.ts";
import type { Change, Difference } from "../../../core/mirror/index.ts";
import type { Compare, Compared } from "../changes/index.ts";
import type { LocalLeaf } from "../local/index.ts";
import { directoriesAbove, scanFile } from "../local/index.ts";
import { changeOf } from "../publish/index.ts";
import { differs } from "../verify/index.ts";

/** The error for a path that a repository needs for something of another kind. */
export function inTheWay(path: string): CodedError {
  return new CodedError(
    "KIND_CHANGED",
    `${JSON.stringify(path)} is in the way of the repository; remove it, or use another directory`,
  );
}

/** The changes to the repositories of one tree, with temporary files for what is generated. */
export class ChangeSet {
  /** Whether the update must also conflict with changes to the indices that it leaves as they are. */
  guardsUnchanged = false;
  /** Bound: the paths of one command. */
  readonly #differences = new Map<string, Difference & { readonly file: string | undefined }>();
  /** Bound: the same. */
  readonly #relied = new Set<string>();
  #directory: string | undefined;
  #fileCount = 0;

  set(difference: Difference, file: string | undefined): void {
    this.#differences.set(difference.path, { ...difference, file });
  }

  /** Makes the update conflict if another one changes a path first, although it sets what is there. */
  relyOn(path: string): void {
    this.#relied.add(path);
  }

  get isEffective(): boolean {
    return [...this.#differences.values()].some(differs);
  }

  get written(): readonly string[] {
    return [...this.#differences.values()].flatMap(({ path, after }) => (after ? path : []));
  }

  has(path: string): boolean {
    return this.#differences.has(path);
  }

  isDeleted(path: string): boolean {
    return this.has(path) && this.#differences.get(path)?.after === undefined;
  }

  store(bytes: Uint8Array): Promise<LocalLeaf> {
    this.#directory ??= mkdtempSync(join(tmpdir(), "smalti-"));
    const file = join(this.#directory, String(this.#fileCount++));
    writeFileSync(file, bytes);
    return scanFile(file);
  }

  /** Returns a comparison that adds what `edit` puts into a new set. */
  static comparing(
    edit: (changes: ChangeSet, ...args: Parameters<Compare>) => Promise<Compared>,
  ): Compare {
    return async (remote, options) => {
      const changes = new ChangeSet();
      try {
        const compared = await edit(changes, remote, options);
        for (const { path, before, after } of [...changes.#differences.values()].filter(differs))
          options.into.push({ path, before, after, isReplaced: false });
        return changes.#differences.size === 0 ? compared : changes.#extend(compared);
      } catch (error) {
        changes.#release();
        throw error;
      }
    };
  }

  #extend(compared: Compared): Compared {
    for (const { path, after } of this.#differences.values())
      for (const above of after === undefined ? [] : directoriesAbove(path))
        if (this.#differences.get(above)?.after !== undefined) throw inTheWay(above);
    const guards = [...this.#differences.values()].flatMap(
      ({ path, before, after }): readonly Change[] =>
        differs({ path, before, after }) ||
        (before !== undefined && !this.guardsUnchanged && !this.#relied.has(path))
          ? []
          : [changeOf({ path, before, after: before })],
    );
    return {
      ...compared,
      localFile: (path) =>
        this.has(path) ? this.#differences.get(path)?.file : compared.localFile?.(path),
      repository: { guards, release: () => this.#release() },
    };
  }

  #release(): void {
    if (this.#directory !== undefined) rmSync(this.#directory, { recursive: true, force: true });
  }
}
