import type { MirrorClient } from "../../app/client/verify/index.ts";
import { VerifiedHistory } from "../../app/client/waiting-period/index.ts";
import type { UpdateTotals, WebRoot } from "../../app/client/web-root/index.ts";
import type { VerifiedHead } from "../../core/proof/index.ts";
import { printStderr } from "../lib/output.ts";

/** Exports each tree at the height that a waiting period selects. It writes no proofs, which would claim the newest state. */
export class DelayedExport {
  readonly #client: MirrorClient;
  readonly #root: WebRoot;
  readonly #periodMs: number;
  readonly #history: VerifiedHistory;
  /** The trees that were too young at the last update. Bound: the network's trees. */
  #young: readonly string[] = [];

  constructor(client: MirrorClient, root: WebRoot, periodMs: number) {
    this.#client = client;
    this.#root = root;
    this.#periodMs = periodMs;
    this.#history = new VerifiedHistory(client);
  }

  /** Returns the exported trees, and the greatest of their heights. Adds to `totals`. */
  async update(
    newest: VerifiedHead,
    totals: UpdateTotals,
  ): Promise<{ readonly height: number; readonly trees: readonly string[] }> {
    const root = this.#root;
    const known = [...root.ledger.trees];
    await root.applyTakedowns(newest, known, totals);
    const view = this.#history.view(newest, this.#periodMs);
    const headOf = async (tree: string): Promise<VerifiedHead> => {
      const height = await view.heightOf(tree);
      return height === 0 ? { ...newest, height, trees: undefined } : this.#history.head(height);
    };
    const selected = await root.selectTrees(newest, await headOf(""));
    const trees: string[] = [];
    let height = 0;
    for (const tree of selected) {
      const head = await headOf(tree);
      if (!known.includes(tree) && (await this.#client.rootOf(head, tree)) === undefined) continue;
      await root.add(head, [tree], totals);
      await root.replace(head, [tree], totals);
      trees.push(tree);
      height = Math.max(height, head.height);
    }
    totals.deleted += root.expire(trees);
    this.#reportYoung(selected.filter((tree) => !trees.includes(tree)));
    return { height, trees };
  }

  #reportYoung(young: readonly string[]): void {
    for (const tree of young)
      if (!this.#young.includes(tree))
        printStderr(`note: ${tree} is younger than the waiting period, and is not exported yet`);
    this.#young = young;
  }
}
