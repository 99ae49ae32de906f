import { type Author, assert } from "../base/index.ts";
import type { VerifiedBlock } from "./block.ts";

/** A block that is suspended until its parents arrive. */
export interface SuspendedBlock {
  readonly block: VerifiedBlock;
  readonly key: string;
  /** Keys of the parents that are still missing. */
  readonly missingParents: Set<string>;
  /** Writers that the block is charged to. It stays while the quota of one of them holds it. */
  readonly causes: Set<Author>;
}

/** The memory of a decoded segment, besides its bytes. */
const segmentBytes = 256;
const memoryOf = ({ wire, segments }: VerifiedBlock): number =>
  wire.length + segments.length * segmentBytes;

/** The blocks charged to one writer. */
interface Usage {
  readonly blocks: Set<SuspendedBlock>;
  bytes: number;
}

/**
 * Bounds the suspended blocks per writer that caused them, so that none uses up the capacity of others (pitfall 29).
 */
export class SuspensionQuotas {
  /** Bound: one per writer, with the suspended blocks charged to it; an empty one is removed. */
  readonly #usage = new Map<Author, Usage>();
  /** Bounds of each quota. */
  readonly #max: { readonly blocks: number; readonly bytes: number };

  constructor(max: { readonly blocks: number; readonly bytes: number }) {
    assert(max.blocks > 0 && max.bytes > 0, "a quota is not zero");
    this.#max = max;
  }

  /** Whether no block is charged to any writer. */
  get isEmpty(): boolean {
    return this.#usage.size === 0;
  }

  /** Fill level of the fullest quota, 0 to 1. */
  get fullness(): number {
    let fullest = 0;
    for (const { blocks, bytes } of this.#usage.values())
      fullest = Math.max(fullest, blocks.size / this.#max.blocks, bytes / this.#max.bytes);
    return fullest;
  }

  /** Charges a block to `causes`. Returns whether one of them was not charged for it before. */
  charge(suspended: SuspendedBlock, causes: ReadonlySet<Author>): boolean {
    const newCauses = [...causes].filter((cause) => !suspended.causes.has(cause));
    for (const cause of newCauses) {
      const usage = this.#usage.get(cause) ?? { blocks: new Set<SuspendedBlock>(), bytes: 0 };
      usage.blocks.add(suspended);
      usage.bytes += memoryOf(suspended.block);
      suspended.causes.add(cause);
      this.#usage.set(cause, usage);
    }
    assert(suspended.causes.size >= causes.size, "every cause is charged");
    return newCauses.length > 0;
  }

  uncharge(suspended: SuspendedBlock, cause: Author): void {
    const usage = this.#usage.get(cause);
    if (usage === undefined || !suspended.causes.delete(cause)) return;
    usage.blocks.delete(suspended);
    usage.bytes -= memoryOf(suspended.block);
    assert(usage.bytes > 0 === usage.blocks.size > 0, "a quota counts the bytes of its blocks");
    if (usage.blocks.size === 0) this.#usage.delete(cause);
  }

  /** The next block to evict from a quota over its bound: one of the highest round. */
  nextToEvict(cause: Author): SuspendedBlock | undefined {
    const usage = this.#usage.get(cause);
    const isFull =
      usage !== undefined &&
      (usage.blocks.size > this.#max.blocks || usage.bytes > this.#max.bytes);
    if (!isFull) return undefined;
    let highest: SuspendedBlock | undefined;
    for (const suspended of usage.blocks)
      if (highest === undefined || suspended.block.ref.round >= highest.block.ref.round)
        highest = suspended;
    assert(highest !== undefined, "a quota over its bound has a block to evict");
    return highest;
  }
}
