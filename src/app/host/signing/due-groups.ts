import { sha256 } from "../../../core/crypto/index.ts";

/**
 * Pending work on files, grouped by a hash of the path. If there is too much, the groups with the highest names are
 * dropped, and a later pass handles them.
 */
export class DueGroups<Due> {
  /** Bound: `max` items (100 000 unsigned files) or a single group; lives for one scan of a tree. */
  readonly groups = new Map<string, Due[]>();
  readonly #max: number;
  readonly #weightOf: (item: Due) => number;
  /** The highest group name that is still accepted. */
  #lastGroup = "fff";
  #count = 0;

  /** Keeps items up to a total weight of `max`, or a single group of any size. */
  constructor(max: number, weightOf: (item: Due) => number = () => 1) {
    this.#max = max;
    this.#weightOf = weightOf;
  }

  #weigh(items: readonly Due[]): number {
    return items.reduce((sum, item) => sum + this.#weightOf(item), 0);
  }

  static groupOf(path: string): string {
    return sha256(Buffer.from(path)).slice(0, 3);
  }

  get lastGroup(): string {
    return this.#lastGroup;
  }

  accepts(path: string): boolean {
    return DueGroups.groupOf(path) <= this.#lastGroup;
  }

  add(path: string, due: readonly Due[]): void {
    if (due.length === 0) return;
    const name = DueGroups.groupOf(path);
    const group = this.groups.get(name) ?? [];
    this.groups.set(name, group);
    group.push(...due);
    this.#count += this.#weigh(due);
    if (this.#count > this.#max && this.groups.size > 1) this.#dropUpperHalf();
  }

  /** Drops the upper half of the groups. */
  #dropUpperHalf(): void {
    const names = [...this.groups.keys()].sort();
    const half = names.length >> 1;
    for (const name of names.slice(half)) {
      this.#count -= this.#weigh(this.groups.get(name) ?? []);
      this.groups.delete(name);
    }
    this.#lastGroup = names[half - 1] ?? "";
  }
}
