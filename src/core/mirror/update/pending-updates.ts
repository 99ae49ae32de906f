import {
  type Author,
  assert,
  type Digest,
  defined,
  fromHex,
  Height,
  hasRule,
  limits,
  PublicKey,
  type Result,
} from "../../base/index.ts";
import { encode } from "../../codec/index.ts";
import { sha256Text, taggedDigest } from "../../crypto/index.ts";
import type { Executing, MirrorConfig, MirrorView, UnitWork } from "../execution.ts";
import { stateKeys } from "../keys.ts";
import type { OutcomeCode } from "../leaves.ts";
import type { Ledger } from "../ledger.ts";
import { encodeOutcome } from "../records.ts";
import { hourOf, type PendingUpdate, voteIdOf } from "../state.ts";
import type { EncodedChanges } from "../tree/encoded-changes.ts";
import { decideAdmission } from "./admission.ts";
import { awaitsBuilders, buildersDigest, buildersOf, isExpired } from "./builders.ts";
import { missingApprovals, type Policy, pruneQuotaUsage, quotaOf } from "./policy.ts";
import { readUpdate, type SignedUpdate, updateOf } from "./update.ts";

/** An honest writer orders an update without permission only if its grant has just ended. */
const unpermittedPerHourMax = 32;

interface PendingUpdatesDeps {
  readonly ledger: Ledger;
  readonly config: MirrorConfig;
  readonly view: MirrorView;
  /** Opens the execution unit of an update. Returns false if this attempt skips it. */
  readonly enterUnit: (update: PendingUpdate) => boolean;
  readonly leaveUnit: () => void;
}

interface FinishOptions {
  readonly conflicts?: readonly string[];
  /** The update is published at the height that the next published update creates. */
  readonly sharesNextHeight?: boolean;
}

/** The updates that are accepted and have no outcome yet, during one batch: admission, quotas, expiry and outcomes. */
export class PendingUpdates {
  readonly #deps: PendingUpdatesDeps;
  /** A copy of the state's `pending`. Bound: `pendingUpdatesMax`, plus one released update per embargo. */
  readonly #updates: Map<Digest, PendingUpdate>;
  /** A copy of this hour's quota usage, made when the batch first accepts an update. Bound: one count per publisher. */
  #quotaUsage: Map<PublicKey, number> | undefined;
  /** What votes must name → the update, made at the batch's first vote. Bound: the updates and their voided votes. */
  #idsByVote: Map<Digest, Digest> | undefined;

  constructor(deps: PendingUpdatesDeps) {
    this.#deps = deps;
    this.#updates = new Map(deps.ledger.state.pending);
  }

  /** In the order of acceptance. */
  get all(): ReadonlyMap<Digest, PendingUpdate> {
    return this.#updates;
  }

  get(id: Digest): PendingUpdate | undefined {
    return this.#updates.get(id);
  }

  has(id: Digest): boolean {
    return this.#updates.has(id);
  }

  /** Replaces a pending update. It keeps its position in the order of acceptance. */
  set(pending: PendingUpdate): void {
    this.#updates.set(pending.id, pending);
  }

