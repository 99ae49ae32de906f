import {
  type Author,
  assert,
  bigEndian,
  type Digest,
  defined,
  Height,
  limits,
  type PublicKey,
} from "../base/index.ts";
import { encode } from "../codec/index.ts";
import { configurationDigest } from "../committee/index.ts";
import { type Appended, onAppend, readAppend } from "./append.ts";
import { isReleased } from "./embargo/embargo-terms.ts";
import { Embargoes, isEditAllowed, type Released } from "./embargo/embargoes.ts";
import type {
  Executed,
  MirrorConfig,
  MirrorView,
  MissingChanges,
  OrderedBatch,
  OrderedMessage,
} from "./execution.ts";
import { Administration } from "./governance/administration.ts";
import {
  type AboutHost,
  onEvidence,
  onOpinion,
  onOrigin,
  onPardon,
} from "./governance/convictions.ts";
import { stateKeys } from "./keys.ts";
import type { OutcomeCode } from "./leaves.ts";
import { Ledger } from "./ledger.ts";
import { encodeOutcome } from "./records.ts";
import type { SkipSet } from "./skip-set.ts";
import type { BatchTask } from "./skips.ts";
import { hourOf, type MirrorState, type PendingUpdate, waitedMs } from "./state.ts";
import { JointKeys } from "./threshold/dkg.ts";
import { onShareKeys } from "./threshold/share-keys.ts";
import {
  isJointKey,
  isOwnConflict,
  rulesInForce,
  unsignedUntil,
} from "./threshold/signature-wait.ts";
import type { SignedTogether } from "./threshold/signings.ts";
import type { ChangeList } from "./tree/changes.ts";
import { DirectoryStore } from "./tree/directory.ts";
import type { NodeReader } from "./tree/directory-node.ts";
import type { EncodedChanges } from "./tree/encoded-changes.ts";
import { isPlainTreeName, isTreeName, unsealedTreeName } from "./tree/path.ts";
import { recordingHistory } from "./tree/path-history.ts";
import { applyingChanges } from "./tree/tree.ts";
import { PublishingBudget } from "./update/commit-budget.ts";
import { roomFor } from "./update/pending.ts";
import {
  forbiddenPath,
  makeRoomFor,
  mayApprove,
  mayWrite,
  missingApprovals,
  type Policy,
  quotaOf,
  withApproval,
} from "./update/policy.ts";
import {
  messageKinds,
  readApproval,
  readHeld,
  readUpdate,
  type SignedUpdate,
  signedIn,
  type UpdateRecord,
  updateOf,
} from "./update/update.ts";
import type { WriteCheck } from "./write-check.ts";

/** Work that every message counts as, in the units of `Steps`: the verification of one signature. */
const messageWork = 10;

/** Steps that yield the work done since the last one, or a change list that the view must have before they continue. */
export type Executing<T> = Generator<number | MissingChanges, T, undefined>;

/** The work of one unit, in steps or at once. */
type Work = (() => Executing<void>) | (() => void);

/** What an attempt works with. */
interface AttemptOptions {
  readonly view: MirrorView;
  readonly config: MirrorConfig;
  readonly skips: SkipSet;
  /** Checks the writes after each unit; `undefined` unless an earlier attempt wrote something unreadable. */
  readonly unitCheck: WriteCheck | undefined;
}

/** One attempt to execute a batch that orders something. `guard.ts` starts another one if it throws. */
export class Execution {
  readonly #skips: SkipSet;
  readonly #unitCheck: WriteCheck | undefined;
  readonly #batch: OrderedBatch;
  readonly #view: MirrorView;
  readonly #config: MirrorConfig;
  readonly #ledger: Ledger;
  readonly #embargoes: Embargoes;
  readonly #joint: JointKeys;
  /** The policy before this batch. */
  readonly #policyBefore: Policy;
  /** Bound: one call: one per client record in one commit (`commitBytesMax`). */
  readonly #appends: (Appended | undefined)[] = [];
  readonly #store: DirectoryStore;
  /** Bound: one call: a copy of the state's `pending` (`pendingUpdatesMax`). */
  readonly #pending: Map<Digest, PendingUpdate>;
  /**
   * Updates accepted this hour, by publisher; `undefined` until this batch accepts one. Bound: one batch: a copy of the
   * hour's counts, one per publisher.
   */
  #taken: Map<PublicKey, number> | undefined;
  readonly #room = new PublishingBudget();

