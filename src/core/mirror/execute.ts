import { assert, bigEndian, hasRule, limits } from "../base/index.ts";
import { configurationDigest } from "../committee/index.ts";
import { type Appended, onAppend, readAppend } from "./append.ts";
import { EmbargoRelease } from "./embargo/embargo-release.ts";
import { isEditAllowed } from "./embargo/embargo-rules.ts";
import { Embargoes } from "./embargo/embargoes.ts";
import type {
  Executed,
  Executing,
  MirrorConfig,
  MirrorView,
  OrderedBatch,
  OrderedMessage,
  UnitWork,
} from "./execution.ts";
import { Administration } from "./governance/administration.ts";
import {
  type HostEffect,
  onEvidence,
  onOpinion,
  onOrigin,
  onPardon,
} from "./governance/convictions.ts";
import { pardonShareConvictions } from "./governance/share-faults.ts";
import { recordTimeReset } from "./governance/time-reset.ts";
import { stateKeys } from "./keys.ts";
import { Ledger } from "./ledger.ts";
import type { SkipSet } from "./skip-set.ts";
import type { BatchTask } from "./skips.ts";
import { Staging } from "./staging/staging.ts";
import type { MirrorState, PendingUpdate } from "./state.ts";
import { onTakedown } from "./takedown/execute-takedown.ts";
import { RecentNotices } from "./takedown/recent-notices.ts";
import { onShareKeys } from "./threshold/share-keys.ts";
import { SignatureGate } from "./threshold/signature-gate.ts";
import { ThresholdKeys } from "./threshold/threshold-keys.ts";
import { DirectoryStore } from "./tree/directory.ts";
import type { NodeReader } from "./tree/directory-node.ts";
import type { Entry } from "./tree/entry.ts";
import { isStagingTreeName } from "./tree/path.ts";
import { type HistoryWriter, recordingHistory } from "./tree/path-history.ts";
import { awaitsBuilders, isWitnessingStale } from "./update/builders.ts";
import { isTooLong } from "./update/commit-budget.ts";
import { MeteredNodes } from "./update/metered-nodes.ts";
import { PendingUpdates } from "./update/pending-updates.ts";
import { mayApprove, withApproval } from "./update/policy.ts";
import { messageKinds, readApproval, readHeld, type SignedUpdate } from "./update/update.ts";
import { UpdateChecks } from "./update/update-checks.ts";
import { WasteBudget } from "./waste-budget.ts";
import type { WriteCheck } from "./write-check.ts";

/** Work charged for every message, in the units of `Steps`: the verification of one signature. */
const messageWork = 10;

/** Estimates the signature checks of a message. A client's record has one, and any other long one may be full of them. */
function checksOf({ kind, bytes }: OrderedMessage): number {
  return kind === messageKinds.append || bytes.length < 1024 ? 1 : Math.floor(bytes.length / 128);
}

interface AttemptOptions {
  readonly view: MirrorView;
  readonly config: MirrorConfig;
  readonly skips: SkipSet;
  /** Checks the writes after each unit; `undefined` unless an earlier attempt wrote something unreadable. */
  readonly unitCheck: WriteCheck | undefined;
}

/**
 * One attempt to execute a non-empty batch. `executing.ts` starts another attempt if this one throws. The order of the
 * calls in `execute` and `#publish`, and the names of the tasks, are part of the protocol.
 */
export class Execution {
  readonly #skips: SkipSet;
  readonly #unitCheck: WriteCheck | undefined;
  readonly #batch: OrderedBatch;
  readonly #config: MirrorConfig;
  readonly #ledger: Ledger;
  readonly #store: DirectoryStore;
  readonly #pending: PendingUpdates;
  readonly #embargoes: Embargoes;
  readonly #releases: EmbargoRelease;
  readonly #thresholdKeys: ThresholdKeys;
  readonly #gate: SignatureGate;
  readonly #staging: Staging;
  /** Bound: one entry per client record of the commit (`commitBytesMax`). */
  readonly #appends: (Appended | undefined)[] = [];
  readonly #checks: UpdateChecks;
  readonly #waste: WasteBudget;

