import { type Author, assert } from "../base/index.ts";
import type { VerifiedBlock } from "./block.ts";

/** A block that waits for its parents. */
export interface Waiting {
  readonly block: VerifiedBlock;
  readonly key: string;
  /** Keys of the parents that are still missing. */
  readonly lacks: Set<string>;
  /** Writers that the block is charged to. It stays while one of them has room for it. */
  readonly causes: Set<Author>;
}

/** The blocks charged to one writer. */
interface Share {
  readonly blocks: Set<Waiting>;
  bytes: number;
}

/** Bounds the waiting blocks per writer that caused them, so that none uses up the room of others (pitfall 29). */
export class WaitingShares {
  /** Bound: one per writer, with its share of the waiting blocks; an empty one is removed. */
  readonly #shares = new Map<Author, Share>();
  /** Bounds of each share. */
  readonly #most: { readonly blocks: number; readonly bytes: number };

  constructor(most: { readonly blocks: number; readonly bytes: number }) {
    assert(most.blocks > 0 && most.bytes > 0, "a share has room");
    this.#most = most;
  }

  /** Whether no block is charged to anybody. */
  get isEmpty(): boolean {
    return this.#shares.size === 0;
  }

  /** Fill level of the fullest share, 0 to 1. */
  get fullness(): number {
    let most = 0;
    for (const { blocks, bytes } of this.#shares.values())
      most = Math.max(most, blocks.size / this.#most.blocks, bytes / this.#most.bytes);
    return most;
  }

  /** Charges a block to `causes`. Returns whether one of them was not charged for it before. */
  charge(waiting: Waiting, causes: ReadonlySet<Author>): boolean {
    const fresh = [...causes].filter((cause) => !waiting.causes.has(cause));
    for (const cause of fresh) {
      const share = this.#shares.get(cause) ?? { blocks: new Set<Waiting>(), bytes: 0 };
      share.blocks.add(waiting);
      share.bytes += waiting.block.wire.length;
      waiting.causes.add(cause);
      this.#shares.set(cause, share);
    }
    assert(waiting.causes.size >= causes.size, "every cause is charged");
    return fresh.length > 0;
  }

  uncharge(waiting: Waiting, cause: Author): void {
    const share = this.#shares.get(cause);
    if (share === undefined || !waiting.causes.delete(cause)) return;
    share.blocks.delete(waiting);
    share.bytes -= waiting.block.wire.length;
    assert(share.bytes > 0 === share.blocks.size > 0, "a share counts the bytes of its blocks");
    if (share.blocks.size === 0) this.#shares.delete(cause);
  }

  /** The next block to evict from a share over its bound: one of the highest round. */
  nextToEvict(cause: Author): Waiting | undefined {
    const share = this.#shares.get(cause);
    const isFull =
      share !== undefined &&
      (share.blocks.size > this.#most.blocks || share.bytes > this.#most.bytes);
    if (!isFull) return undefined;
    let highest: Waiting | undefined;
    for (const waiting of share.blocks)
      if (highest === undefined || waiting.block.ref.round >= highest.block.ref.round)
        highest = waiting;
    assert(highest !== undefined, "a share over its bound has a block to evict");
    return highest;
  }
}
