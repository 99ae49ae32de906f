import { setImmediate } from "node:timers/promises";
import { bigEndian, type Digest, hasRule } from "../../../core/base/index.ts";
import {
  hashedPath,
  isLastChangeNeeded,
  isStagingTreeName,
  keySpaces,
  type MirrorState,
  releasedTreeName,
  stampBytes,
  stateKeys,
  timeResets,
  type WalkItem,
  walkChanges,
} from "../../../core/mirror/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";
import { type Archive, readMirrorState } from "../store/index.ts";
import { MarkFilter } from "./mark-filter.ts";
import type { RetainedHeights } from "./retention.ts";

/** Entries or items between two turns of the event loop. */
const pageSize = 1024;
/** Removals after which the pruner waits for the disk. */
const removalsPerFlush = 65_536;

type Entry = readonly [string, Uint8Array];
/** Runs `remove` once the marks cover everything that was executed, with no other code in between. */
type WhenCurrent = (remove: () => void) => Promise<void>;
/** The fields of a replicated state that decide what must stay. */
type PrunedState = Pick<MirrorState, "protocol" | "height" | "stages" | "tsMs">;

interface PrunerDeps {
  readonly state: StateStore;
  readonly archive: Archive;
  readonly retained: RetainedHeights;
  /** The executed state, and the certified one, from which a split or a refounded network would continue. */
  readonly states: readonly PrunedState[];
}

/**
 * Returns a pruner if this host has dropped heights, and snapshots omit history. Before protocol version 3, a host
 * needs every directory to build the snapshot on which the writers agree. Nor may it prune while the stored certified
 * state is at a dropped height: that state can be older than the newest checkpoint.
 */
export function prunerFor(
  deps: Omit<PrunerDeps, "states">,
  executed: PrunedState,
): HistoryPruner | undefined {
  const states = [executed, readMirrorState(deps.state, stateKeys.certifiedState) ?? executed];
  const isAllowed = states.every(
    (state) => hasRule("snapshotsWithoutHistory", state) && state.height >= deps.retained.from,
  );
  return isAllowed && deps.retained.from > 1 ? new HistoryPruner({ ...deps, states }) : undefined;
}

/** Removes from the state the directory nodes and the path history that only dropped heights need. */
export class HistoryPruner {
  readonly #deps: PrunerDeps;
  readonly #nodes = new MarkFilter();
  /** The hashed names whose history is needed. */
  readonly #paths = new MarkFilter();
  /** Number of entries that were removed. */
  removed = 0;

  constructor(deps: PrunerDeps) {
    this.#deps = deps;
  }

  /** Marks an item of a retained height. All trees count, also those that this host does not mirror. */
  mark(item: WalkItem): void {
    if (item.kind !== "leaf") return this.#nodes.add(item.root);
    const name = item.path.slice(0, item.path.indexOf("/"));
    const tree = isStagingTreeName(name) ? releasedTreeName(name) : name;
    const path = item.path.slice(name.length + 1);
    this.#paths.add(hashedPath(tree, path));
    this.#paths.add(hashedPath(tree, `${path}/`));
  }

