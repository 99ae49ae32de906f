// When each path changed. HTTP dates have a resolution of one second, so two changes of a path never get the same
// second. A client that sends `If-Modified-Since` then misses none.
//
// The changes of a staged update take effect at its switch, which cannot write a key for each of them. So there are
// three more kinds of entries, under names that no path has:
//
// - `PATH/`, at the height of a part: the part changed PATH. The value names the stage by the height that opened it.
// - `/HEIGHT`, at the height of a switch: the time of the switch of that stage.
// - the empty path, at the height of a switch: the tree was empty before, so every path changed.
//
// A reset of order time rewrites none of this. Earlier entries are corrected as they are read.

import {
  assert,
  BoundedMap,
  bigEndian,
  concatBytes,
  readBigEndian,
  type Steps,
} from "../../base/index.ts";
import { hashedPath, stateKeys } from "../keys.ts";
import type { Stage } from "../staging/stage.ts";
import { correctedMs, type TimeReset, timeResets } from "../time-resets.ts";
import type { ChangeList } from "./changes.ts";

/** The store of a batch, and the height and order time of an update. */
export interface HistoryWriter {
  readonly get: (key: string) => Uint8Array | undefined;
  readonly put: (key: string, value: Uint8Array) => void;
  readonly at: { readonly tsMs: number; readonly height: number };
}

/** The key for the time of a path's last change. The times from before a reset are left behind. */
function lastChangeKey(hashed: string, resets: readonly TimeReset[]): string {
  return stateKeys.lastChange(resets.length === 0 ? hashed : `${hashed}/${resets.length}`);
}

/** Returns how many resets preceded the entry with a key of {@link lastChangeKey}. */
export const resetsBefore = (key: string): number => Number(key.split("/")[2]);

/** The earliest time that the next change of a hashed path may get. */
function floorOf(hashed: string, get: HistoryWriter["get"], resets: readonly TimeReset[]): number {
  const stamp = get(lastChangeKey(hashed, resets));
  const latestMs = stamp === undefined ? resets.at(-1)?.tsMs : readBigEndian(stamp);
  return latestMs === undefined ? 0 : (Math.floor(latestMs / 1000) + 1) * 1000;
}

/** Records when each path of a published list changed. */
export function* recordingHistory(
  { tree, changes }: ChangeList,
  { get, put, at: { tsMs, height } }: HistoryWriter,
): Steps<void> {
  assert(height > 0, "what is published has a height");
  const resets = timeResets(get);
  const earliestMs = Math.max(tsMs, floorOf(hashedPath(tree, ""), get, resets));
  let stamp = bigEndian(tsMs, 6);
  for (const { path } of changes) {
    yield 1;
    const hashed = hashedPath(tree, path);
    const atMs = Math.max(earliestMs, floorOf(hashed, get, resets));
    // Nearly all paths of a list change at the same time, so they share one stamp.
    if (readBigEndian(stamp) !== atMs) stamp = bigEndian(atMs, 6);
    put(stateKeys.history(hashed, height), stamp);
    put(lastChangeKey(hashed, resets), stamp);
  }
}

/** Records the paths of a part for `tree`, if `isListed`. Returns the earliest time that its switch may get. */
export function* recordingPart(
  part: Pick<ChangeList, "tree" | "changes"> & Pick<Stage, "opened"> & { isListed: boolean },
  { get, put, at }: HistoryWriter,
): Steps<number> {
  const reference = concatBytes([Uint8Array.of(1), bigEndian(part.opened, 6)]);
  // Hosts may have removed the times that are past, so those must not affect the result.
  let floorMs = at.tsMs;
  const resets = timeResets(get);
  for (const { path } of part.changes) {
    yield 1;
    floorMs = Math.max(floorMs, floorOf(hashedPath(part.tree, path), get, resets));
    if (part.isListed)
      put(stateKeys.history(hashedPath(part.tree, `${path}/`), at.height), reference);
  }
  return floorMs;
}

/**
 * How far the time of a switch may be ahead of order time. It is the floor for every path of the tree, and so for the
 * times of signatures, which a publisher that changes its own paths many times a second must not move.
 */
const switchLeadMsMax = 5000;

/** Records that the parts of a stage take effect. */
export function recordSwitch(tree: string, stage: Stage, { get, put, at }: HistoryWriter): void {
  const whole = hashedPath(tree, "");
  const resets = timeResets(get);
  const earliestMs = Math.max(at.tsMs, stage.floorMs, floorOf(whole, get, resets));
  const stamp = bigEndian(Math.min(earliestMs, at.tsMs + switchLeadMsMax), 6);
  put(lastChangeKey(whole, resets), stamp);
  // Tells lookups that the tree has had a switch. Its time is 0, so a rewind of the state keeps it.
  put(stateKeys.lastChange(hashedPath(tree, "/")), bigEndian(0, 6));
  put(stateKeys.history(hashedPath(tree, `/${stage.opened}`), at.height), stamp);
  if (stage.createsTree) put(stateKeys.history(whole, at.height), stamp);
}

/** The stored state, in key order. */
interface HistoryReader {
  get(key: string): Uint8Array | undefined;
  range(range: {
    readonly start: string;
    readonly end: string;
    readonly reverse?: boolean;
    readonly limit?: number;
  }): Iterable<readonly [string, Uint8Array]>;
}

/** A change of a path: its height, and its time in POSIX milliseconds. */
interface PathChange {
  readonly height: number;
  readonly atMs: number;
}

const heightsEnd = 2 ** 47;
/** References to stages that one lookup follows. Stages may overlap, so an older part may have the later switch. */
const referencesMax = 64;

