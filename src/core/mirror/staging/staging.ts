import { type Digest, defined, limits, type Steps } from "../../base/index.ts";
import { encode } from "../../codec/index.ts";
import { sha256 } from "../../crypto/index.ts";
import type { OutcomeCode } from "../leaves.ts";
import type { Ledger } from "../ledger.ts";
import { requiredWait } from "../threshold/signature-wait.ts";
import type { ChangeList } from "../tree/changes.ts";
import { collectingChanges } from "../tree/changes-between.ts";
import type { DirectoryStore } from "../tree/directory.ts";
import { isStagingTreeName, releasedTreeName } from "../tree/path.ts";
import { type HistoryWriter, recordingPart, recordSwitch } from "../tree/path-history.ts";
import { type Applied, applyingChanges, lookup, namedConflicts } from "../tree/tree.ts";
import type { UpdateRecord } from "../update/update.ts";
import type { Stage } from "./stage.ts";

/**
 * Large updates, from protocol version 3 on (`docs/decisions/65-staged-updates.md`). Each part is an update of a staging
 * tree, which starts as a copy of its target. The last update, the switch, is one of the target: it continues from the
 * staging tree, and removes it.
 */
export class Staging {
  readonly #ledger: Ledger;
  readonly #store: DirectoryStore;

  constructor(ledger: Ledger, store: DirectoryStore) {
    this.#ledger = ledger;
    this.#store = store;
  }

  /** Returns why a list may not open, continue or switch a stage. `owner` is the record that its publisher signed. */
  *refusal(owner: UpdateRecord, list: ChangeList): Steps<OutcomeCode | undefined> {
    const { state } = this.#ledger;
    if (list.stage !== undefined) {
      const stage = state.stages.get(list.stage.name);
      if (stage === undefined) return "expired";
      const isOwn = stage.publisher === owner.publisher && stage.source === sourceDigest(owner);
      if (!isOwn || stage.last !== list.stage.follows) return "refused";
    }
    if (!isStagingTreeName(list.tree)) return undefined;
    // The writers sign only the files of the switch.
    const asTarget = { tree: releasedTreeName(list.tree), changes: list.changes };
    if ((yield* requiredWait(state, asTarget)) !== undefined) return "refused";
    if (list.stage !== undefined) return undefined;
    if (state.stages.has(list.tree)) return "refused";
    const remaining = state.stages.size - this.#obsolete(owner, list).length;
    return remaining < limits.stagesMax ? undefined : "busy";
  }

  /** The most changes that {@link apply} may add to those of a list. */
  mergedChangesMax({ stage: link, tree }: ChangeList): number {
    const stage = link && this.#ledger.state.stages.get(link.name);
    const hasMoved = stage !== undefined && stage.base !== this.#rootOf(releasedTreeName(tree));
    return hasMoved ? limits.stageMergeChangesMax : 0;
  }

  /**
   * Applies any list that {@link refusal} allows. One that continues a stage starts from the staging tree, into which it
   * first merges what others have published in the target since the last part.
   */
  *apply({ tree, stage: link, changes }: ChangeList): Steps<Applied> {
    const target = this.#rootOf(isStagingTreeName(tree) ? releasedTreeName(tree) : tree);
    if (link === undefined) return yield* applyingChanges(this.#store, target, changes);
    const roots = { before: this.#stage(link.name).base, after: target };
    const others = yield* collectingChanges(this.#store, roots, limits.stageMergeChangesMax);
    if (others.length > limits.stageMergeChangesMax)
      return { kind: "conflict", paths: namedConflicts(others.map(({ path }) => path)) };
    const merged = yield* applyingChanges(this.#store, this.#rootOf(link.name), others);
    if (merged.kind === "conflict") return merged;
    return yield* applyingChanges(this.#store, merged.root, changes);
  }

  /**
   * Updates the stages and the history of paths for a list that is about to be published at `history.at.height`.
   * Returns the staging trees that this height removes.
   */
  *advance(owner: UpdateRecord, list: ChangeList, history: HistoryWriter): Steps<string[]> {
    const before = this.#ledger.state.stages;
    if (before.size === 0 && !isStagingTreeName(list.tree)) return [];
    const removed = this.#obsolete(owner, list);
    const stages = new Map(before);
    if (isStagingTreeName(list.tree)) {
      stages.delete(list.tree);
      stages.set(list.tree, yield* this.#withPart(owner, list, history));
    } else if (list.stage !== undefined) {
      recordSwitch(list.tree, this.#stage(list.stage.name), history);
      removed.push(list.stage.name);
    }
    for (const name of removed) stages.delete(name);
    this.#ledger.state = { ...this.#ledger.state, stages };
    return removed;
  }

  *#withPart(owner: UpdateRecord, list: ChangeList, history: HistoryWriter): Steps<Stage> {
    const tree = releasedTreeName(list.tree);
    const earlier = list.stage && this.#stage(list.stage.name);
    const { opened = history.at.height, floorMs = 0, createsTree = false } = earlier ?? {};
    const base = this.#rootOf(tree);
    const part = { tree, opened, changes: list.changes, isListed: base !== undefined };
    return {
      publisher: owner.publisher,
      source: sourceDigest(owner),
      opened,
      last: owner.changes.digest,
      lastMs: history.at.tsMs,
      base,
      floorMs: Math.max(floorMs, yield* recordingPart(part, history)),
      createsTree: createsTree || base === undefined,
    };
  }

  /**
   * The other stages that end when a list is published: idle ones; for a switch, the publisher's earlier attempts for
   * the tree; and for a first part, the publisher's least recent stage if it has too many.
   */
  #obsolete({ publisher }: UpdateRecord, list: ChangeList): string[] {
    const { stages, tsMs } = this.#ledger.state;
    const isPart = isStagingTreeName(list.tree);
    const switched = isPart ? undefined : list.stage && stages.get(list.stage.name);
    const others = [...stages].filter(([name]) => name !== list.stage?.name);
    const isEarlierAttempt = ([name, stage]: readonly [string, Stage]): boolean =>
      switched !== undefined &&
      stage.publisher === publisher &&
      releasedTreeName(name) === list.tree &&
      stage.lastMs + limits.stageAbandonedMs < tsMs;
    const ended = others.filter(
      (entry) => entry[1].lastMs + limits.stageIdleMs < tsMs || isEarlierAttempt(entry),
    );
    const own = others.filter(
      (entry) => entry[1].publisher === publisher && !ended.includes(entry),
    );
    if (isPart && own.length >= limits.stagesPerPublisherMax) ended.push(...own.slice(0, 1));
    return ended.map(([name]) => name);
  }

  #stage(name: string): Stage {
    return defined(this.#ledger.state.stages.get(name), "a list continues only an open stage");
  }

  #rootOf(tree: string): Digest | undefined {
    const entry = lookup(this.#store, this.#ledger.state.trees, [tree]);
    return entry?.kind === "directory" ? entry.root : undefined;
  }
}

function sourceDigest({ source }: UpdateRecord): Digest | undefined {
  return source && sha256(encode([source.kind, source.url, source.observers]));
}
