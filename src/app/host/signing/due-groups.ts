import { sha256 } from "../../../core/crypto/index.ts";

/**
 * What is to be done for files, in groups that follow from the names of the files. If there is too much of it, the last
 * groups are forgotten: they are done later.
 */
export class DueGroups<Due> {
  /** Bound: one look at a tree: `dueMax` (100 000) files without a signature, or one group. */
  readonly groups = new Map<string, Due[]>();
  readonly #most: number;
  /** The last group for which there is room. */
  #to = "fff";
  #count = 0;

  /** Keeps up to `most`, or one group. */
  constructor(most: number) {
    this.#most = most;
  }

  static nameOf(path: string): string {
    return sha256(Buffer.from(path)).slice(0, 3);
  }

  get to(): string {
    return this.#to;
  }

  takes(path: string): boolean {
    return DueGroups.nameOf(path) <= this.#to;
  }

  add(path: string, due: readonly Due[]): void {
    if (due.length === 0) return;
    const name = DueGroups.nameOf(path);
    const group = this.groups.get(name) ?? [];
    this.groups.set(name, group);
    group.push(...due);
    this.#count += due.length;
    if (this.#count > this.#most && this.groups.size > 1) this.#makeRoom();
  }

  /** Forgets the last half of the groups. */
  #makeRoom(): void {
    const names = [...this.groups.keys()].sort();
    const half = names.length >> 1;
    for (const name of names.slice(half)) {
      this.#count -= this.groups.get(name)?.length ?? 0;
      this.groups.delete(name);
    }
    this.#to = names[half - 1] ?? "";
  }
}
