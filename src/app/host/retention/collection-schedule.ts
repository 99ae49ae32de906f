import { setImmediate } from "node:timers/promises";
import { encode, list, natural, read } from "../../../core/codec/index.ts";
import { type MirroredSet, walkChanges } from "../../../core/mirror/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";
import type { Archive } from "../store/index.ts";
import { isHeightRetained, type RetainedHeights } from "./retention.ts";

/** A collection is due once the garbage is 1/n of what the last one kept. */
const garbageDivisor = 16;
/** A collection is due after this many milliseconds in any case: not all garbage comes from dropped heights. */
const intervalMaxMs = 7 * 86_400_000;
/** A collection of up to this many items takes a fraction of a second, and is always due. */
const cheapItems = 4096;
const itemsPerTurn = 1000;
const key = "meta/collected";

/** An amount of files, directory nodes and other items that a collection reads, and the bytes of the files. */
interface Amount {
  readonly items: number;
  readonly bytes: number;
}

/** What the last collection kept, and an upper bound of what has become garbage since. */
interface Balance {
  /** POSIX milliseconds; 0 if a collection is due at once. */
  readonly collectedMs: number;
  readonly kept: Amount;
  readonly garbage: Amount;
}

const nothing: Amount = { items: 0, bytes: 0 };

/**
 * Decides when a periodic garbage collection is worth its cost, which follows everything that the host keeps. It reads
 * only what dropped heights changed. Over time, the cost of collections thus follows that too.
 */
export class CollectionSchedule {
  readonly #state: StateStore;
  readonly #archive: Pick<Archive, "nodes" | "height">;

  constructor(state: StateStore, archive: Pick<Archive, "nodes" | "height">) {
    this.#state = state;
    this.#archive = archive;
  }

  /** Accounts for a change of the retained heights. Returns whether a collection is due. */
  async isDue(change: {
    readonly before: RetainedHeights;
    readonly after: RetainedHeights;
    readonly holding: MirroredSet;
    readonly nowMs: number;
  }): Promise<boolean> {
    const { before, after, holding, nowMs } = change;
    let balance = this.#read();
    // The content of a height that is retained again may have to be fetched.
    const hasGained =
      after.from < before.from || [...after.more].some((h) => !isHeightRetained(before, h));
    if (hasGained || nowMs > balance.collectedMs + intervalMaxMs)
      balance = { ...balance, collectedMs: 0 };
    for (const height of droppedHeights(before, after)) {
      if (isWorthCollecting(balance)) break;
      balance = await this.#withDropped(balance, { height, retained: before, holding });
    }
    this.#write(balance);
    return isWorthCollecting(balance);
  }

  /** Records a finished collection. */
  onCollected(kept: Amount, nowMs: number): void {
    this.#write({ collectedMs: nowMs, kept, garbage: nothing });
  }

  /** Adds what a height has and the next retained one lacks. Some of it may still be in use at other paths. */
  async #withDropped(
    balance: Balance,
    options: {
      readonly height: number;
      readonly retained: RetainedHeights;
      readonly holding: MirroredSet;
    },
  ): Promise<Balance> {
    const { height, retained, holding } = options;
    const archive = this.#archive;
    const base = archive.height(nextRetained(retained, height))?.trees;
    let { items, bytes } = balance.garbage;
    await setImmediate();
    for (const item of walkChanges(archive.nodes, archive.height(height)?.trees, {
      base,
      holding,
    })) {
      if (item.kind === "leaf" && item.leaf.kind === "file") bytes += item.leaf.size;
      if (++items % itemsPerTurn === 0) await setImmediate();
      if (items > balance.kept.items / garbageDivisor) break;
    }
    return { ...balance, garbage: { items, bytes: Math.min(bytes, Number.MAX_SAFE_INTEGER) } };
  }

  #read(): Balance {
    const stored = this.#state.get(key);
    const decoded = stored && read(stored, list(natural(), 5), key);
    const numbers = decoded?.ok ? decoded.value : [];
    const [collectedMs = 0, items = 0, bytes = 0, garbageItems = 0, garbageBytes = 0] = numbers;
    const garbage = { items: garbageItems, bytes: garbageBytes };
    return { collectedMs, kept: { items, bytes }, garbage };
  }

  #write({ collectedMs, kept, garbage }: Balance): void {
    const numbers = [collectedMs, kept.items, kept.bytes, garbage.items, garbage.bytes];
    this.#state.write([[key, encode(numbers)]]);
  }
}

function isWorthCollecting({ collectedMs, kept, garbage }: Balance): boolean {
  if (collectedMs === 0 || kept.items <= cheapItems) return true;
  return garbage.items > kept.items / garbageDivisor || garbage.bytes > kept.bytes / garbageDivisor;
}

function* droppedHeights(before: RetainedHeights, after: RetainedHeights): Generator<number> {
  for (const height of before.more) if (!isHeightRetained(after, height)) yield height;
  for (let height = before.from; height < after.from; height++)
    if (!after.more.has(height)) yield height;
}

function nextRetained({ from, more }: RetainedHeights, height: number): number {
  if (height >= from) return height + 1;
  return [...more].reduce((next, other) => (other > height ? Math.min(next, other) : next), from);
}
