import { type Digest, detachView, type Steps } from "../../base/index.ts";
import { stateKeys } from "../keys.ts";
import type { Ledger } from "../ledger.ts";

/** Work of adding a node to the writes of a batch, in the unit of {@link Steps}. */
const writeWork = 0.1;

/**
 * The directory nodes of a batch, and the cost of writing them. A change rewrites all entries that share a node with it,
 * so the size of a change list says little about what it writes.
 */
export class MeteredNodes {
  readonly #ledger: Ledger;
  /** The nodes of a running {@link within}. Bound: its `bytesMax`, and one more node. */
  #tentative: { bytes: number; readonly nodes: Map<Digest, Uint8Array> } | undefined;

  constructor(ledger: Ledger) {
    this.#ledger = ledger;
  }

  read(root: Digest): Uint8Array | undefined {
    return this.#tentative?.nodes.get(root) ?? this.#ledger.get(stateKeys.node(root));
  }

  write(root: Digest, encoded: Uint8Array): void {
    const node = detachView(encoded);
    if (this.#tentative === undefined)
      return void this.#ledger.writes.set(stateKeys.node(root), node);
    this.#tentative.bytes += node.length;
    this.#tentative.nodes.set(root, node);
  }

  /**
   * Runs steps that write only nodes. Returns their result, and the bytes of those nodes. If they exceed `bytesMax`, it
   * drops them all and returns `undefined`. So neither result depends on the order of the steps.
   */
  *within<T>(
    bytesMax: number,
    steps: Steps<T>,
  ): Steps<{ readonly result: T; readonly bytes: number } | undefined> {
    if (!Number.isFinite(bytesMax)) return { result: yield* steps, bytes: 0 };
    const tentative = { bytes: 0, nodes: new Map<Digest, Uint8Array>() };
    this.#tentative = tentative;
    let step = steps.next();
    for (; step.done !== true && tentative.bytes <= bytesMax; step = steps.next()) yield step.value;
    this.#tentative = undefined;
    if (step.done !== true || tentative.bytes > bytesMax) return undefined;
    for (const [root, node] of tentative.nodes) {
      yield writeWork;
      this.write(root, node);
    }
    return { result: step.value, bytes: tentative.bytes };
  }
}
