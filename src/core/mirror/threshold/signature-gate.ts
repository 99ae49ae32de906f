import { type Author, type Digest, defined, hasRule } from "../../base/index.ts";
import { encode } from "../../codec/index.ts";
import { isReleased } from "../embargo/embargo-terms.ts";
import type { Executing, MirrorConfig, MirrorView, OrderedMessage } from "../execution.ts";
import { stateKeys } from "../keys.ts";
import type { Ledger } from "../ledger.ts";
import type { PendingUpdate, SignatureWait } from "../state.ts";
import type { ChangeList } from "../tree/changes.ts";
import type { PendingUpdates } from "../update/pending-updates.ts";
import { forbiddenPath, mayWrite, type Policy } from "../update/policy.ts";
import { type SignedUpdate, signedUpdateId, updateOf } from "../update/update.ts";
import { decodeSigning } from "./key-state.ts";
import {
  isOwnConflict,
  isThresholdKey,
  isWaitingAt,
  requiredWait,
  rulesInForce,
} from "./signature-wait.ts";
import type { ThresholdSignedUpdate } from "./signings.ts";
import type { ThresholdKeys } from "./threshold-keys.ts";

interface SignatureGateDeps {
  readonly ledger: Ledger;
  readonly config: MirrorConfig;
  readonly pending: PendingUpdates;
  readonly keys: ThresholdKeys;
  readonly publish: (update: SignedUpdate) => Executing<void>;
  /** Returns what an update changes; `undefined` if it was refused or must wait. */
  readonly allowedChanges: (update: SignedUpdate) => Executing<ChangeList | undefined>;
}

/**
 * The update that the last signature share for a request would publish, with an empty signature; none for other
 * payloads. Returns `undefined` until an attempt has begun, since one faulty writer alone can request anything.
 */
export function updatesBeingSigned(
  request: Digest,
  store: Pick<MirrorView, "get">,
): readonly Uint8Array[] | undefined {
  const stored = store.get(stateKeys.signing(request));
  if (stored === undefined) return undefined;
  const { payload, attempts } = decodeSigning(stored);
  if (payload.kind !== "update") return [];
  return attempts.length === 0 ? undefined : [encode([payload.body, new Uint8Array(64)])];
}

/**
 * Holds back updates whose files a threshold key must sign. The writers then sign a second update, the signature update,
 * which has the original changes and the signature files. Both updates are published at one height.
 */
export class SignatureGate {
  readonly #deps: SignatureGateDeps;
  readonly #policyBeforeBatch: Policy;

  constructor(deps: SignatureGateDeps) {
    this.#deps = deps;
    this.#policyBeforeBatch = deps.ledger.state.policy;
  }

  /** Whether an update is already known to wait for signatures. */
  isWaiting(id: Digest): boolean {
    const { ledger, pending } = this.#deps;
    return isWaitingAt(pending.get(id)?.signatureWait, ledger.state.tsMs);
  }

  /** Makes an update wait if a signing rule covers a file that it changes, and has not timed out. Returns true if so. */
  *beginWait({ id, record }: SignedUpdate, changes: ChangeList): Executing<boolean> {
    const { ledger, pending } = this.#deps;
    const update = defined(pending.get(id), "only a pending update is published");
    if (isThresholdKey(ledger.state, record.publisher)) return false;
    const hasWaited = update.signatureWait !== undefined;
    if (hasWaited && !hasRule("repeatedWait", ledger.state)) return false;
    const signatureWait = yield* requiredWait(ledger.state, changes);
    // An update can be held up after its wait, and the rules can change meanwhile.
    if (signatureWait === undefined || (hasWaited && signatureWait.kind === "deadline"))
      return false;
    pending.set({ ...update, signatureWait });
    return true;
  }

  /** For a signature update, returns the pending update whose files it signs. */
  signedBy({ record }: SignedUpdate): SignedUpdate | undefined {
    const { ledger, pending } = this.#deps;
    const id = isThresholdKey(ledger.state, record.publisher) ? signedUpdateId(record) : undefined;
    const original = id && pending.get(id);
    return original ? pending.decode(original) : undefined;
  }

  /**
   * If a signature update conflicts, fails the original update too. The original instead waits for new signatures if only
   * the writers' own changes conflict.
   */
  *onConflict(
    update: SignedUpdate,
    changes: ChangeList,
    conflicts: readonly string[],
  ): Executing<void> {
    const { pending } = this.#deps;
    const original = this.signedBy(update);
    if (original === undefined) return;
    const requested = yield* (yield* pending.loadChanges(original)).read();
    if (
      requested.ok &&
      (yield* isOwnConflict(conflicts, { signed: changes, requested: requested.value }))
    )
      return;
    pending.finish(original, "conflict", { conflicts });
  }

