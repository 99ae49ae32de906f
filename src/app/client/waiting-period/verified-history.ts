import { BoundedMap } from "../../../core/base/index.ts";
import type { VerifiedHead } from "../../../core/proof/index.ts";
import { AbsentError, type MirrorClient } from "../verify/index.ts";
import { DelayedView, expeditedTree } from "./delayed-view.ts";

const cachedMax = 256;

/** The past as a client verifies it, so that no server can shorten a waiting period. */
export class VerifiedHistory {
  readonly #client: MirrorClient;
  readonly #heads = new BoundedMap<number, VerifiedHead>(cachedMax, "oldest");
  /** Time → height, for times that a later height follows. */
  readonly #heights = new BoundedMap<number, number>(cachedMax, "oldest");

  constructor(client: MirrorClient) {
    this.#client = client;
  }

  /** Returns the view of this moment. */
  view(newest: VerifiedHead, periodMs: number): DelayedView {
    return new DelayedView(
      {
        newest,
        heightAt: (tsMs) => this.#heightAt(tsMs, newest),
        timeOf: async (height) => (await this.head(height)).tsMs,
        expedited: (tree) => this.#expedited(tree, newest),
      },
      periodMs,
    );
  }

  /** Returns the state at a height. */
  async head(height: number): Promise<VerifiedHead> {
    const head = this.#heads.get(height) ?? (await this.#client.head(height));
    this.#heads.set(height, head);
    return head;
  }

  async #heightAt(tsMs: number, newest: VerifiedHead): Promise<number> {
    if (newest.height === 0 || newest.tsMs <= tsMs) return newest.height;
    // The newest state may be later than its height: other ordered messages advance the time too.
    const height =
      this.#heights.get(tsMs) ??
      (await this.#client.heightAt(tsMs, await this.head(newest.height)));
    if (height < newest.height) this.#heights.set(tsMs, height);
    return height;
  }

  async #expedited(tree: string, newest: VerifiedHead): Promise<readonly string[]> {
    const entry = await this.#client.entry(newest, expeditedTree, tree).catch((error: unknown) => {
      if (!(error instanceof AbsentError)) throw error;
    });
    if (entry?.kind !== "directory") return [];
    return (await this.#client.list(entry.root)).map(({ name }) => name);
  }
}

/** Returns the verified state that a waiting period selects for a tree. Throws NOT_FOUND if it lacks the tree. */
export async function delayedHead(
  client: MirrorClient,
  tree: string,
  { newest, periodMs }: { readonly newest: VerifiedHead; readonly periodMs: number },
): Promise<VerifiedHead> {
  const history = new VerifiedHistory(client);
  const height = await history.view(newest, periodMs).heightOf(tree);
  const head = height === 0 ? undefined : await history.head(height);
  if (head === undefined || (tree !== "" && (await client.rootOf(head, tree)) === undefined))
    throw new AbsentError(
      `${tree || "the network"} did not exist when the waiting period began; wait, or ask the operator to run: smalti expedite TREE`,
    );
  return head;
}
