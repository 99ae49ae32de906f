import { hasRule, type PublicKey, type Steps } from "../../base/index.ts";
import { isReleased } from "../embargo/embargo-terms.ts";
import type { Embargoes } from "../embargo/embargoes.ts";
import type { Executing, MirrorConfig } from "../execution.ts";
import type { OutcomeCode } from "../leaves.ts";
import type { Ledger } from "../ledger.ts";
import type { Staging } from "../staging/staging.ts";
import type { RecentNotices } from "../takedown/recent-notices.ts";
import { isThresholdKey } from "../threshold/signature-wait.ts";
import { type ChangeList, countChanges, weighingChanges } from "../tree/changes.ts";
import { isPlainTreeName, isStagingTreeName, isTreeName } from "../tree/path.ts";
import type { Applied } from "../tree/tree.ts";
import { isTooLong, PublishingBudget } from "./commit-budget.ts";
import type { MeteredNodes } from "./metered-nodes.ts";
import type { PendingUpdates } from "./pending-updates.ts";
import { forbiddenPath, mayWrite } from "./policy.ts";
import type { SignedUpdate, UpdateRecord } from "./update.ts";

interface UpdateChecksDeps {
  readonly ledger: Ledger;
  readonly config: MirrorConfig;
  readonly nodes: MeteredNodes;
  readonly pending: PendingUpdates;
  readonly staging: Staging;
  readonly embargoes: Embargoes;
  readonly notices: RecentNotices;
  /** The publisher's update that a threshold key has signed as this one, if any. */
  readonly signedBy: (update: SignedUpdate) => SignedUpdate | undefined;
}

/** The permissions and the budget that an update must pass in a commit. The order of the checks is part of the protocol. */
export class UpdateChecks {
  readonly #ledger: Ledger;
  readonly #config: MirrorConfig;
  readonly #nodes: MeteredNodes;
  readonly #pending: PendingUpdates;
  readonly #staging: Staging;
  readonly #embargoes: Embargoes;
  readonly #notices: RecentNotices;
  readonly #signedBy: UpdateChecksDeps["signedBy"];
  readonly #budget: PublishingBudget;

  constructor(deps: UpdateChecksDeps) {
    this.#ledger = deps.ledger;
    this.#config = deps.config;
    this.#nodes = deps.nodes;
    this.#pending = deps.pending;
    this.#staging = deps.staging;
    this.#embargoes = deps.embargoes;
    this.#notices = deps.notices;
    this.#signedBy = deps.signedBy;
    this.#budget = new PublishingBudget(deps.ledger.state);
  }

  /** Whether only execution itself may make an update pending: an embargo releases it, or a threshold key signs it. */
  isIssuedByExecution(record: UpdateRecord): boolean {
    return isReleased(record) || isThresholdKey(this.#ledger.state, record.publisher);
  }

  isPermitted({ record }: SignedUpdate): boolean {
    const { policy, tsMs } = this.#ledger.state;
    if (isStagingTreeName(record.tree) && !this.#hasStaging) return false;
    const isValidName = this.hasEmbargoes ? isTreeName : isPlainTreeName;
    return isValidName(record.tree) && mayWrite(policy, record, tsMs);
  }

  get #hasStaging(): boolean {
    return hasRule("staging", this.#ledger.state);
  }

  get hasEmbargoes(): boolean {
    return this.#config.hasEmbargoes(this.#ledger.state);
  }

  /** Applies a list within the commit's budget of nodes; `undefined` if it refuses or defers the update instead. */
  *apply(update: SignedUpdate, changes: ChangeList): Executing<Applied | undefined> {
    const original = this.#signedBy(update);
    const { publisher } = (original ?? update).record;
    const { isWhole } = this.#budget.nodeBytesLeft(publisher);
    const applied = yield* this.#staging.apply(changes, {
      onUnused: (unused) => this.#budget.refundChanges(update.record.publisher, unused),
      metered: (steps) => this.#metered(publisher, steps),
    });
    if (applied.kind !== "too-large") return applied;
    if (!isWhole) return this.#refuseOrDefer(update, "busy");
    if (applied.merged !== undefined) return { kind: "conflict", paths: applied.merged };
    // No later commit has more room, so the writers must not sign its files again.
    if (original !== undefined) this.#pending.finish(original, "malformed");
    return this.#pending.finish(update, "malformed");
  }

