import {
  type Author,
  assert,
  bigEndian,
  type Digest,
  equalBytes,
  fromHex,
  Height,
  hasRule,
  KeySpaceMap,
} from "../base/index.ts";
import { configurationDigest, type EpochConfiguration, nextStartMs } from "../committee/index.ts";
import { append, rootOf } from "../crypto/index.ts";
import type { MirrorEvent, MirrorView } from "./execution.ts";
import type { HostEffect } from "./governance/convictions.ts";
import { stateKeys } from "./keys.ts";
import { encodeLeaf, type LogLeaf, stateDigest } from "./leaves.ts";
import {
  type DueRecord,
  decodeHeightRecord,
  encodeDue,
  encodeHeightRecord,
  type HeightRecord,
} from "./records.ts";
import type { SkipLeaf, Skipped } from "./skips.ts";
import type { MirrorState } from "./state.ts";
import { policyDigest } from "./update/policy.ts";

/** Events that a client waits to see certified. They make a checkpoint due at once. Bound: a constant. */
const awaitedEvents: ReadonlySet<MirrorEvent["type"]> = new Set([
  "finished",
  "convicted",
  "share-fault",
  "snapshot-named",
  "joint-key",
  "skipped",
]);
/** Order time between two checkpoints when only application messages flow. */
const checkpointEveryMs = 1000;

/** Returns the transparency log with one more leaf, and the writes that store the leaf and its hashes. */
export function withLeaf(
  log: MirrorState["log"],
  leaf: LogLeaf,
): { readonly log: MirrorState["log"]; readonly writes: ReadonlyMap<string, Uint8Array> } {
  const bytes = encodeLeaf(leaf);
  const { frontier, stored } = append(log, bytes);
  const writes = new Map([[stateKeys.leaf(log.size), bytes]]);
  for (const { level, index, hash } of stored) writes.set(stateKeys.hash(level, index), hash);
  return { log: frontier, writes };
}

/** Collects the effects of one batch: the new state, writes to the store, and events. They take effect atomically. */
export class Ledger {
  /**
   * Bound: the writes of one batch, which `PublishingBudget` limits to the network's budget of a commit per publisher,
   * and twice that in total.
   */
  readonly writes: Map<string, Uint8Array | undefined> = new KeySpaceMap();
  /** Bound: a few events per message of one commit (`commitBytesMax`). */
  readonly events: MirrorEvent[] = [];
  readonly #view: MirrorView;
  readonly #configuration: Digest | undefined;
  /** The state before the batch. */
  readonly #before: MirrorState;
  /** Kind of the last leaf that this batch appended. */
  #lastLeaf: LogLeaf["kind"] | undefined;
  state: MirrorState;

  /** `configuration`: digest of the epoch's configuration; `undefined` in the first epoch. */
  constructor(state: MirrorState, view: MirrorView, configuration: Digest | undefined) {
    this.state = state;
    this.#before = state;
    this.#view = view;
    this.#configuration = configuration;
  }

