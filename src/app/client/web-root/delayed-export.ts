import type { VerifiedHead } from "../../../core/proof/index.ts";
import { VerifiedHistory } from "../waiting-period/index.ts";
import type { WebRootExportOptions } from "./export-options.ts";
import type { WebRoot } from "./web-root.ts";

/** Selects the state of each tree by a waiting period. */
export class DelayedExport {
  readonly #options: Pick<WebRootExportOptions, "client" | "onWarning">;
  readonly #root: WebRoot;
  readonly #periodMs: number;
  readonly #history: VerifiedHistory;
  /** The trees that were too young at the last update. Bound: the network's trees. */
  #young: readonly string[] = [];

  constructor(options: WebRootExportOptions, root: WebRoot, periodMs: number) {
    this.#options = options;
    this.#root = root;
    this.#periodMs = periodMs;
    this.#history = new VerifiedHistory(options.client);
  }

  /** Returns the trees to export, with their states. */
  async select(newest: VerifiedHead): Promise<ReadonlyMap<string, VerifiedHead>> {
    const { client } = this.#options;
    const view = this.#history.view(newest, this.#periodMs);
    const headOf = async (tree: string): Promise<VerifiedHead> => {
      const height = await view.heightOf(tree);
      return height === 0 ? { ...newest, height, trees: undefined } : this.#history.head(height);
    };
    const selected = await this.#root.selectTrees(newest, await headOf(""));
    const known = new Set(this.#root.trees);
    const heads = new Map<string, VerifiedHead>();
    for (const tree of selected) {
      const head = await headOf(tree);
      if (known.has(tree) || (await client.rootOf(head, tree)) !== undefined) heads.set(tree, head);
    }
    this.#reportYoung(selected.filter((tree) => !heads.has(tree)));
    return heads;
  }

  #reportYoung(young: readonly string[]): void {
    for (const tree of young)
      if (!this.#young.includes(tree))
        this.#options.onWarning?.(
          `note: ${tree} is younger than the waiting period, and is not exported yet`,
        );
    this.#young = young;
  }
}