  constructor(state: MirrorState, batch: OrderedBatch, use: AttemptOptions) {
    this.#skips = use.skips;
    this.#unitCheck = use.unitCheck;
    this.#ledger = new Ledger(state, use.view, use.config.configurationDigest);
    this.#batch = batch;
    this.#view = use.view;
    this.#config = use.config;
    this.#pending = new Map(state.pending);
    this.#policyBefore = state.policy;
    this.#embargoes = new Embargoes(this.#ledger, use.config);
    this.#joint = new JointKeys(this.#ledger, use.config);
    const read: NodeReader = (root) => this.#ledger.get(stateKeys.node(root));
    this.#store = new DirectoryStore(read, (root, node) =>
      this.#ledger.writes.set(stateKeys.node(root), node),
    );
  }

  /** What holds between two messages of the batch. */
  #assertInvariants(): void {
    const { commit, tsMs, membership } = this.#ledger.state;
    assert(commit.index === this.#batch.index, "the state is that of the batch in progress");
    assert(tsMs === this.#batch.tsMs, "all messages of a batch have its time");
    assert(membership.next === undefined, "an epoch ends after the last message of a batch");
    assert(
      this.#pending.size <= limits.pendingUpdatesMax + limits.embargoesMax,
      "pending updates are bounded",
    );
  }

  *execute(): Executing<Executed> {
    const { index, digest, tsMs } = this.#batch;
    this.#ledger.state = { ...this.#ledger.state, commit: { index, digest }, tsMs };
    this.#ledger.append({ kind: "commit", index, digest, tsMs });
    // The network may have been quiet for long. Expire first, so that this commit completes no update that is too old.
    yield* this.#task("expiry", () => this.#expire());
    yield* this.#task("embargo-ends", () => this.#embargoes.end());
    yield* this.#executeMessages();
    // An update may have changed the time of its embargo to an earlier one.
    yield* this.#task("embargo-ends", () => this.#embargoes.end());
    yield* this.#task("threshold-keys", () => this.#joint.advance());
    yield* this.#task("releases", () => this.#publishReleased());
    yield* this.#task("unsigned-updates", () => this.#publishUnsigned());
    yield* this.#task("releases", () => this.#releaseNext());
    yield* this.#task("epoch-end", () => this.#endEpochIfDue());
    for (const skipped of this.#skips.reached)
      this.#ledger.recordSkip(skipped, this.#config.configuration.epoch);
    this.#ledger.checkpoint();
    const { writes, events } = this.#ledger;
    return { state: this.#state, writes, events, appends: this.#appends };
  }

  get #state(): MirrorState {
    return { ...this.#ledger.state, pending: this.#pending };
  }

  *#executeMessages(): Executing<void> {
    const { index, applications, messages } = this.#batch;
    const { messages: before, appends: turn } = this.#ledger.state;
    // The plain messages of a commit get their indexes before the client records.
    this.#ledger.state = { ...this.#ledger.state, messages: before + applications };
    for (const message of messages) {
      yield messageWork;
      if (this.#skips.enter({ message })) yield* this.#onMessage(message);
      else if (message.kind === messageKinds.append) this.#appends.push(undefined);
      this.#assertInvariants();
      this.#leaveUnit();
    }
    const taken = this.#appends.filter((place) => place?.isNew === true).length;
    assert(this.#ledger.state.appends === turn + taken, "each new record takes one turn");
    assert(this.#ledger.state.messages >= before + applications, "message indexes only rise");
    if (this.#ledger.state.messages > before)
      this.#ledger.writes.set(stateKeys.messages(before), bigEndian(index, 6));
    if (this.#appends.length > 0)
      this.#ledger.writes.set(stateKeys.appended(index), this.#newAppends());
  }

  /** Runs a task of the batch, unless it is skipped. */
  *#task(task: BatchTask, work: Work): Executing<void> {
    if (this.#skips.enter({ task })) yield* work() ?? [];
    this.#leaveUnit();
  }

  /** Runs work that may finish a pending update. If the update is skipped, refuses it instead. */
  *#withUpdate(update: PendingUpdate, work: Work): Executing<void> {
    if (this.#skips.enter({ update })) yield* work() ?? [];
    else if (this.#pending.has(update.id)) this.#refuseSkipped(update);
    this.#leaveUnit();
  }

  #leaveUnit(): void {
    this.#unitCheck?.verifyUnit({ state: this.#state, writes: this.#ledger.writes });
    this.#skips.leave();
  }

  /** Refuses an update without its tree name and source in the leaf: they may be what made execution throw. */
  #refuseSkipped({ id, wire }: PendingUpdate): void {
    const { source: _, ...record } = defined(updateOf(wire), "a pending update can be read");
    this.#finish({ id, wire, record: { ...record, tree: "" } }, "refused");
  }

  #releaseNext(): void {
    for (const released of this.#embargoes.open((id) => this.#pending.has(id)))
      this.#release(released);
  }

  #endEpochIfDue(): void {
    new Administration(this.#ledger, this.#config).endIfDue();
    const { next } = this.#ledger.state.membership;
    // The checkpoint needs this digest, and cannot be skipped.
    if (next !== undefined) configurationDigest(next);
  }

  /** Publishes an update if enough writers hold it and enough publishers signed it. */
  *#publishIfReady(pending: PendingUpdate): Executing<void> {
    const update = this.#pendingUpdate(pending);
    if (this.#isReady(update, pending)) yield* this.#publish(update);
  }

  *#onMessage(message: OrderedMessage): Executing<void> {
    // Only proofs may be longer. Records of the other kinds are stored whole and served to others.
    if (message.kind !== messageKinds.evidence && message.bytes.length > limits.messageBytesMax) {
      if (message.kind === messageKinds.append) this.#appends.push(undefined);
      return this.#ledger.ignore("MESSAGE_TOO_LONG", message.author);
    }
    switch (message.kind) {
      case messageKinds.update:
        return yield* this.#onUpdate(message);
      case messageKinds.held:
        return yield* this.#onHeld(message);
      case messageKinds.approval:
        return yield* this.#onApproval(message);
      case messageKinds.share:
        return yield* this.#embargoes.onShare(message);
      case messageKinds.joint:
        return yield* this.#onJoint(message);
      case messageKinds.shareKeys:
        return onShareKeys(message, this.#ledger, this.#config);
      case messageKinds.policy:
        return new Administration(this.#ledger, this.#config).onPolicy(message);
      case messageKinds.change:
      case messageKinds.freshKeys:
      case messageKinds.ready:
      case messageKinds.erased:
      case messageKinds.timeUp:
      case messageKinds.transferred:
        return new Administration(this.#ledger, this.#config).onMembership(message);
      case messageKinds.opinion:
        return this.#onHost(message, onOpinion(message.bytes, message.author, this.#hostContext));
      case messageKinds.evidence:
        return this.#onHost(message, onEvidence(message.bytes, message.author, this.#hostContext));
      case messageKinds.pardon:
        return this.#onHost(message, onPardon(message.bytes, this.#config, this.#hostContext));
      case messageKinds.origin:
        return this.#onHost(message, onOrigin(message.bytes, this.#hostContext));
      case messageKinds.append:
        return this.#onAppend(message);
      default:
        return this.#ledger.ignore("UNKNOWN_MESSAGE", message.author);
    }
  }

  #onAppend({ bytes, author }: OrderedMessage): void {
    const read = readAppend(bytes, this.#config.group, this.#config.verifier);
    const { state } = this.#ledger;
    const { messages: next, appends: turn } = state;
    const get = (key: string): Uint8Array | undefined => this.#ledger.get(key);
    const done = read.ok ? onAppend(read.value.record, { get, state }) : read;
    this.#appends.push(done.ok ? done.value.place : undefined);
    if (!done.ok) return this.#ledger.ignore(done.error.code, author);
    const { place, writes, forgottenMs } = done.value;
    if (!place.isNew) return this.#ledger.ignore("REPEATED_APPEND", author);
    assert(place.first === next, "message indexes have no gaps");
    for (const [key, value] of writes) this.#ledger.writes.set(key, value);
    const messages = next + place.count;
    this.#ledger.state = { ...state, messages, appends: turn + 1, forgottenMs };
  }

  /** One byte for each client record of this batch: 1 if it was new, 0 if it was repeated or refused. */
  #newAppends(): Uint8Array {
    assert(this.#appends.length <= this.#batch.messages.length, "a message is one record at most");
    return Uint8Array.from(this.#appends, (place) => Number(place?.isNew === true));
  }

  get #hostContext(): Parameters<typeof onEvidence>[2] {
    const { court } = this.#config;
    return { state: this.#ledger.state, get: (key) => this.#ledger.get(key), court };
  }

  #onHost({ author }: OrderedMessage, about: AboutHost): void {
    if (about.kind === "ignored") return this.#ledger.ignore(about.code, author);
    this.#ledger.take(about);
  }

  /** Groups whose publishers' records are accepted. */
  get #groups(): ReadonlySet<Digest> {
    return new Set([...this.#config.groups, ...this.#ledger.state.origins]);
  }

  #isKnown(id: Digest): boolean {
    return this.#pending.has(id) || this.#ledger.get(stateKeys.update(id)) !== undefined;
  }

  *#onUpdate({ bytes, author }: OrderedMessage): Executing<void> {
    const read = readUpdate(bytes, this.#groups, this.#config.verifier);
    if (!read.ok) return this.#ledger.ignore(read.error.code, author);
    const update = read.value;
    // As older releases do.
    if (update.record.embargo !== undefined && !this.#hasEmbargoes)
      return this.#ledger.ignore("MALFORMED_SHAPE", author);
    if (isReleased(update.record) || isJointKey(this.#ledger.state, update.record.publisher))
      return this.#ledger.ignore("NOT_PERMITTED", author);
    if (this.#isKnown(update.id)) return this.#ledger.ignore("DUPLICATE_UPDATE", author);
    if (!this.#isPermitted(update)) return this.#finish(update, "not-permitted");
    yield* this.#accept(update, author);
  }

  /** Accepts an update if there is room for it. */
  *#accept(update: SignedUpdate, author: Author): Executing<void> {
    const { publisher } = update.record;
    const released = this.#embargoes.released;
    const room = roomFor(
      publisher,
      [...this.#pending.values()].filter(({ id }) => !released.has(id)),
    );
    if (!room.isThere) return this.#finish(update, "busy");
    if (!this.#consumeQuota(update.record)) return this.#finish(update, "over-quota");
    const evicted = room.leaves;
    if (evicted !== undefined)
      yield* this.#withUpdate(evicted, () => this.#finish(this.#pendingUpdate(evicted), "busy"));
    this.#await(update, { author, approvedBy: [publisher] });
  }

  #await(
    update: SignedUpdate,
    by: { readonly author: Author | undefined; readonly approvedBy: readonly PublicKey[] },
  ): void {
    const { id, wire, record } = update;
    this.#pending.set(id, {
      ...{ id, publisher: record.publisher, wire, acceptedMs: this.#ledger.state.tsMs },
      ...{ heldBy: new Set(), approvedBy: new Set(by.approvedBy) },
    });
    this.#ledger.events.push({ type: "accepted", update, author: by.author });
  }

  /** Accepts the next update that an ended embargo releases. */
  #release({ embargo, updates, approvedBy }: Released): void {
    for (const wire of updates) {
      const update = readUpdate(wire, this.#groups, this.#config.verifier);
      if (!update.ok || !this.#isReleasable(update.value, embargo))
        return this.#embargoes.spoiled(embargo);
      if (this.#isKnown(update.value.id)) continue;
      this.#embargoes.release(embargo, update.value.id);
      return this.#await(update.value, { author: undefined, approvedBy });
    }
    this.#embargoes.release(embargo, undefined);
  }

  /** Publishes released updates that had no room or no right before. */
  *#publishReleased(): Executing<void> {
    for (const embargo of this.#ledger.state.embargoes.values()) {
      const { policy, tsMs } = this.#ledger.state;
      const pending = embargo.awaited && this.#pending.get(embargo.awaited);
      if (!pending || pending.heldBy.size < this.#config.heldQuorum) continue;
      if (!mayWrite(policy, embargo, tsMs)) continue;
      yield* this.#withUpdate(pending, () => this.#publishIfReady(pending));
    }
  }

  *#onJoint(message: OrderedMessage): Executing<void> {
    // As older releases do.
    if (!this.#config.hasJointKeys(this.#ledger.state))
      return this.#ledger.ignore("UNKNOWN_MESSAGE", message.author);
    const signed = yield* this.#joint.onWord(message);
    if (signed !== undefined) yield* this.#publishTogether(signed, message.author);
  }

  /** Publishes what the writers signed together. Those who signed hold all of it. */
  *#publishTogether({ body, signature, signers }: SignedTogether, author: Author): Executing<void> {
    const update = readUpdate(encode([body, signature]), this.#groups, this.#config.verifier);
    if (!update.ok) return this.#ledger.ignore(update.error.code, author);
    const { id, record, wire } = update.value;
    if (this.#isKnown(id)) return this.#ledger.ignore("DUPLICATE_UPDATE", author);
    const other = signedIn(record);
    const signed = other && this.#pending.get(other);
    // Meanwhile the update may have expired, or its publisher may have lost the right to it.
    if (other !== undefined && (signed === undefined || !(yield* this.#isStillDue(signed)))) {
      this.#joint.forgetSigned(body);
      return this.#ledger.ignore("NOT_PENDING", author);
    }
    this.#pending.set(id, {
      ...{ id, publisher: record.publisher, wire, acceptedMs: this.#ledger.state.tsMs },
      ...{ heldBy: new Set(signers), approvedBy: new Set([record.publisher]) },
    });
    const pending = defined(this.#pending.get(id), "the update that was just accepted");
    yield* this.#withUpdate(pending, () => this.#publish(update.value));
    // There was no room for it in this batch. The writers ask for it again.
    if (this.#pending.delete(id)) this.#joint.forgetSigned(body);
  }

  /** Whether an update may appear whose files are signed. Refuses it if its publisher has lost the right. */
  *#isStillDue(pending: PendingUpdate): Executing<boolean> {
    const update = this.#pendingUpdate(pending);
    if (!this.#isReady(update, pending)) return false;
    return (yield* this.#allowedChanges(update)) !== undefined;
  }

  /** Publishes updates that need no signature any more, or have waited long enough for one. */
  *#publishUnsigned(): Executing<void> {
    for (const pending of [...this.#pending.values()]) {
      const { unsignedMs } = pending;
      if (unsignedMs === undefined) continue;
      yield 1;
      yield* this.#withUpdate(pending, () => this.#publishIfUnsigned(pending, unsignedMs));
    }
  }

  *#publishIfUnsigned(pending: PendingUpdate, untilMs: number): Executing<void> {
    const record = defined(updateOf(pending.wire), "a pending update can be read");
    const { id } = pending;
    const unsignedMs = yield* this.#stillUnsigned({ id, record }, untilMs);
    if (unsignedMs === untilMs) return;
    // Whatever rules there are later, it waits no more.
    this.#pending.set(id, { ...pending, unsignedMs: unsignedMs ?? waitedMs });
    if (unsignedMs === undefined && this.#isReady({ record }, pending))
      yield* this.#publish(this.#pendingUpdate(pending));
  }

  /** Until when an update that waits for signatures does so by the present rules; `undefined` if it needs none. */
  *#stillUnsigned(
    { id, record }: Pick<SignedUpdate, "id" | "record">,
    unsignedMs: number,
  ): Executing<number | undefined> {
    const { tsMs, policy } = this.#ledger.state;
    const isTime = unsignedMs > 0 && unsignedMs <= tsMs;
    if (isTime || rulesInForce(this.#ledger.state, record.tree).length === 0) return undefined;
    if (policy === this.#policyBefore) return unsignedMs;
    const changes = yield* (yield* this.#changesOf({ id, record })).read();
    if (!changes.ok) return unsignedMs;
    const untilMs = yield* unsignedUntil(this.#ledger.state, changes.value);
    // No change of other rules makes it wait longer.
    return untilMs && unsignedMs ? Math.min(untilMs, unsignedMs) : untilMs;
  }

  /** Whether it is known that an update waits for signatures. */
  #isWaiting(id: Digest): boolean {
    const { unsignedMs } = this.#pending.get(id) ?? {};
    return unsignedMs === 0 || (unsignedMs ?? 0) > this.#ledger.state.tsMs;
  }

  /** Whether an update waits for signatures by a joint key: rules of the policy name files that it changes. */
  *#waitsForSignature({ id, record }: SignedUpdate, changes: ChangeList): Executing<boolean> {
    const pending = defined(this.#pending.get(id), "only a pending update is published");
    if (isJointKey(this.#ledger.state, record.publisher) || pending.unsignedMs !== undefined)
      return false;
    const unsignedMs = yield* unsignedUntil(this.#ledger.state, changes);
    if (unsignedMs === undefined) return false;
    this.#pending.set(id, { ...pending, unsignedMs });
    return true;
  }

  /** Whether an embargo may release an update: one of its own publisher, for its tree, or for that with its content. */
  #isReleasable({ record }: SignedUpdate, embargo: Digest): boolean {
    const { tree, publisher } = defined(
      this.#ledger.state.embargoes.get(embargo),
      "an embargo that releases something",
    );
    const isForTree = record.tree === tree || record.tree === unsealedTreeName(tree);
    return isForTree && record.publisher === publisher && isReleased(record);
  }

  /**
   * Counts one more update of a publisher. Returns false if the hourly quota is used up. An embargo takes a hundredth of it,
   * since all hosts check its shares.
   */
  #consumeQuota({ publisher, embargo }: UpdateRecord): boolean {
    const hour = hourOf(this.#ledger.state.tsMs);
    const { taken, policy } = this.#ledger.state;
    this.#taken ??= new Map(taken.hour === hour ? taken.updates : []);
    const quota = quotaOf(policy, publisher);
    const before = this.#taken.get(publisher) ?? 0;
    const count = before + (embargo === undefined ? 1 : Math.max(1, Math.ceil(quota / 100)));
    if (count > quota) return false;
    if (before === 0) makeRoomFor(this.#taken, policy);
    this.#taken.set(publisher, count);
    assert(this.#taken.size <= limits.publishersMax, "an encoded state has room for all counts");
    this.#ledger.state = { ...this.#ledger.state, taken: { hour, updates: this.#taken } };
    return true;
  }

  #isPermitted({ record }: SignedUpdate): boolean {
    const { policy, tsMs } = this.#ledger.state;
    const isName = this.#hasEmbargoes ? isTreeName : isPlainTreeName;
    return isName(record.tree) && mayWrite(policy, record, tsMs);
  }

  get #hasEmbargoes(): boolean {
    return this.#config.hasEmbargoes(this.#ledger.state);
  }

  /** Whether enough writers hold the update and enough publishers signed it. */
  #isReady({ record }: Pick<SignedUpdate, "record">, pending: PendingUpdate): boolean {
    const observers = record.source?.observers ?? 0;
    const isHeld = pending.heldBy.size >= Math.max(this.#config.heldQuorum, observers);
    const { policy, tsMs } = this.#ledger.state;
    return isHeld && missingApprovals(policy, pending, tsMs) === 0;
  }

  *#onApproval({ bytes, author }: OrderedMessage): Executing<void> {
    const read = readApproval(bytes, this.#config.verifier);
    if (!read.ok) return this.#ledger.ignore(read.error.code, author);
    const { update: id, by } = read.value;
    const before = this.#pending.get(id);
    if (before === undefined) return this.#ledger.ignore("NOT_PENDING", author);
    if (before.approvedBy.has(by)) return this.#ledger.ignore("KNOWN_SIGNATURE", author);
    const { policy, tsMs } = this.#ledger.state;
    if (!mayApprove(policy, { publisher: before.publisher, by }, tsMs))
      return this.#ledger.ignore("NOT_PERMITTED", author);
    const pending = { ...before, approvedBy: withApproval(policy, before, { by, tsMs }) };
    assert(pending.approvedBy.size <= limits.approversMax + 1, "a decoder takes all signatures");
    this.#pending.set(id, pending);
    yield* this.#withUpdate(pending, () => this.#publishIfReady(pending));
  }

  *#onHeld({ bytes, author }: OrderedMessage): Executing<void> {
    const ids = readHeld(bytes);
    if (!ids.ok) return this.#ledger.ignore(ids.error.code, author);
    for (const id of ids.value) {
      const pending = this.#pending.get(id);
      if (pending === undefined || pending.heldBy.has(author)) continue;
      const heldBy = new Set([...pending.heldBy, author]);
      assert(heldBy.size <= limits.committeeWritersMax, "each writer holds an update once");
      const held = { ...pending, heldBy };
      this.#pending.set(id, held);
      if (heldBy.size < this.#config.heldQuorum) continue;
      yield* this.#withUpdate(held, () => this.#publishIfReady(held));
    }
  }

  #pendingUpdate(pending: PendingUpdate): SignedUpdate {
    const read = readUpdate(pending.wire, undefined, this.#config.verifier);
    assert(read.ok, "a pending update was read before");
    assert(read.value.id === pending.id, "a pending update keeps its identity");
    return read.value;
  }

  /** Applies an update. Checks its rights again, since the policy may have changed after it was accepted. */
  *#publish(update: SignedUpdate): Executing<void> {
    assert(this.#pending.has(update.id), "only a pending update is published");
    if (this.#isWaiting(update.id)) return;
    const changes = yield* this.#allowedChanges(update);
    if (changes === undefined || (yield* this.#waitsForSignature(update, changes))) return;
    const { trees } = this.#ledger.state;
    const tree = this.#store.get(trees, update.record.tree);
    const root = tree?.kind === "directory" ? tree.root : undefined;
    const applied = yield* applyingChanges(this.#store, root, changes.changes);
    if (applied.kind === "conflict") return yield* this.#conflict(update, changes, applied.paths);
    const signed = this.#signedBy(update);
    const edit = { changes: changes.changes, before: root, after: applied.root };
    if (!isEditAllowed(update.record, edit)) return this.#finish(update, "refused");
    assert((applied.root === undefined) === (applied.count === 0), "an empty tree has no root");
    const entry =
      applied.root === undefined
        ? undefined
        : { kind: "directory" as const, root: applied.root, count: applied.count };
    const now = this.#store.edit(trees, new Map([[update.record.tree, entry]]));
    this.#ledger.state = { ...this.#ledger.state, trees: now?.root };
    const { approvedBy = [] } = this.#pending.get(update.id) ?? {};
    for (const one of signed) this.#finish(one, "published", { isBefore: true });
    this.#finish(update, "published");
    const isThere = entry !== undefined;
    this.#withdraw(this.#embargoes.published(update, { approvedBy, isThere }));
    yield* recordingHistory(changes, {
      get: (key) => this.#ledger.get(key),
      put: (key, value) => this.#ledger.writes.set(key, value),
      at: this.#ledger.state,
    });
  }

  /** Ends an update with a conflict. The one that it signs waits for new signatures, unless the conflict is its own too. */
  *#conflict(
    update: SignedUpdate,
    signed: ChangeList,
    conflicts: readonly string[],
  ): Executing<void> {
    for (const one of this.#signedBy(update)) {
      const asked = yield* (yield* this.#changesOf(one)).read();
      if (asked.ok && (yield* isOwnConflict(conflicts, { signed, asked: asked.value }))) continue;
      this.#finish(one, "conflict", { conflicts });
    }
    this.#finish(update, "conflict", { conflicts });
  }

  /** What an update changes; `undefined` if it was refused, or has to wait. */
  *#allowedChanges(update: SignedUpdate): Executing<ChangeList | undefined> {
    if (!this.#isPermitted(update)) return this.#refuse(update, "not-permitted");
    const { publisher, changes: list } = update.record;
    const refusal = yield* this.#embargoes.refusal(update);
    if (refusal !== undefined) return this.#finish(update, refusal);
    if (!this.#room.takeBytes(publisher, list.bytes)) return this.#refuse(update, "busy");
    const encoded = yield* this.#changesOf(update);
    const changes = yield* encoded.read();
    const isTrue =
      changes.ok &&
      changes.value.tree === update.record.tree &&
      encoded.bytes.length === list.bytes;
    if (!isTrue) return this.#finish(update, "malformed");
    if (!this.#room.takeChanges(publisher, changes.value.changes.length))
      return this.#refuse(update, "busy");
    const { policy, tsMs } = this.#ledger.state;
    const paths = changes.value.changes.map(({ path }) => path);
    if (forbiddenPath(policy, update.record, { tsMs, paths }) !== undefined)
      return this.#refuse(update, "not-permitted");
    return changes.value;
  }

  /** The update whose files the writers signed with this one, if there is one. Both are published as one height. */
  #signedBy({ record }: SignedUpdate): readonly SignedUpdate[] {
    const id = isJointKey(this.#ledger.state, record.publisher) ? signedIn(record) : undefined;
    const pending = id && this.#pending.get(id);
    return pending ? [this.#pendingUpdate(pending)] : [];
  }

  /** Refuses what an embargo had released before it was withdrawn. */
  #withdraw(released: Digest | undefined): void {
    const pending = released && this.#pending.get(released);
    if (pending) this.#finish(this.#pendingUpdate(pending), "refused");
  }

  /** Refuses an update for what may change. One that an embargo released waits until it does. */
  #refuse(update: SignedUpdate, outcome: OutcomeCode): undefined {
    if (!isReleased(update.record) && !isJointKey(this.#ledger.state, update.record.publisher))
      this.#finish(update, outcome);
  }

  /** Returns the change list of an update, and waits until the view has it. */
  *#changesOf({ id, record }: Pick<SignedUpdate, "id" | "record">): Executing<EncodedChanges> {
    for (;;) {
      const list = this.#view.changes(record.changes.digest);
      if (list !== undefined) return list;
      yield { changes: record.changes, update: id };
    }
  }

  /**
   * Records the outcome of an update in the log and the store. Publishing raises the height, unless the update that does so
   * follows (`isBefore`).
   */
  #finish(
    update: Pick<SignedUpdate, "id" | "wire" | "record">,
    outcome: OutcomeCode,
    {
      conflicts = [],
      isBefore = false,
    }: { readonly conflicts?: readonly string[]; readonly isBefore?: boolean } = {},
  ): undefined {
    assert(conflicts.length === 0 || outcome === "conflict", "only a conflict names paths");
    assert(!this.#ledger.writes.has(stateKeys.update(update.id)), "an update finishes once");
    const isPublished = outcome === "published";
    const height = isPublished ? Height(this.#ledger.state.height + 1) : Height(0);
    const { publisher, tree, changes, source } = update.record;
    this.#pending.delete(update.id);
    const leaf = this.#ledger.append({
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
    const record = { outcome, height, leaf, conflicts, wire: update.wire };
    this.#ledger.writes.set(stateKeys.update(update.id), encodeOutcome(record));
    if (isPublished && !isBefore)
      this.#ledger.rise({
        by: update.id,
        tree,
        changes: changes.digest,
        changesBytes: changes.bytes,
      });
    const isRisen = this.#ledger.state.height === height;
    assert(!isPublished || isRisen === !isBefore, "the new height is recorded");
    this.#ledger.events.push({ type: "finished", id: update.id, outcome, height });
  }

  /** Refuses the updates that stayed incomplete for too long. */
  *#expire(): Executing<void> {
    const before = this.#ledger.state.tsMs - limits.pendingUpdateMs;
    const released = this.#embargoes.released;
    for (const pending of [...this.#pending.values()]) {
      if (pending.acceptedMs >= before) return;
      if (released.has(pending.id)) continue;
      yield* this.#withUpdate(pending, () => this.#finish(this.#pendingUpdate(pending), "expired"));
    }
  }
}