  /** Checks the values that must never decrease within a batch. */
  #assertInvariants(): void {
    const before = this.#before;
    const { log, height, policy, opinions, origins, readerProofs, appends } = this.state;
    const hasLeaves = log.size > before.log.size;
    assert(hasLeaves === (this.#lastLeaf !== undefined), "only the ledger appends leaves");
    assert(log.size >= height, "every height has a leaf");
    assert(policy.version >= before.policy.version, "the policy version never decreases");
    assert(opinions.size >= before.opinions.size, "opinions are replaced, never removed");
    assert(origins.size >= before.origins.size, "an admitted group stays admitted");
    assert(readerProofs.size >= before.readerProofs.size, "a reporter keeps its slots");
    assert(appends >= before.appends, "the count of client records never decreases");
  }

  get(key: string): Uint8Array | undefined {
    return this.writes.has(key) ? this.writes.get(key) : this.#view.get(key);
  }

  /** Writes a sharing or a seal. Hosts erase their old shares once a checkpoint covers the change. */
  writeSharing(key: string, value: Uint8Array | undefined): void {
    const none = new Uint8Array(0);
    if (
      hasRule("certifiedResharing", this.state) &&
      !equalBytes(this.get(key) ?? none, value ?? none)
    )
      this.writes.set(stateKeys.sharingsChanged, bigEndian(this.state.commit.index, 6));
    this.writes.set(key, value);
  }

  append(leaf: LogLeaf): number {
    this.#lastLeaf = leaf.kind;
    const index = this.state.log.size;
    const { log, writes } = withLeaf(this.state.log, leaf);
    for (const [key, value] of writes) this.writes.set(key, value);
    this.state = { ...this.state, log };
    this.#assertInvariants();
    return index;
  }

  /** Applies the effect of an ordered message about a host. */
  applyHostEffect(effect: Extract<HostEffect, { kind: "taken" }>): void {
    assert(effect.state.log === this.state.log, "only the ledger appends to the log");
    assert(effect.state.height === this.state.height, "no message about a host raises the height");
    assert(effect.leaf !== undefined || effect.writes === undefined, "writes name their leaf");
    this.state = effect.state;
    const leaf = effect.leaf === undefined ? 0 : this.append(effect.leaf);
    for (const [key, value] of effect.writes?.(leaf) ?? []) this.writes.set(key, value);
    this.events.push(effect.event);
    this.#assertInvariants();
  }

  ignore(code: string, author: Author): void {
    this.events.push({ type: "ignored", code, author });
  }

  /** Records that this batch left out a unit. */
  recordSkip({ unit, cause }: Skipped, epoch: number): void {
    const { commit, tsMs } = this.state;
    const skip: SkipLeaf = { ...unit, kind: "skip", epoch, commit, tsMs };
    this.writes.set(stateKeys.skip(this.append(skip)), encodeLeaf(skip));
    this.events.push({ type: "skipped", skip, cause });
  }

  /** Raises the height: appends a leaf for the state after this change, and records its cause. */
  raiseHeight(cause: Pick<HeightRecord, "by" | "tree" | "changes" | "changesBytes">): void {
    const { tsMs, trees, policy } = this.state;
    const height = Height(this.state.height + 1);
    this.state = { ...this.state, height };
    assert(this.get(stateKeys.height(height)) === undefined, "a height is made once");
    assert(
      (cause.tree === "") === (cause.changes === undefined),
      "only a policy change names no tree",
    );
    const leaf = this.#appendState();
    const record: HeightRecord = {
      height,
      trees,
      policy: policyDigest(policy),
      tsMs,
      leaf,
      ...cause,
    };
    this.writes.set(stateKeys.height(height), encodeHeightRecord(record));
    this.events.push({ type: "height", record });
  }

  #appendState(): number {
    const { height, trees, policy, tsMs } = this.state;
    const configuration = this.#configuration;
    const state = stateDigest({ height, trees, policy: policyDigest(policy), configuration });
    return this.append({ kind: "state", height, state, tsMs });
  }

  /**
   * Stores the policy's digest if it differs from the one at this height. A new epoch may have other administrators.
   */
  #recordPolicyIfChanged(): void {
    const { height, policy } = this.state;
    const stored = this.get(stateKeys.height(height));
    const record = stored === undefined ? undefined : decodeHeightRecord(stored);
    const digest = policyDigest(policy);
    if (!record?.ok || record.value.policy !== digest)
      this.writes.set(stateKeys.latestPolicy(height), fromHex(digest));
  }

  /** Ends the epoch with this commit. Appends a leaf that names the next configuration, and returns its index. */
  #endEpoch(next: EpochConfiguration): number {
    const { commit, membership } = this.state;
    const tsMs = nextStartMs(membership, this.state.tsMs);
    const { epoch } = next;
    const leaf = this.append({
      kind: "epoch",
      epoch,
      configuration: configurationDigest(next),
      commit,
      tsMs,
    });
    this.events.push({ type: "epoch-ended", next, leaf });
    return leaf;
  }

  /**
   * Makes a checkpoint due if the epoch ends, a client waits for one, or the last one is old. All hosts choose the same
   * sizes of the log, so that their cosignatures match (`dag.md` §13).
   */
  checkpoint(): void {
    const { tsMs, checkpointMs, membership } = this.state;
    const end = membership.next === undefined ? undefined : this.#endEpoch(membership.next);
    const isAwaited =
      end !== undefined ||
      this.writes.has(stateKeys.sharingsChanged) ||
      this.events.some(({ type }) => awaitedEvents.has(type));
    if (!isAwaited && tsMs < checkpointMs + checkpointEveryMs) return;
    // A certified log ends with the state, so a client notices when it is shown an older state as the newest.
    if (this.#lastLeaf !== "state") {
      this.#appendState();
      this.#recordPolicyIfChanged();
    }
    const isClosing = end === undefined || this.state.log.size === end + 2;
    assert(isClosing, "only the state follows the leaf that ends an epoch");
    const due: DueRecord = {
      size: this.state.log.size,
      root: rootOf(this.state.log),
      height: this.state.height,
      commit: this.state.commit.index,
    };
    assert(this.get(stateKeys.due(due.size)) === undefined, "a size of the log is due once");
    this.state = { ...this.state, checkpointMs: tsMs };
    this.writes.set(stateKeys.due(due.size), encodeDue(due));
    this.events.push({ type: "checkpoint-due", due });
  }
}