  /** Executes a DKG or signing message, and publishes the signature update that it completes, if any. */
  *onMessage(message: OrderedMessage): Executing<void> {
    const { ledger, config, keys } = this.#deps;
    // Releases without threshold keys ignore the message with this code.
    if (!config.hasThresholdKeys(ledger.state))
      return ledger.ignore("UNKNOWN_MESSAGE", message.author);
    const signed = yield* keys.onMessage(message);
    if (signed !== undefined) yield* this.#publishSigned(signed, message.author);
  }

  /** The signers store all of the update's content, so they count as its availability votes. */
  *#publishSigned(
    { body, signature, signers }: ThresholdSignedUpdate,
    author: Author,
  ): Executing<void> {
    const { ledger, pending, keys, publish } = this.#deps;
    const update = pending.verify(encode([body, signature]));
    if (!update.ok) return ledger.ignore(update.error.code, author);
    const { id, record } = update.value;
    if (pending.isKnown(id)) return ledger.ignore("DUPLICATE_UPDATE", author);
    const originalId = signedUpdateId(record);
    // The original update may have expired meanwhile, or its publisher may have lost permission.
    if (originalId !== undefined && !(yield* this.#isStillPublishable(originalId))) {
      keys.forgetSigned(body);
      return ledger.ignore("NOT_PENDING", author);
    }
    const added = pending.add(update.value, { heldBy: signers, approvedBy: [record.publisher] });
    yield* pending.runUnit(added, () => publish(update.value));
    if (!pending.has(id)) return;
    // It has exceeded this commit's budget, and the writers will sign it again. Execution may have read its list, which
    // hosts keep for those that execute the history later only if a leaf names it.
    if (hasRule("loggedSignatureUpdates", ledger.state)) pending.finish(update.value, "busy");
    else pending.discard(id);
    keys.forgetSigned(body);
  }

  /** Also refuses the update if its publisher has lost permission. */
  *#isStillPublishable(id: Digest): Executing<boolean> {
    const { pending, allowedChanges } = this.#deps;
    const original = pending.get(id);
    if (original === undefined) return false;
    const update = pending.decode(original);
    return pending.isReady(update, original) && (yield* allowedChanges(update)) !== undefined;
  }

  /** Publishes the updates that no longer need signatures, or whose wait has timed out. */
  *publishUnsigned(): Executing<void> {
    const { pending } = this.#deps;
    for (const update of [...pending.all.values()]) {
      const { signatureWait } = update;
      if (signatureWait === undefined) continue;
      yield 1;
      yield* pending.runUnit(update, () => this.#publishIfWaitEnded(update, signatureWait));
    }
  }

  *#publishIfWaitEnded(update: PendingUpdate, wait: SignatureWait): Executing<void> {
    const { pending, publish } = this.#deps;
    const record = defined(updateOf(update.wire), "a pending update can be read");
    if (yield* this.#hasLostRights({ id: update.id, record }))
      return pending.finish(pending.decode(update), "not-permitted");
    const remaining = yield* this.#remainingWait({ id: update.id, record }, wait);
    if (remaining === wait) return;
    pending.set({ ...update, signatureWait: remaining ?? { kind: "ended" } });
    if (remaining === undefined && pending.isReady({ record }, update))
      yield* publish(pending.decode(update));
  }

  /** The writers must not go on to sign its files. An update that an embargo released waits for a new grant instead. */
  *#hasLostRights(update: Pick<SignedUpdate, "id" | "record">): Executing<boolean> {
    const { ledger, pending } = this.#deps;
    const { policy, tsMs } = ledger.state;
    const { record } = update;
    if (!hasRule("approverRights", ledger.state) || isReleased(record)) return false;
    if (!mayWrite(policy, record, tsMs)) return true;
    if (policy === this.#policyBeforeBatch) return false;
    const list = yield* (yield* pending.loadChanges(update)).read();
    const paths = list.ok ? list.value.changes.map(({ path }) => path) : [];
    return forbiddenPath(policy, record, { tsMs, paths }) !== undefined;
  }

  /** Applies the current time and signing rules. Returns `wait` itself if it is unchanged, and `undefined` if it is over. */
  *#remainingWait(
    update: Pick<SignedUpdate, "id" | "record">,
    wait: SignatureWait,
  ): Executing<SignatureWait | undefined> {
    const { ledger, pending } = this.#deps;
    const { tsMs, policy } = ledger.state;
    if (!isWaitingAt(wait, tsMs) || rulesInForce(ledger.state, update.record.tree).length === 0)
      return undefined;
    if (policy === this.#policyBeforeBatch) return wait;
    const changes = yield* (yield* pending.loadChanges(update)).read();
    if (!changes.ok) return wait;
    const required = yield* requiredWait(ledger.state, changes.value);
    // A change to other rules must not postpone the deadline.
    if (required?.kind === "deadline" && wait.kind === "deadline")
      return required.untilMs < wait.untilMs ? required : wait;
    return required?.kind === wait.kind ? wait : required;
  }
}
