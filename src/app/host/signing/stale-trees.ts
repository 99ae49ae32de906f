import type { Digest } from "../../../core/base/index.ts";
import { lookup, noticesTree, updateOf } from "../../../core/mirror/index.ts";
import type { SignerDeps } from "./signer-deps.ts";

/**
 * Finds the trees that may have unsigned files although their rules are unchanged. It reads only replicated state, so
 * that a quorum scans a tree at the same time.
 */
export class StaleTrees {
  readonly #deps: Pick<SignerDeps, "archive" | "role">;
  /** The updates that wait for signatures until a deadline. Bound: `pendingUpdatesMax`; removed when they finish. */
  readonly #waiting = new Map<Digest, { readonly tree: string; readonly untilMs: number }>();
  /** Tree → its root and that of the notices when the day began. Bound: one per signing rule. */
  #roots: ReadonlyMap<string, string> = new Map();
  #day: number | undefined;

  constructor(deps: Pick<SignerDeps, "archive" | "role">) {
    this.#deps = deps;
  }

  /** Returns the trees in which an update has timed out since the last call, and once a day those that changed. */
  take(trees: readonly string[], day: number): ReadonlyMap<string, "changed" | "timed-out"> {
    const stale = new Map<string, "changed" | "timed-out">();
    for (const tree of this.#changed(trees, day)) stale.set(tree, "changed");
    for (const tree of this.#timedOut()) stale.set(tree, "timed-out");
    return stale;
  }

  *#timedOut(): Generator<string> {
    const { pending, tsMs } = this.#deps.role.state;
    for (const [id, { tree, untilMs }] of this.#waiting)
      if (!pending.has(id) && this.#waiting.delete(id) && tsMs >= untilMs) yield tree;
    for (const { id, wire, signatureWait: wait } of pending.values()) {
      if (wait?.kind !== "deadline" || this.#waiting.get(id)?.untilMs === wait.untilMs) continue;
      this.#waiting.set(id, { tree: updateOf(wire)?.tree ?? "", untilMs: wait.untilMs });
    }
  }

  #changed(trees: readonly string[], day: number): readonly string[] {
    if (day === this.#day) return [];
    const { archive, role } = this.#deps;
    const rootOf = (tree: string): string => {
      const entry = lookup(archive.directories, role.state.trees, [tree]);
      return entry?.kind === "directory" ? entry.root : "";
    };
    const before = this.#roots;
    const isFirst = this.#day === undefined;
    this.#roots = new Map(trees.map((tree) => [tree, `${rootOf(tree)} ${rootOf(noticesTree)}`]));
    this.#day = day;
    return isFirst ? [] : trees.filter((tree) => this.#roots.get(tree) !== before.get(tree));
  }
}
