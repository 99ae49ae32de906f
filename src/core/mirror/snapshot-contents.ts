// What a state snapshot holds of directories and path history from protocol version 3 on: only what the state at the
// end of the epoch needs. Every host has that, whichever heights it retains (`docs/spec/epochs.md`).

import { BoundedMap, bigEndian, readBigEndian } from "../base/index.ts";
import { hashedPath, keySpaces, stateKeys } from "./keys.ts";
import type { MirrorState } from "./state.ts";
import type { SnapshotEntry, StoredEntries } from "./state-snapshot.ts";
import { directoriesIn, MissingNodeError, type NodeReader } from "./tree/directory-node.ts";
import { isStagingTreeName, releasedTreeName } from "./tree/path.ts";
import { resetsBefore } from "./tree/path-history.ts";
import { type WalkItem, walkChanges } from "./tree/walk-changes.ts";

/** Length of a time in the history of paths, bytes. A longer value is a reference to a stage. */
export const stampBytes = 6;
const switchesCachedMax = 1024;

/**
 * Whether execution at `tsMs` or later can be affected by this time of a path's last change. The time 0 marks a tree that
 * has had a switch.
 */
export function isLastChangeNeeded(stamp: Uint8Array, tsMs: number): boolean {
  const atMs = readBigEndian(stamp);
  return atMs === 0 || atMs + 1000 > tsMs;
}

/** Whether a snapshot holds a stored entry that {@link selectedEntries} does not yield. `resets` counts those of order time. */
export function isAlwaysHeld(
  [key, value]: SnapshotEntry,
  { tsMs, stages }: Pick<MirrorState, "tsMs" | "stages">,
  resets: number,
): boolean {
  const space = key.charAt(0);
  // Some hosts have removed the times from before a reset, although these now lie in the future.
  if (space === keySpaces.lastChange)
    return isLastChangeNeeded(value, resetsBefore(key) === resets ? tsMs : Infinity);
  if (space !== keySpaces.history) return space !== keySpaces.node;
  if (value.length === stampBytes) return false;
  return [...stages.values()].some(({ opened }) => opened === openedBy(value));
}

/**
 * Yields the nodes of the current trees and of the bases of open stages, with empty values, and one entry of the path
 * history for each current file: its last change. They come in no order, and may repeat. `undefined` stands for work
 * without a result. Throws {@link MissingNodeError}.
 */
export function* selectedEntries(
  store: StoredEntries,
  { trees, stages }: Pick<MirrorState, "trees" | "stages">,
): Generator<SnapshotEntry | undefined> {
  const nodes: NodeReader = (root) => {
    const start = stateKeys.node(root);
    const [entry] = store.range({ start, end: `${start}~` });
    return entry?.[1];
  };
  const changes = new LastChanges(store);
  for (const item of walkChanges(nodes, trees))
    if (item.kind === "leaf") yield* changes.entryOf(item.path);
    else yield nodeEntry(item);
  for (const [name, { base }] of stages) {
    const target = directoriesIn(nodes).get(trees, releasedTreeName(name));
    const options = { base: target?.kind === "directory" ? target.root : undefined };
    for (const item of walkChanges(nodes, base, options))
      yield item.kind === "leaf" ? undefined : nodeEntry(item);
  }
}

function nodeEntry({ kind, root }: Exclude<WalkItem, { kind: "leaf" }>): SnapshotEntry {
  if (kind === "missing") throw new MissingNodeError(root);
  return [stateKeys.node(root), new Uint8Array(0)];
}

/** The height that opened the stage which a reference names. */
function openedBy(reference: Uint8Array): number {
  return readBigEndian(reference.subarray(1));
}

/** A change of a path; height 0 stands for none. */
interface PathChange {
  readonly height: number;
  readonly atMs: number;
}

const noChange: PathChange = { height: 0, atMs: 0 };

function later(a: PathChange, b: PathChange): PathChange {
  return (a.height - b.height || a.atMs - b.atMs) >= 0 ? a : b;
}

/**
 * Finds the last change of paths among all the kinds of entries in `tree/path-history.ts`. Unlike `PathHistory`, it
 * follows every reference, so that its result does not depend on which older entries a host has.
 */
class LastChanges {
  readonly #store: StoredEntries;
  /** By the hashed name of a switch, or of a whole tree. */
  readonly #switches = new BoundedMap<string, PathChange>(switchesCachedMax, "oldest");

  constructor(store: StoredEntries) {
    this.#store = store;
  }

  /** Yields the entry for `TREE/path`, unless that is a staging tree. */
  *entryOf(fullPath: string): Generator<SnapshotEntry | undefined> {
    const tree = fullPath.slice(0, fullPath.indexOf("/"));
    const path = fullPath.slice(tree.length + 1);
    if (isStagingTreeName(tree)) return yield undefined;
    const hashed = hashedPath(tree, path);
    let last = later(yield* this.#last(hashed), yield* this.#switch(tree, ""));
    for (const [, reference] of this.#entries(hashedPath(tree, `${path}/`))) {
      last = later(last, yield* this.#switch(tree, `/${openedBy(reference)}`));
      yield undefined;
    }
    const stamp = bigEndian(last.atMs, stampBytes);
    yield last.height === 0 ? undefined : [stateKeys.history(hashed, last.height), stamp];
  }

  *#switch(tree: string, name: string): Generator<undefined, PathChange> {
    const key = `${tree}/${name}`;
    const change = this.#switches.get(key) ?? (yield* this.#last(hashedPath(tree, name)));
    this.#switches.set(key, change);
    return change;
  }

  *#last(hashed: string): Generator<undefined, PathChange> {
    let last = noChange;
    for (const [key, stamp] of this.#entries(hashed)) {
      if (last !== noChange) yield undefined;
      last = { height: Number.parseInt(key.slice(-12), 16), atMs: readBigEndian(stamp) };
    }
    return last;
  }

  #entries(hashed: string): Iterable<SnapshotEntry> {
    const start = stateKeys.history(hashed, 0);
    const end = stateKeys.history(hashed, 2 ** 47);
    return this.#store.range({ start, end });
  }
}