  constructor(
    state: MirrorState,
    batch: OrderedBatch,
    { view, config, skips, unitCheck }: AttemptOptions,
  ) {
    const ledger = new Ledger(state, view, config.configurationDigest);
    this.#skips = skips;
    this.#unitCheck = unitCheck;
    this.#batch = batch;
    this.#config = config;
    this.#ledger = ledger;
    this.#waste = new WasteBudget(ledger);
    const nodes = new MeteredNodes(ledger);
    const read: NodeReader = (root) => nodes.read(root);
    this.#store = new DirectoryStore(
      read,
      (root, node) => nodes.write(root, node),
      (characters) => nodes.onSearched(characters),
    );
    this.#pending = new PendingUpdates({
      ledger,
      config,
      view,
      enterUnit: (update) => skips.enter({ update }),
      leaveUnit: () => this.#leaveUnit(),
    });
    this.#staging = new Staging(ledger, this.#store);
    this.#embargoes = new Embargoes(ledger, config);
    this.#checks = new UpdateChecks({
      ledger,
      config,
      nodes,
      pending: this.#pending,
      staging: this.#staging,
      embargoes: this.#embargoes,
      notices: new RecentNotices(this.#store),
      signedBy: (update) => this.#gate.signedBy(update),
    });
    this.#releases = new EmbargoRelease({
      ledger,
      config,
      pending: this.#pending,
      embargoes: this.#embargoes,
      publishIfReady: (pending) => this.#publishIfReady(pending),
    });
    this.#thresholdKeys = new ThresholdKeys(ledger, config);
    this.#gate = new SignatureGate({
      ledger,
      config,
      pending: this.#pending,
      keys: this.#thresholdKeys,
      publish: (update) => this.#publish(update),
      allowedChanges: (update) => this.#checks.allowedChanges(update),
    });
  }

  /** Checks the invariants that hold between two messages of the batch. */
  #assertInvariants(): void {
    const { commit, tsMs, membership } = this.#ledger.state;
    assert(commit.index === this.#batch.index, "the state is that of the batch in progress");
    assert(tsMs === this.#batch.tsMs, "all messages of a batch have its time");
    assert(membership.next === undefined, "an epoch ends after the last message of a batch");
    this.#pending.assertBounded();
  }

  *execute(): Executing<Executed> {
    const { index, digest, tsMs } = this.#batch;
    const before = this.#ledger.state;
    this.#ledger.state = { ...before, commit: { index, digest }, tsMs };
    this.#ledger.append({ kind: "commit", index, digest, tsMs });
    if (tsMs < before.tsMs && hasRule("timeResets", before))
      recordTimeReset(this.#ledger, this.#pending, before.tsMs);
    yield* this.#task("pardons", () => pardonShareConvictions(this.#ledger, this.#config));
    // The network may have been idle for a long time. Expire first, so that this commit cannot publish an update that
    // is too old.
    yield* this.#task("expiry", () => this.#pending.expire(this.#embargoes.releasedUpdates));
    yield* this.#task("embargo-ends", () => this.#embargoes.markDue());
    yield* this.#executeMessages();
    // An update may have moved the end of its embargo to an earlier time.
    yield* this.#task("embargo-ends", () => this.#embargoes.markDue());
    yield* this.#task("threshold-keys", () => this.#thresholdKeys.advance());
    yield* this.#task("releases", () => this.#releases.publishReleased());
    yield* this.#task("unsigned-updates", () => this.#gate.publishUnsigned());
    yield* this.#task("releases", () => this.#releases.releaseNext());
    yield* this.#task("epoch-end", () => this.#endEpochIfDue());
    for (const skipped of this.#skips.reached)
      this.#ledger.recordSkip(skipped, this.#config.configuration.epoch);
    this.#ledger.checkpoint();
    const { writes, events } = this.#ledger;
    return { state: this.#state, writes, events, appends: this.#appends };
  }

  get #state(): MirrorState {
    return { ...this.#ledger.state, pending: this.#pending.all };
  }

  *#executeMessages(): Executing<void> {
    const { index, applications, messages } = this.#batch;
    const { messages: before, appends: appendCount } = this.#ledger.state;
    // The plain application messages of a commit get their indexes before those in client records.
    this.#ledger.state = { ...this.#ledger.state, messages: before + applications };
    for (const message of messages) {
      yield messageWork * checksOf(message);
      const { policy } = this.#ledger.state;
      if (this.#skips.enter({ message })) yield* this.#onMessage(message);
      else if (message.kind === messageKinds.append) this.#appends.push(undefined);
      if (this.#ledger.state.policy !== policy)
        yield* this.#pending.refuseWaived(policy, this.#embargoes.releasedUpdates);
      this.#assertInvariants();
      this.#leaveUnit();
    }
    const newCount = this.#appends.filter((appended) => appended?.isNew === true).length;
    assert(
      this.#ledger.state.appends === appendCount + newCount,
      "each new record is counted once",
    );
    assert(this.#ledger.state.messages >= before + applications, "message indexes only rise");
    if (this.#ledger.state.messages > before)
      this.#ledger.writes.set(stateKeys.messages(before), bigEndian(index, 6));
    if (this.#appends.length > 0)
      this.#ledger.writes.set(stateKeys.appended(index), this.#newAppends());
  }

  /** Runs a task of the batch, unless it is skipped. */
  *#task(task: BatchTask, work: UnitWork): Executing<void> {
    if (this.#skips.enter({ task })) yield* work() ?? [];
    this.#leaveUnit();
  }

  #leaveUnit(): void {
    this.#unitCheck?.verifyUnit({ state: this.#state, writes: this.#ledger.writes });
    this.#skips.leave();
  }

  #endEpochIfDue(): void {
    new Administration(this.#ledger, this.#config).endIfDue();
    const { next } = this.#ledger.state.membership;
    // The checkpoint needs this digest and cannot be skipped, so any error must be thrown in this task.
    if (next !== undefined) configurationDigest(next);
  }

  /** Publishes an update if enough writers store its content and enough publishers have signed it. */
  *#publishIfReady(pending: PendingUpdate): Executing<void> {
    const update = this.#pending.decode(pending);
    if (this.#pending.isReady(update, pending)) yield* this.#publish(update);
  }

  *#onMessage(message: OrderedMessage): Executing<void> {
    // Only evidence may be longer. Records of the other kinds are stored whole and served to others.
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
        return yield* this.#waste.run(message, this.#embargoes.onShare(message));
      case messageKinds.joint:
        return yield* this.#waste.run(message, this.#gate.onMessage(message));
      case messageKinds.takedown:
        return yield* onTakedown(message, {
          ledger: this.#ledger,
          config: this.#config,
          store: this.#store,
          pending: this.#pending,
          staging: this.#staging,
        });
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
        return this.#applyHostEffect(
          message,
          onOpinion(message.bytes, message.author, this.#hostContext),
        );
      case messageKinds.evidence:
        return this.#applyHostEffect(
          message,
          onEvidence(message.bytes, message.author, this.#hostContext),
        );
      case messageKinds.pardon:
        return this.#applyHostEffect(
          message,
          onPardon(message.bytes, this.#config, this.#hostContext),
        );
      case messageKinds.origin:
        return this.#applyHostEffect(message, onOrigin(message.bytes, this.#hostContext));
      case messageKinds.append:
        return this.#onAppend(message);
      default:
        return this.#ledger.ignore("UNKNOWN_MESSAGE", message.author);
    }
  }

  #onAppend({ bytes, author }: OrderedMessage): void {
    const decoded = readAppend(bytes, this.#config.group, this.#config.verifier);
    const { state } = this.#ledger;
    const { messages: next, appends: appendCount } = state;
    const get = (key: string): Uint8Array | undefined => this.#ledger.get(key);
    const result = decoded.ok ? onAppend(decoded.value.record, { get, state }) : decoded;
    this.#appends.push(result.ok ? result.value.appended : undefined);
    if (!result.ok) return this.#ledger.ignore(result.error.code, author);
    const { appended, writes, forgottenMs } = result.value;
    if (!appended.isNew) return this.#ledger.ignore("REPEATED_APPEND", author);
    assert(appended.first === next, "message indexes have no gaps");
    for (const [key, value] of writes) this.#ledger.writes.set(key, value);
    const messages = next + appended.count;
    this.#ledger.state = { ...state, messages, appends: appendCount + 1, forgottenMs };
  }

  /** One byte for each client record of this batch: 1 if it was new, 0 if it was repeated or refused. */
  #newAppends(): Uint8Array {
    assert(this.#appends.length <= this.#batch.messages.length, "a message is one record at most");
    return Uint8Array.from(this.#appends, (appended) => Number(appended?.isNew === true));
  }

  get #hostContext(): Parameters<typeof onEvidence>[2] {
    const { evidenceVerifier: judge } = this.#config;
    return {
      state: this.#ledger.state,
      get: (key) => this.#ledger.get(key),
      evidenceVerifier: judge,
    };
  }

  #applyHostEffect({ author }: OrderedMessage, effect: HostEffect): void {
    if (effect.kind === "ignored") return this.#ledger.ignore(effect.code, author);
    this.#ledger.applyHostEffect(effect);
  }

  *#onUpdate({ bytes, author }: OrderedMessage): Executing<void> {
    const decoded = this.#pending.verify(bytes);
    if (!decoded.ok) return this.#ledger.ignore(decoded.error.code, author);
    const update = decoded.value;
    // Releases without this feature ignore the update with this code.
    if (update.record.embargo !== undefined && !this.#checks.hasEmbargoes)
      return this.#ledger.ignore("MALFORMED_SHAPE", author);
    if (this.#checks.isIssuedByExecution(update.record))
      return this.#ledger.ignore("NOT_PERMITTED", author);
    if (this.#pending.isKnown(update.id)) return this.#ledger.ignore("DUPLICATE_UPDATE", author);
    if (!this.#checks.isPermitted(update)) return this.#pending.refuseUnpermitted(update, author);
    if (isTooLong(update, this.#ledger.state)) return this.#pending.finish(update, "malformed");
    yield* this.#pending.accept(update, author, this.#embargoes.releasedUpdates);
  }

  *#onApproval({ bytes, author }: OrderedMessage): Executing<void> {
    const decoded = readApproval(bytes, this.#config.verifier);
    if (!decoded.ok) return this.#ledger.ignore(decoded.error.code, author);
    const { update: id, approver } = decoded.value;
    const before = this.#pending.get(id);
    if (before === undefined) return this.#ledger.ignore("NOT_PENDING", author);
    if (before.approvedBy.has(approver)) return this.#ledger.ignore("KNOWN_SIGNATURE", author);
    const { state } = this.#ledger;
    const { policy, tsMs } = state;
    if (!mayApprove(policy, { publisher: before.publisher, approver }, state))
      return this.#ledger.ignore("NOT_PERMITTED", author);
    const approved = {
      ...before,
      approvedBy: withApproval(policy, before, { approver, at: state }),
    };
    // Expiry and the validity of threshold signatures count from `acceptedMs`, and builders may have taken weeks.
    const isLast = awaitsBuilders(before, state) && !awaitsBuilders(approved, state);
    const pending = isLast ? { ...approved, acceptedMs: tsMs } : approved;
    assert(
      pending.approvedBy.size <= limits.approversMax + 1,
      "the decoder accepts this many signatures",
    );
    this.#pending.set(pending);
    if (isLast && isWitnessingStale(before, state))
      return this.#pending.voidVotes(this.#pending.decode(pending));
    yield* this.#pending.runUnit(pending, () => this.#publishIfReady(pending));
  }

  *#onHeld({ bytes, author }: OrderedMessage): Executing<void> {
    const ids = readHeld(bytes);
    if (!ids.ok) return this.#ledger.ignore(ids.error.code, author);
    for (const id of ids.value) {
      const pending = this.#pending.votedFor(id);
      if (pending === undefined || pending.heldBy.has(author)) continue;
      const heldBy = new Set([...pending.heldBy, author]);
      assert(heldBy.size <= limits.committeeWritersMax, "each writer holds an update once");
      const held = { ...pending, heldBy };
      this.#pending.set(held);
      if (heldBy.size < this.#config.heldQuorum) continue;
      yield* this.#pending.runUnit(held, () => this.#publishIfReady(held));
    }
  }

  /** Applies an update. Checks its permissions again, because the policy may have changed since it was accepted. */
  *#publish(update: SignedUpdate): Executing<void> {
    assert(this.#pending.has(update.id), "only a pending update is published");
    if (this.#gate.isWaiting(update.id)) return;
    const changes = yield* this.#checks.allowedChanges(update);
    if (changes === undefined || (yield* this.#gate.beginWait(update, changes))) return;
    const applied = yield* this.#checks.apply(update, changes);
    if (applied === undefined) return;
    if (applied.kind === "conflict") {
      yield* this.#gate.onConflict(update, changes, applied.paths);
      return this.#pending.finish(update, "conflict", { conflicts: applied.paths });
    }
    const { trees, height, tsMs } = this.#ledger.state;
    const tree = this.#store.get(trees, update.record.tree);
    const root = tree?.kind === "directory" ? tree.root : undefined;
    const signed = this.#gate.signedBy(update);
    const original = signed ?? update;
    const edit = { changes: changes.changes, before: root, after: applied.root };
    if (!isEditAllowed(update.record, edit)) return this.#pending.finish(update, "refused");
    assert((applied.root === undefined) === (applied.count === 0), "an empty tree has no root");
    const entry =
      applied.root === undefined
        ? undefined
        : { kind: "directory" as const, root: applied.root, count: applied.count };
    const history: HistoryWriter = {
      get: (key) => this.#ledger.get(key),
      put: (key, value) => this.#ledger.writes.set(key, value),
      at: { tsMs, height: height + 1 },
    };
    if (!isStagingTreeName(changes.tree)) yield* recordingHistory(changes, history);
    const removed = yield* this.#staging.advance(original.record, changes, history);
    const edits = new Map<string, Entry | undefined>(removed.map((name) => [name, undefined]));
    const newTrees = this.#store.edit(trees, edits.set(update.record.tree, entry));
    this.#ledger.state = { ...this.#ledger.state, trees: newTrees?.root };
    const { approvedBy = [] } = this.#pending.get(update.id) ?? {};
    const builders = this.#pending.builders(original.id);
    if (signed !== undefined) this.#pending.finish(signed, "published", { sharesNextHeight: true });
    this.#pending.finish(update, "published");
    this.#releases.onPublished(update, { approvedBy, treeExists: entry !== undefined });
    this.#pending.refuseDuplicates(original.record, builders);
  }
}
