import { type Digest, detachView, type Steps } from "../../base/index.ts";
import { stateKeys } from "../keys.ts";
import type { Ledger } from "../ledger.ts";

/** Work of adding a node to the writes of a batch, in the unit of {@link Steps}. */
const writeWork = 0.1;

interface Tentative {
  readonly nodes: Map<Digest, Uint8Array>;
  /** The size of all written nodes. */
  bytes: number;
  /** The length of the names and link targets in all buckets that were searched. */
  searched: number;
}

const costOf = ({ bytes, searched }: Tentative): number => Math.max(bytes, searched);

/**
 * The directory nodes of a batch, and the cost of changing them. A change reads and rewrites all entries that share a
 * node with it, so the size of a change list says little about that cost.
 */
export class MeteredNodes {
  readonly #ledger: Ledger;
  /** The nodes of a running {@link within}. Bound: its `bytesMax`, and one more node. */
  #tentative: Tentative | undefined;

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

  onSearched(characters: number): void {
    if (this.#tentative !== undefined) this.#tentative.searched += characters;
  }

  /**
   * Runs steps that write only nodes. Returns their result, and their cost in bytes. If that exceeds `bytesMax`, it drops
   * all their nodes and returns `undefined`. So neither result depends on the order of the steps.
   */
  *within<T>(
    bytesMax: number,
    steps: Steps<T>,
  ): Steps<{ readonly result: T; readonly bytes: number } | undefined> {
    if (!Number.isFinite(bytesMax)) return { result: yield* steps, bytes: 0 };
    const tentative = { bytes: 0, searched: 0, nodes: new Map<Digest, Uint8Array>() };
    this.#tentative = tentative;
    let step = steps.next();
    for (; step.done !== true && costOf(tentative) <= bytesMax; step = steps.next())
      yield step.value;
    this.#tentative = undefined;
    if (step.done !== true || costOf(tentative) > bytesMax) return undefined;
    for (const [root, node] of tentative.nodes) {
      yield writeWork;
      this.write(root, node);
    }
    return { result: step.value, bytes: costOf(tentative) };
  }
}