const heightIn = (key: string): number => Number.parseInt(key.slice(-12), 16);

/** Returns the changes at or below a height, the newest last. */
function changesUpTo(
  height: number,
  changes: readonly (PathChange | undefined)[],
): readonly PathChange[] {
  return changes
    .filter((change) => change !== undefined)
    .filter((change) => change.height <= height)
    .sort((a, b) => a.height - b.height || a.atMs - b.atMs);
}

/** Reads the history of the paths of one tree. */
export class PathHistory {
  readonly #store: HistoryReader;
  readonly #tree: string;
  readonly #resets: readonly TimeReset[];

  constructor(store: HistoryReader, tree: string) {
    this.#store = store;
    this.#tree = tree;
    this.#resets = timeResets((key) => store.get(key));
  }

  /** The last change of a path at or below a height; `undefined` if none is recorded, or it is out of reach. */
  last(path: string, height: number): PathChange | undefined {
    return this.lastUpTo(height)(path);
  }

  /** Returns {@link last} for one height. What all paths share is read only once. */
  lastUpTo(height: number): (path: string) => PathChange | undefined {
    const below = { from: 0, to: height + 1, reverse: true };
    if (!this.#hasSwitched) return (path) => this.#first(path, below);
    const creation = this.#first("", below);
    const switchOf = this.#cachingSwitchOf();
    return (path) => {
      const references = [...this.#entries(`${path}/`, below, referencesMax)];
      const switches = changesUpTo(
        height,
        references.map(([, reference]) => switchOf(reference)),
      );
      const changes = changesUpTo(height, [this.#first(path, below), creation, ...switches]);
      const newest = changes.at(-1);
      // A switch may hide behind the references that were followed. An older time would make clients miss it.
      const [oldestKey] = (switches.length === 0 && references[referencesMax - 1]) || [];
      if (newest === undefined || (oldestKey && heightIn(oldestKey) > newest.height))
        return undefined;
      // A switch may have an earlier time than the change before it, and a path's time must never decrease.
      return { height: newest.height, atMs: Math.max(...changes.map(({ atMs }) => atMs)) };
    };
  }

  /**
   * The time of the newest change of a path, POSIX milliseconds; 0 if none is recorded. All writers must date a signature
   * alike, so it depends on no older change, which a snapshot omits (`snapshot-contents.ts`).
   */
  latestMs(path: string): number {
    const all = { from: 0, to: heightsEnd, reverse: true };
    const own = this.#first(path, all);
    if (!this.#hasSwitched) {
      const stamp = this.#store.get(lastChangeKey(hashedPath(this.#tree, path), this.#resets));
      return Math.max(stamp === undefined ? 0 : readBigEndian(stamp), own?.atMs ?? 0);
    }
    const references = this.#entries(`${path}/`, all, Number.POSITIVE_INFINITY);
    const switches = Array.from(references, ([, reference]) => this.#switchOf(reference));
    return changesUpTo(heightsEnd, [own, this.#first("", all), ...switches]).at(-1)?.atMs ?? 0;
  }

  /** Whether the newest change of a path had a time that a reset has taken back. */
  wasReset(path: string): boolean {
    const last = this.#resets.length === 0 ? undefined : this.last(path, heightsEnd - 1);
    return this.#resets.some(({ height, tsMs }) => last?.atMs === tsMs && last.height < height);
  }

  /** The height of the first change of a path above a height; `undefined` if there is none. */
  next(path: string, height: number): number | undefined {
    const above = { from: height + 1, to: heightsEnd };
    const below = { from: 0, to: height + 1, reverse: true };
    const changes = [this.#first(path, above)];
    for (const heights of [below, above])
      for (const [, reference] of this.#entries(`${path}/`, heights, referencesMax))
        changes.push(this.#switchOf(reference));
    const later = changes.map((change) => change?.height ?? 0).filter((other) => other > height);
    return later.length === 0 ? undefined : Math.min(...later);
  }

  get #hasSwitched(): boolean {
    return this.#store.get(stateKeys.lastChange(hashedPath(this.#tree, "/"))) !== undefined;
  }

  /** Returns {@link #switchOf} with a cache. It does not notice that an open stage has switched. */
  #cachingSwitchOf(): (reference: Uint8Array) => PathChange | undefined {
    const cache = new BoundedMap<number, PathChange | undefined>(4 * referencesMax, "oldest");
    return (reference) => {
      const opened = readBigEndian(reference.subarray(1));
      if (!cache.has(opened)) cache.set(opened, this.#switchOf(reference));
      return cache.get(opened);
    };
  }

  #switchOf(reference: Uint8Array): PathChange | undefined {
    return this.#first(`/${readBigEndian(reference.subarray(1))}`, { from: 0, to: heightsEnd });
  }

  #first(path: string, heights: Heights): PathChange | undefined {
    for (const [key, value] of this.#entries(path, heights, 1)) {
      const height = heightIn(key);
      return { height, atMs: correctedMs(this.#resets, { height, tsMs: readBigEndian(value) }) };
    }
    return undefined;
  }

  #entries(
    path: string,
    { from, to, reverse = false }: Heights,
    limit: number,
  ): Iterable<readonly [string, Uint8Array]> {
    const hashed = hashedPath(this.#tree, path);
    const start = stateKeys.history(hashed, from);
    const end = stateKeys.history(hashed, to);
    return this.#store.range({ start, end, reverse, limit });
  }
}

/** The heights from `from` to `to`, exclusive. */
interface Heights {
  readonly from: number;
  readonly to: number;
  readonly reverse?: boolean;
}
