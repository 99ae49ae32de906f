import { type Digest, defined, hasRule, limits, type Steps } from "../../base/index.ts";
import { encode } from "../../codec/index.ts";
import { sha256 } from "../../crypto/index.ts";
import type { OutcomeCode } from "../leaves.ts";
import type { Ledger } from "../ledger.ts";
import type { Notice } from "../takedown/notices.ts";
import { requiredWait } from "../threshold/signature-wait.ts";
import { signingRules } from "../threshold/signing-rules.ts";
import { type Change, type ChangeList, weighingChanges } from "../tree/changes.ts";
import { collectingChanges } from "../tree/changes-between.ts";
import type { DirectoryStore } from "../tree/directory.ts";
import { isStagingTreeName, releasedTreeName } from "../tree/path.ts";
import { type HistoryWriter, recordingPart, recordSwitch } from "../tree/path-history.ts";
import { type Applied, applyingChanges, lookup, namedConflicts } from "../tree/tree.ts";
import { grantValue, isActivePublisher, splitPattern, treeCovers } from "../update/policy.ts";
import type { UpdateRecord } from "../update/update.ts";
import type { Stage } from "./stage.ts";

type NamedStage = readonly [name: string, stage: Stage];

/** A commit's budget counts only the changes of a merge, so its bytes must keep the proportion of the longest list. */
const mergeMax = {
  changes: limits.stageMergeChangesMax,
  bytes: Math.floor((limits.changeListBytesMax * limits.stageMergeChangesMax) / limits.changesMax),
};

/** Names in the paths of a notice that a lift looks up. With more, any change of its trees ends a stage. */
const liftNamesMax = 64;

/** What the budget of a commit learns of {@link Staging.apply}, and allows it. */
interface ApplyBudget {
  /** Gets what a merge has left of {@link Staging.mergedChangesMax}. */
  readonly onUnused: (changes: number) => void;
  /** Runs steps; `undefined` if they search or write more nodes than are left. */
  readonly metered: <T>(steps: Steps<T>) => Steps<T | undefined>;
}