  /** The pending update for which an availability vote counts. */
  votedFor(voteId: Digest): PendingUpdate | undefined {
    this.#idsByVote ??= new Map([...this.#updates.values()].map((one) => [voteIdOf(one), one.id]));
    const pending = this.get(this.#idsByVote.get(voteId) ?? voteId);
    return pending && voteIdOf(pending) === voteId ? pending : undefined;
  }

  /** Discards the availability votes of an update, also those that are not ordered yet. The writers then vote again. */
  voidVotes(update: SignedUpdate): undefined {
    const { noticedSince: _, ...pending } = defined(this.get(update.id), "a pending update");
    const { ledger } = this.#deps;
    // It depends on this batch, so that no writer can vote in advance.
    const { digest } = ledger.state.commit;
    const voteId = taggedDigest("held", encode([voteIdOf(pending), digest].map(fromHex)));
    this.set({ ...pending, heldBy: new Set(), voteId });
    this.#idsByVote?.set(voteId, pending.id);
    ledger.events.push({ type: "accepted", update, author: undefined });
  }

  /** Notes in every pending update that a notice was added at this height. */
  onNotice(height: number): void {
    for (const pending of [...this.#updates.values()])
      if (pending.noticedSince === undefined) this.set({ ...pending, noticedSince: height });
  }

  /** Removes an update without an outcome, so that it can be submitted again. Returns false if it was not pending. */
  discard(id: Digest): boolean {
    return this.#updates.delete(id);
  }

  assertBounded(): void {
    assert(
      this.#updates.size <= limits.pendingUpdatesMax + limits.embargoesMax,
      "pending updates are bounded",
    );
  }

  /** Whether an update is pending or already has an outcome. */
  isKnown(id: Digest): boolean {
    return this.has(id) || this.#deps.ledger.get(stateKeys.update(id)) !== undefined;
  }

  /** Whether enough writers store an update's content and enough publishers have signed it. */
  isReady({ record }: Pick<SignedUpdate, "record">, pending: PendingUpdate): boolean {
    const { ledger, config } = this.#deps;
    const observers = record.source?.observers ?? 0;
    const isHeld = pending.heldBy.size >= Math.max(config.heldQuorum, observers);
    return isHeld && missingApprovals(ledger.state.policy, pending, ledger.state) === 0;
  }

  /** Reads a new update, and checks its signature and that it is for an accepted group. Error codes: as `readUpdate`. */
  verify(wire: Uint8Array): Result<SignedUpdate> {
    const { ledger, config } = this.#deps;
    return readUpdate(wire, new Set([...config.groups, ...ledger.state.origins]), config.verifier);
  }

  /** Returns the signed record of a pending update. */
  decode(pending: PendingUpdate): SignedUpdate {
    const update = readUpdate(pending.wire, undefined, this.#deps.config.verifier);
    assert(update.ok, "a pending update was read before");
    assert(update.value.id === pending.id, "a pending update keeps its identity");
    return update.value;
  }

  /** Returns the change list of an update. Suspends execution until the view has it. */
  *loadChanges({ id, record }: Pick<SignedUpdate, "id" | "record">): Executing<EncodedChanges> {
    for (;;) {
      const list = this.#deps.view.changes(record.changes.digest);
      if (list !== undefined) {
        const { isListUnread, ...pending } = defined(this.get(id), "a pending update");
        if (isListUnread) this.set(pending);
        return list;
      }
      yield { changes: record.changes, update: id };
    }
  }

  get #marksUnread(): Pick<PendingUpdate, "isListUnread"> {
    return hasRule("markedRefusals", this.#deps.ledger.state) ? { isListUnread: true } : {};
  }

  /** Runs work that may finish an update, as an execution unit. If the unit is skipped, refuses the update instead. */
  *runUnit(pending: PendingUpdate, work: UnitWork): Executing<void> {
    if (this.#deps.enterUnit(pending)) yield* work() ?? [];
    else if (this.has(pending.id)) this.#refuseSkipped(pending);
    this.#deps.leaveUnit();
  }

  /** Leaves the tree name and source out of the log leaf: they may be what made execution throw. */
  #refuseSkipped({ id, wire }: PendingUpdate): void {
    const { source: _, ...record } = defined(updateOf(wire), "a pending update can be read");
    this.finish({ id, wire, record: { ...record, tree: "" } }, "refused");
  }

  /** Accepts an update if capacity and its publisher's quota allow. The updates in `exempt` take no capacity. */
  *accept(update: SignedUpdate, author: Author, exempt: ReadonlySet<Digest>): Executing<void> {
    const { publisher } = update.record;
    const counted = [...this.#updates.values()].filter(({ id }) => !exempt.has(id));
    const admission = decideAdmission(publisher, counted);
    if (!admission.isAdmitted) return this.finish(update, "busy");
    // Every host verifies the shares of an embargo.
    const perHourMax = update.record.embargo === undefined ? undefined : 100;
    if (!this.consumeQuota(publisher, perHourMax)) return this.finish(update, "over-quota");
    const { evicted } = admission;
    if (evicted !== undefined)
      yield* this.runUnit(evicted, () => this.finish(this.decode(evicted), "busy"));
    this.add(update, { heldBy: [], approvedBy: [publisher] });
    this.#deps.ledger.events.push({ type: "accepted", update, author });
  }

  /** Refuses a new update that lacks permission. Anybody can sign one, so its outcome is charged to the writer. */
  refuseUnpermitted(update: SignedUpdate, author: Author): void {
    const { ledger } = this.#deps;
    if (hasRule("boundedRepeats", ledger.state)) {
      const account = PublicKey(sha256Text(`writer ${author}`));
      const hasRoom = ledger.state.quotaUsage.updates.size < limits.publishersMax;
      if (!hasRoom || !this.consumeQuota(account, unpermittedPerHourMax))
        return ledger.ignore("NOT_PERMITTED", author);
    }
    this.finish(update, "not-permitted");
  }

  /** Makes an update pending, without checking capacity or quota and without an event. */
  add(
    { id, wire, record }: SignedUpdate,
    votes: { readonly heldBy: readonly Author[]; readonly approvedBy: readonly PublicKey[] },
  ): PendingUpdate {
    const pending = {
      id,
      publisher: record.publisher,
      wire,
      acceptedMs: this.#deps.ledger.state.tsMs,
      heldBy: new Set(votes.heldBy),
      approvedBy: new Set(votes.approvedBy),
      ...this.#marksUnread,
    };
    this.#updates.set(id, pending);
    return pending;
  }

  /**
   * Charges a record to its publisher's hourly quota. Returns false if the quota is used up. A costly record takes so
   * much of the quota that at most `perHourMax` of its kind fit.
   */
  consumeQuota(publisher: PublicKey, perHourMax: number = Number.POSITIVE_INFINITY): boolean {
    const { ledger } = this.#deps;
    const { quotaUsage, policy, tsMs } = ledger.state;
    const hour = hourOf(tsMs);
    this.#quotaUsage ??= new Map(quotaUsage.hour === hour ? quotaUsage.updates : []);
    const quota = quotaOf(policy, publisher);
    const before = this.#quotaUsage.get(publisher) ?? 0;
    const count = before + Math.max(1, Math.ceil(quota / perHourMax));
    if (count > quota) return false;
    if (before === 0) pruneQuotaUsage(this.#quotaUsage, policy);
    this.#quotaUsage.set(publisher, count);
    assert(this.#quotaUsage.size <= limits.publishersMax, "all counts fit into an encoded state");
    ledger.state = { ...ledger.state, quotaUsage: { hour, updates: this.#quotaUsage } };
    return true;
  }

  /** Refuses the updates that have been pending for too long, except those in `exempt`. */
  *expire(exempt: ReadonlySet<Digest>): Executing<void> {
    const { state } = this.#deps.ledger;
    for (const pending of [...this.#updates.values()]) {
      const isDue = isExpired(pending, state);
      if (!isDue && !hasRule("builders", state)) return;
      if (!isDue || exempt.has(pending.id)) continue;
      yield* this.runUnit(pending, () => this.finish(this.decode(pending), "expired"));
    }
  }

  /** Refuses the updates that lacked approvals under an earlier policy, and need none now, except those in `exempt`. */
  *refuseWaived(policy: Policy, exempt: ReadonlySet<Digest>): Executing<void> {
    const { state } = this.#deps.ledger;
    if (!hasRule("waivedApprovals", state)) return;
    const before = { ...state, policy };
    for (const pending of [...this.#updates.values()]) {
      if (exempt.has(pending.id) || pending.signatureWait !== undefined) continue;
      if (awaitsBuilders(pending, before) && !awaitsBuilders(pending, state))
        yield* this.runUnit(pending, () => this.finish(this.decode(pending), "not-permitted"));
    }
  }

  /** Refuses the unapproved updates with the same change list that the builders of a published update submitted. */
  refuseDuplicates({ changes }: SignedUpdate["record"], builders: readonly PublicKey[]): void {
    if (builders.length === 0) return;
    for (const other of [...this.#updates.values()]) {
      if (!builders.includes(other.publisher) || other.signatureWait !== undefined) continue;
      if (!awaitsBuilders(other, this.#deps.ledger.state)) continue;
      const record = updateOf(other.wire);
      if (record?.changes.digest === changes.digest && record.embargo === undefined)
        this.finish({ ...other, record }, "conflict");
    }
  }

  /** The builders of a pending update; none if its grant needs one signature. */
  builders(id: Digest): readonly PublicKey[] {
    const pending = this.get(id);
    return pending === undefined ? [] : buildersOf(pending, this.#deps.ledger.state);
  }

  /** Records the outcome of an update in the transparency log and the store. Publishing raises the height. */
  finish(
    update: Pick<SignedUpdate, "id" | "wire" | "record">,
    outcome: OutcomeCode,
    { conflicts = [], sharesNextHeight = false }: FinishOptions = {},
  ): undefined {
    const { ledger } = this.#deps;
    assert(conflicts.length === 0 || outcome === "conflict", "only a conflict names paths");
    assert(!ledger.writes.has(stateKeys.update(update.id)), "an update finishes once");
    const isPublished = outcome === "published";
    const height = isPublished ? Height(ledger.state.height + 1) : Height(0);
    const { publisher, tree, changes, source } = update.record;
    const builders = isPublished ? this.builders(update.id) : [];
    if (builders.length > 0)
      ledger.append({
        kind: "change",
        id: buildersDigest(update.id, builders),
        outcome,
        height: Height(0),
      });
    const isListUnread = this.has(update.id)
      ? this.get(update.id)?.isListUnread
      : this.#marksUnread.isListUnread;
    this.#updates.delete(update.id);
    const leaf = ledger.append({
      kind: "update",
      id: update.id,
      publisher,
      tree,
      changes: changes.digest,
      outcome,
      height,
      conflicts,
      source: source === undefined ? "" : `${source.kind} ${source.url}`,
    });
    const record = {
      outcome,
      height,
      leaf,
      conflicts,
      wire: update.wire,
      ...(builders.length > 0 && { builders }),
      ...(isListUnread && { isListUnread }),
    };
    ledger.writes.set(stateKeys.update(update.id), encodeOutcome(record));
    if (isPublished && !sharesNextHeight)
      ledger.raiseHeight({
        by: update.id,
        tree,
        changes: changes.digest,
        changesBytes: changes.bytes,
      });
    const isRaised = ledger.state.height === height;
    assert(!isPublished || isRaised === !sharesNextHeight, "the new height is recorded");
    ledger.events.push({ type: "finished", id: update.id, outcome, height });
  }
}