  /** Removes what is unmarked. Every retained height must have been marked. */
  async prune(whenCurrent: WhenCurrent): Promise<void> {
    const { state, archive, retained, states } = this.#deps;
    await this.#markStages();
    await this.#markSwitches();
    if (archive.directoriesFrom < retained.from)
      state.write([[stateKeys.directoriesFrom, bigEndian(retained.from, 6)]]);
    await this.#sweep(keySpaces.node, whenCurrent, ([key]) =>
      this.#nodes.has(key.slice(2)) ? [] : [key],
    );
    const opened = states.flatMap(({ stages }) => [...stages.values()].map((s) => s.opened));
    const below = Math.min(retained.from, ...opened);
    await this.#sweep(keySpaces.history, whenCurrent, this.#obsoleteChanges(below));
    const tsMs = Math.min(...states.map((other) => other.tsMs));
    const height = Math.min(...states.map((other) => other.height));
    // Order time may be reset during the sweep. The times from then on are needed, although they are earlier.
    const hasReset = (): boolean =>
      timeResets((key) => state.get(key)).some((one) => one.height > height);
    await this.#sweep(keySpaces.lastChange, whenCurrent, ([key, stamp]) =>
      isLastChangeNeeded(stamp, tsMs) || hasReset() ? [] : [key],
    );
  }

  /** Removes from the index of files those of dropped heights that are not in `files`. */
  async pruneIndex(files: MarkFilter, whenCurrent: WhenCurrent): Promise<void> {
    await this.#sweep(keySpaces.file, whenCurrent, ([key]) => {
      const [, digest = "", height = ""] = key.split("/");
      const isDropped = Number.parseInt(height, 16) < this.#deps.retained.from;
      return isDropped && !key.startsWith(stateKeys.fileNames()) && !files.has(digest) ? [key] : [];
    });
  }

  /** Marks the bases of open stages, which may be older than every retained height. */
  async #markStages(): Promise<void> {
    const { archive, retained, states } = this.#deps;
    const marked = archive.height(Math.max(retained.from, archive.directoriesFrom))?.trees;
    for (const { stages } of states)
      for (const [name, { base }] of stages) {
        const target = archive.directories.get(marked, releasedTreeName(name));
        await this.#markNodes(base, target?.kind === "directory" ? target.root : undefined);
      }
  }

  async #markNodes(root: Digest | undefined, base: Digest | undefined): Promise<void> {
    let items = 0;
    for (const item of walkChanges(this.#deps.archive.nodes, root, { base })) {
      if (item.kind !== "leaf") this.#nodes.add(item.root);
      if (++items % pageSize === 0) await setImmediate();
    }
  }

  /** Marks the entries that date the files of staged updates, however old those are (`path-history.ts`). */
  async #markSwitches(): Promise<void> {
    const { archive, retained } = this.#deps;
    for (let height = 1; height < retained.from; height++) {
      const name = archive.height(height)?.tree ?? "";
      for (const path of isStagingTreeName(name) ? ["", `/${height}`] : [])
        this.#paths.add(hashedPath(releasedTreeName(name), path));
      if (height % pageSize === 0) await setImmediate();
    }
  }

  /**
   * Returns a function that takes the entries of the path history in key order, and returns keys to remove, all of
   * heights under `below`. Of a marked path, a change stays if a retained height shows it, or the version before it.
   */
  #obsoleteChanges(below: number): (entry: Entry) => readonly string[] {
    const { from, more } = this.#deps.retained;
    const retained = [...more, from].sort((a, b) => a - b);
    const isAnyRetained = (start: number, end: number): boolean =>
      (retained.find((height) => height >= start) ?? start) < end;
    let last = { hashed: "", key: "", height: 0, heightBefore: 0 };
    return ([key, value]) => {
      const [, hashed = "", digits = ""] = key.split("/");
      const height = Number.parseInt(digits, 16);
      if (!this.#paths.has(hashed) && height < below) return [key];
      if (value.length !== stampBytes) return [];
      const previous = last;
      const isFirst = previous.hashed !== hashed;
      last = { hashed, key, height, heightBefore: isFirst ? height : previous.height };
      return isFirst || isAnyRetained(previous.heightBefore, height) ? [] : [previous.key];
    };
  }

  /** Reads a key space page by page, and removes the keys that `select` returns for its entries. */
  async #sweep(
    space: string,
    whenCurrent: WhenCurrent,
    select: (entry: Entry) => readonly string[],
  ): Promise<void> {
    const { state } = this.#deps;
    const cursor = { start: `${space}/`, flushedAt: this.removed };
    const end = `${space}0`;
    while (cursor.start !== end) {
      await whenCurrent(() => {
        const page = [...state.range({ start: cursor.start, end, limit: pageSize })];
        const keys = page.flatMap(select);
        if (keys.length > 0) state.write(keys.map((key) => [key, undefined]));
        this.removed += keys.length;
        cursor.start = page.length < pageSize ? end : `${page.at(-1)?.[0]}\0`;
      });
      await setImmediate();
      if (this.removed < cursor.flushedAt + removalsPerFlush) continue;
      cursor.flushedAt = this.removed;
      await state.flushed();
    }
  }
}