  /** Charges a publisher for the nodes that some steps write, also if it abandons them. */
  *#metered<T>(publisher: PublicKey, steps: Steps<T>): Steps<T | undefined> {
    const left = this.#budget.nodeBytesLeft(publisher).bytes;
    const done = yield* this.#nodes.within(left, steps);
    this.#budget.takeNodeBytes(publisher, done?.bytes ?? left);
    return done?.result;
  }

  /**
   * Returns an update's change list after checking permissions and the commit's budget; `undefined` if it is refused or
   * must wait.
   */
  *allowedChanges(update: SignedUpdate): Executing<ChangeList | undefined> {
    if (!this.isPermitted(update)) return this.#refuseOrDefer(update, "not-permitted");
    const { publisher, changes: list } = update.record;
    const refusal = yield* this.#refusalOfRecord(update);
    if (refusal !== undefined) return this.#pending.finish(update, refusal);
    if (!this.#budget.takeBytes(publisher, list.bytes)) return this.#refuseOrDefer(update, "busy");
    const changes = yield* this.#readList(update);
    if (changes === undefined) return this.#pending.finish(update, "malformed");
    const listRefusal = this.#embargoes.listRefusal(update.record, changes);
    if (listRefusal !== undefined) return this.#pending.finish(update, listRefusal);
    const { record: owner } = this.#signedBy(update) ?? update;
    if (!(yield* this.#charge(update, owner, changes))) return undefined;
    const { policy, tsMs } = this.#ledger.state;
    const paths = changes.changes.map(({ path }) => path);
    if (forbiddenPath(policy, update.record, { tsMs, paths }) !== undefined)
      return this.#refuseOrDefer(update, "not-permitted");
    const outcome = yield* this.#staging.refusal(owner, changes);
    if (outcome !== undefined) return this.#pending.finish(update, outcome);
    return (yield* this.#mayBeErased(update, changes)) ? this.#pending.voidVotes(update) : changes;
  }

  /** Returns the change list of an update; `undefined` if it is malformed, or not what the record says. */
  *#readList(update: SignedUpdate): Executing<ChangeList | undefined> {
    const encoded = yield* this.#pending.loadChanges(update);
    if (countChanges(encoded.bytes) > this.#ledger.state.commitChanges) return undefined;
    const changes = yield* encoded.read();
    const matchesRecord =
      changes.ok &&
      changes.value.tree === update.record.tree &&
      encoded.bytes.length === update.record.changes.bytes &&
      (changes.value.stage === undefined || this.#hasStaging);
    return matchesRecord ? changes.value : undefined;
  }

  /** Why an update is refused before its list is read. It may be from an epoch with a larger budget. */
  *#refusalOfRecord(update: SignedUpdate): Executing<OutcomeCode | undefined> {
    const refusal = yield* this.#embargoes.refusal(update, this.#pending.all);
    return refusal ?? (isTooLong(update, this.#ledger.state) ? "malformed" : undefined);
  }

  /** Charges a list to the budget of this commit. Returns false if it refuses or defers the update instead. */
  *#charge(update: SignedUpdate, owner: UpdateRecord, list: ChangeList): Executing<boolean> {
    const weight = hasRule("chargedDirectories", this.#ledger.state)
      ? yield* weighingChanges(list)
      : list.changes.length;
    const count = weight + this.#staging.mergedChangesMax(owner, list);
    if (this.#budget.takeChanges(update.record.publisher, count)) return true;
    if (weight > this.#ledger.state.commitChanges) this.#pending.finish(update, "malformed");
    else this.#refuseOrDefer(update, "busy");
    return false;
  }

  /** Whether a writer may have erased a file of an update after it voted. */
  *#mayBeErased({ id }: SignedUpdate, list: ChangeList): Executing<boolean> {
    const since = this.#pending.get(id)?.noticedSince;
    if (since === undefined) return false;
    return yield* this.#notices.cover(list, { trees: this.#ledger.state.trees, since });
  }

  /** Refuses an update for a temporary reason. An update that execution itself issued stays pending instead. */
  #refuseOrDefer(update: SignedUpdate, outcome: OutcomeCode): undefined {
    if (!this.isIssuedByExecution(update.record)) this.#pending.finish(update, outcome);
  }
}