/** A list writes too many nodes. If its merge already does, `merged` names the paths of that, if known. */
interface TooLarge {
  readonly kind: "too-large";
  readonly merged?: readonly string[];
}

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
    if (this.#isStagedBuild(owner, list)) return "refused";
    if (list.stage !== undefined) {
      const stage = state.stages.get(list.stage.name);
      if (stage === undefined || state.tsMs > (stage.expiresMs ?? Infinity)) return "expired";
      if (!this.#continues(owner, list.stage, stage)) return "refused";
    }
    if (!isStagingTreeName(list.tree)) return undefined;
    // The writers sign only the files of the switch.
    const asTarget = { tree: releasedTreeName(list.tree), changes: list.changes };
    if ((yield* requiredWait(state, asTarget)) !== undefined) return "refused";
    return list.stage === undefined ? this.#openingRefusal(owner, list) : undefined;
  }

  #isStagedBuild({ publisher }: UpdateRecord, { stage, tree }: ChangeList): boolean {
    if (stage === undefined && !isStagingTreeName(tree)) return false;
    const { state } = this.#ledger;
    const grant = state.policy.publishers.find(({ key }) => key === publisher);
    return hasRule("noStagedBuilds", state) && grant?.approval !== undefined;
  }

  #openingRefusal(owner: UpdateRecord, list: ChangeList): OutcomeCode | undefined {
    const { state } = this.#ledger;
    if (state.stages.has(list.tree)) return "refused";
    const ended = this.#obsolete(owner, list);
    const remaining = [...state.stages].filter(([name]) => !ended.includes(name));
    const own = remaining.filter(([, { publisher }]) => publisher === owner.publisher);
    const hasRoom =
      remaining.length < limits.stagesMax && own.length < limits.stagesPerPublisherMax;
    return hasRoom ? undefined : "busy";
  }

  /**
   * Removes the stages that were opened before a takedown, and have changed something in its scope. The caller raises
   * the height.
   */
  *endCoveredBy({ number, trees: patterns }: Pick<Notice, "number" | "trees">): Steps<void> {
    const { stages, trees } = this.#ledger.state;
    const ended = new Map<string, undefined>();
    const names = patterns.reduce((sum, pattern) => sum + pattern.split("/").length - 1, 0);
    const isCoarse = hasRule("commitBudget", this.#ledger.state) && names > liftNamesMax;
    for (const [name, { opened, base }] of stages) {
      if (opened >= number) continue;
      yield patterns.length;
      const isChanged = (pattern: string): boolean => {
        const { tree, path } = splitPattern(pattern);
        if (!treeCovers(tree, name)) return false;
        const entryIn = (root: Digest | undefined): Digest | undefined =>
          path === undefined || isCoarse ? root : this.#contentAt(root, path);
        return entryIn(this.#rootOf(name)) !== entryIn(base);
      };
      if (patterns.length === 0 || patterns.some(isChanged)) ended.set(name, undefined);
    }
    if (ended.size === 0) return;
    this.#ledger.state = {
      ...this.#ledger.state,
      stages: new Map([...stages].filter(([name]) => !ended.has(name))),
      trees: this.#store.edit(trees, ended)?.root,
    };
  }

  /** The most changes that {@link apply} may add to those of a list. A list that cannot continue its stage adds none. */
  mergedChangesMax(owner: UpdateRecord, { stage: link, tree }: ChangeList): number {
    const { state } = this.#ledger;
    const stage = link && state.stages.get(link.name);
    if (link === undefined || stage === undefined) return 0;
    if (hasRule("stageOwnerPays", state) && !this.#continues(owner, link, stage)) return 0;
    return stage.base === this.#rootOf(releasedTreeName(tree)) ? 0 : limits.stageMergeChangesMax;
  }

  #continues(
    owner: UpdateRecord,
    { follows }: NonNullable<ChangeList["stage"]>,
    stage: Stage,
  ): boolean {
    const isOwn = stage.publisher === owner.publisher && stage.terms === this.#terms(owner);
    return isOwn && stage.last === follows;
  }

  /**
   * Applies any list that {@link refusal} allows. One that continues a stage starts from the staging tree, into which it
   * first merges what others have published in the target since the last part.
   */
  *apply(
    { tree, stage: link, changes }: ChangeList,
    { onUnused, metered }: ApplyBudget,
  ): Steps<Applied | TooLarge> {
    const applying = (root: Digest | undefined, list: readonly Change[]) =>
      metered(applyingChanges(this.#store, root, list));
    const target = this.#rootOf(isStagingTreeName(tree) ? releasedTreeName(tree) : tree);
    if (link === undefined) return (yield* applying(target, changes)) ?? { kind: "too-large" };
    const roots = { before: this.#stage(link.name).base, after: target };
    const collected = yield* metered(collectingChanges(this.#store, roots, mergeMax));
    if (collected === undefined) return { kind: "too-large", merged: [] };
    const { changes: others, isComplete } = collected;
    const isWeighed = hasRule("commitBudget", this.#ledger.state);
    const weight = isWeighed ? yield* weighingChanges({ changes: others }) : 0;
    const paths = namedConflicts(others.map(({ path }) => path));
    if (!isComplete || weight > mergeMax.changes) return { kind: "conflict", paths };
    if (isWeighed && roots.before !== roots.after) onUnused(mergeMax.changes - weight);
    const merged = yield* applying(this.#rootOf(link.name), others);
    if (merged === undefined) return { kind: "too-large", merged: paths };
    if (merged.kind === "conflict") return merged;
    return (yield* applying(merged.root, changes)) ?? { kind: "too-large" };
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
      terms: this.#terms(owner),
      opened,
      last: owner.changes.digest,
      lastMs: history.at.tsMs,
      base,
      floorMs: Math.max(floorMs, yield* recordingPart(part, history)),
      createsTree: createsTree || base === undefined,
      // The writers compare an import with its source when they vote for a part.
      ...(owner.source !== undefined &&
        hasRule("importExpiry", this.#ledger.state) && {
          expiresMs: earlier?.expiresMs ?? history.at.tsMs + limits.pendingUpdateMs,
        }),
    };
  }

  /**
   * The other stages that end when a list is published: idle ones, and those of keys without rights; for a switch, the
   * publisher's earlier attempts for the tree; and for a first part, one of the publisher's if it has too many.
   */
  #obsolete({ publisher }: UpdateRecord, list: ChangeList): string[] {
    const { stages, policy, tsMs } = this.#ledger.state;
    const others = [...stages].filter(([name]) => name !== list.stage?.name);
    const isOver = ([, stage]: NamedStage): boolean =>
      stage.lastMs + limits.stageIdleMs < tsMs || !isActivePublisher(policy, stage.publisher, tsMs);
    const isAbandoned = ([, stage]: NamedStage): boolean =>
      stage.lastMs + limits.stageAbandonedMs < tsMs;
    const isSameTree = ([name]: NamedStage): boolean =>
      releasedTreeName(name) === releasedTreeName(list.tree);
    const ended = others.filter(isOver);
    const own = others.filter((entry) => entry[1].publisher === publisher && !isOver(entry));
    if (isStagingTreeName(list.tree)) {
      // A running update of another tree stays. Otherwise updates that are retried could evict one another forever.
      const evicted = own.find((entry) => isAbandoned(entry) || isSameTree(entry));
      if (evicted !== undefined && own.length >= limits.stagesPerPublisherMax) ended.push(evicted);
    } else if (list.stage !== undefined) ended.push(...own.filter(isSameTree).filter(isAbandoned));
    return ended.map(([name]) => name);
  }

  /** Parts are not checked again at the switch, so a stage continues only while this digest stays the same. */
  #terms(owner: UpdateRecord): Digest {
    const { policy, tsMs } = this.#ledger.state;
    const { source } = owner;
    const tree = releasedTreeName(owner.tree);
    const rules = signingRules(policy).filter(({ rule }) => rule.tree === tree);
    return sha256(
      encode([
        source === undefined ? null : [source.kind, source.url, source.observers],
        grantValue(policy, { ...owner, tree }, tsMs),
        rules.map(({ rule }) => rule.path.join("/")),
      ]),
    );
  }

  /** The root of the directory or the content of the file at a path. */
  #contentAt(root: Digest | undefined, path: string): Digest | undefined {
    const entry = lookup(this.#store, root, path.split("/"));
    if (entry?.kind === "directory") return entry.root;
    return entry?.kind === "file" ? entry.digest : undefined;
  }

  #stage(name: string): Stage {
    return defined(this.#ledger.state.stages.get(name), "a list continues only an open stage");
  }

  #rootOf(tree: string): Digest | undefined {
    const entry = lookup(this.#store, this.#ledger.state.trees, [tree]);
    return entry?.kind === "directory" ? entry.root : undefined;
  }
}
