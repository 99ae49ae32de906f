import {
  type Author,
  assert,
  type Digest,
  type Fault,
  fail,
  Height,
  hasRule,
  ok,
  type Result,
} from "../../base/index.ts";
import type { CommitteeChange, Membership } from "../../committee/index.ts";
import type { MirrorConfig, OrderedMessage } from "../execution.ts";
import { stateKeys } from "../keys.ts";
import type { OutcomeCode } from "../leaves.ts";
import type { Ledger } from "../ledger.ts";
import { encodeOutcome } from "../records.ts";
import type { MirrorState } from "../state.ts";
import { encodeSnapshotRecord } from "../state-snapshot.ts";
import { isThresholdKey } from "../threshold/signature-wait.ts";
import { formatClash, unsupportedRuleFault } from "../threshold/signing-rules.ts";
import { ThresholdKeys } from "../threshold/threshold-keys.ts";
import {
  changePolicy,
  type Grant,
  type GrantRules,
  type Policy,
  withGrant,
} from "../update/policy.ts";
import { messageKinds, readPolicy, type SignedPolicy } from "../update/update.ts";
import { pardon } from "./convictions.ts";
import { decideEpochEnd, isEpochEndDue } from "./epoch-end.ts";
import {
  countSameSnapshot,
  decide,
  type EpochView,
  nodeKeysOf,
  onErased,
  onFreshKeys,
  onReady,
  onTransferred,
  readChange,
  type SignedChange,
} from "./membership.ts";

type Message = Pick<OrderedMessage, "author" | "bytes">;

function epochView(
  { tsMs, protocol, convicted }: Pick<MirrorState, "tsMs" | "protocol" | "convicted">,
  { group, verifier, configuration, algorithms, startMs }: MirrorConfig,
): EpochView & { readonly tsMs: number } {
  const keys = nodeKeysOf(convicted, configuration);
  return { group, verifier, configuration, algorithms, startMs, tsMs, protocol, convicted: keys };
}

/** Whether a message ordered at this time would end the epoch. In an idle network, a writer has to order one. */
export function endsAt(
  state: Pick<MirrorState, "membership" | "protocol" | "convicted">,
  { config, tsMs }: { readonly config: MirrorConfig; readonly tsMs: number },
): boolean {
  const { membership } = state;
  return (
    membership.next === undefined &&
    isEpochEndDue(membership, epochView({ ...state, tsMs }, config))
  );
}

/** Returns the reason why a grant would make one of its threshold keys unusable, or `undefined`. */
function thresholdKeyFault(
  { publishers, name, trees, untilMs }: Grant,
  state: MirrorState,
): string | undefined {
  if (trees.length === 0 || !hasRule("uniformGrants", state)) return undefined;
  const [own, thresholdKey] =
    [...state.thresholdKeys].find(([, { publicKey }]) =>
      publishers.some((key) => key === publicKey),
    ) ?? [];
  if (thresholdKey === undefined) return undefined;
  if (publishers.length > 1) return `the threshold key ${own} cannot share a grant with other keys`;
  if (untilMs !== undefined) return `the rules of the threshold key ${own} cannot expire`;
  // An earlier version may have renamed it.
  const listed = state.policy.publishers.find(({ key }) => key === thresholdKey.publicKey);
  return name === own || name === listed?.name
    ? undefined
    : `the threshold key ${own} cannot be renamed`;
}

function grantRules(state: MirrorState): GrantRules {
  return {
    isThresholdKey: (key) => isThresholdKey(state, key),
    alwaysRevokes: hasRule("uniformGrants", state),
    faultOf: (grant) => {
      const { publishers, trees } = grant;
      if (!hasRule("separateFormats", state)) return unsupportedRuleFault(trees, state);
      const before = state.policy.publishers.find(({ key }) => key === publishers[0]);
      const clash = formatClash(trees, before?.trees);
      return clash === undefined ? thresholdKeyFault(grant, state) : `this would be ${clash}`;
    },
  };
}

/** Executes administrators' decisions and the writers' messages about the next epoch, on the ledger of one batch. */
export class Administration {
  readonly #ledger: Ledger;
  readonly #config: MirrorConfig;

  constructor(ledger: Ledger, config: MirrorConfig) {
    this.#ledger = ledger;
    this.#config = config;
  }

  get #view(): ReturnType<typeof epochView> {
    return epochView(this.#ledger.state, this.#config);
  }

  #isKnown(id: Digest): boolean {
    return this.#ledger.get(stateKeys.update(id)) !== undefined;
  }

  onPolicy({ bytes, author }: Message): void {
    const { group, verifier, configuration } = this.#config;
    const decoded = readPolicy(bytes, group, verifier);
    if (!decoded.ok) return this.#ledger.ignore(decoded.error.code, author);
    if (decoded.value.record.nonce && !hasRule("policyNonces", this.#ledger.state))
      return this.#ledger.ignore("NOT_SUPPORTED", author);
    if (this.#isKnown(decoded.value.id)) return this.#ledger.ignore("DUPLICATE_UPDATE", author);
    // If several administrators must sign, a single one cannot grant anything. That requires a signed change.
    if (configuration.threshold > 1) return this.#ledger.ignore("TOO_FEW_SIGNATURES", author);
    const { state } = this.#ledger;
    const { record } = decoded.value;
    const rules = hasRule("uniformGrants", state) ? grantRules(state) : {};
    const changed = changePolicy(state.policy, record, rules);
    if (changed.ok) {
      this.#setPolicy(changed.value, { publishers: [record.publisher], trees: record.trees });
      return this.#finishPolicy(decoded.value, "published");
    }
    const { code, detail } = changed.error;
    if (code === "NOT_ADMINISTRATOR") return this.#ledger.ignore(code, author);
    this.#finishPolicy(
      decoded.value,
      code === "STALE_POLICY" ? "stale-policy" : "malformed",
      detail,
    );
  }

  #finishPolicy({ id, wire }: SignedPolicy, outcome: OutcomeCode, cause?: string): void {
    const height = this.#nextHeight(outcome === "published");
    const leaf = this.#ledger.append({ kind: "policy", id, outcome, height });
    this.#record({ id, wire }, { outcome, height, leaf, conflicts: [] }, cause);
  }

  /** The height that a change creates; 0 if it creates none. */
  #nextHeight(raisesHeight: boolean): Height {
    return raisesHeight ? Height(this.#ledger.state.height + 1) : Height(0);
  }

  #record(
    { id, wire }: { readonly id: Digest; readonly wire: Uint8Array },
    result: Omit<Parameters<typeof encodeOutcome>[0], "wire">,
    cause: string | undefined,
  ): void {
    assert(!this.#ledger.writes.has(stateKeys.update(id)), "a decision is recorded once");
    this.#ledger.writes.set(stateKeys.update(id), encodeOutcome({ ...result, wire }));
    const { outcome, height } = result;
    assert(height < 1 || outcome === "published", "a refused change creates no height");
    if (height > 0)
      this.#ledger.raiseHeight({ by: id, tree: "", changes: undefined, changesBytes: 0 });
    assert(height < 1 || this.#ledger.state.height === height, "the new height is recorded");
    this.#ledger.events.push({
      type: "finished",
      id,
      outcome,
      height,
      ...(cause === undefined ? {} : { cause }),
    });
  }

  /** Executes a message about the next epoch. */
  onMembership(message: OrderedMessage): void {
    const { membership } = this.#ledger.state;
    assert(membership.next === undefined, "an epoch that has ended takes no messages");
    if (message.kind === messageKinds.change) return this.#onChange(message);
    const after = this.#membershipAfter(membership, message);
    if (!after.ok) return this.#ledger.ignore(after.error.code, message.author);
    this.#setMembership(after.value);
    if (message.kind === messageKinds.transferred) this.#nameSnapshot(after.value, message.author);
  }

  /** Records the snapshot with which the epoch began, once a quorum agrees on it. New hosts start from it. */
  #nameSnapshot(membership: Membership, author: Author): void {
    const { heldQuorum, configuration } = this.#config;
    const ref = membership.transferred.get(author);
    if (ref === undefined || countSameSnapshot(membership, author) !== heldQuorum) return;
    const { epoch } = configuration;
    assert(epoch > 0, "the first epoch has no snapshot to begin with");
    assert(!this.#ledger.writes.has(stateKeys.snapshot(epoch)), "a quorum names one snapshot");
    const leaf = this.#ledger.append({ kind: "snapshot", epoch, ...ref });
    this.#ledger.writes.set(stateKeys.snapshot(epoch), encodeSnapshotRecord({ ...ref, leaf }));
    this.#ledger.events.push({ type: "snapshot-named", epoch, ref });
  }

  #membershipAfter(
    membership: Membership,
    { kind, bytes: wire, author }: OrderedMessage,
  ): Result<Membership> {
    switch (kind) {
      case messageKinds.freshKeys:
        return onFreshKeys(membership, { wire, author }, this.#view);
      case messageKinds.ready:
        return onReady(membership, wire, this.#view);
      case messageKinds.erased:
        return onErased(membership, { wire, author }, this.#view);
      case messageKinds.transferred:
        return onTransferred(membership, { wire, author }, this.#view);
      case messageKinds.timeUp:
        return membership.endingMs === undefined && !isEpochEndDue(membership, this.#view)
          ? fail("NOT_ENDING", "the epoch is not due to end")
          : ok(membership);
      default:
        return fail("UNKNOWN_MESSAGE", `kind ${kind}`);
    }
  }

  #setMembership(membership: Membership): void {
    this.#ledger.state = { ...this.#ledger.state, membership };
    this.#ledger.events.push({ type: "membership" });
  }

  /** Ends the epoch with this batch, if it is due and the next one is ready. Called after all messages of the batch. */
  endIfDue(): void {
    const { membership: before, tsMs } = this.#ledger.state;
    assert(before.next === undefined, "an epoch ends once");
    if (isEpochEndDue(before, this.#view)) this.#setMembership({ ...before, endingMs: tsMs });
    const { membership } = this.#ledger.state;
    const next = decideEpochEnd(membership, this.#view);
    if (next === undefined) return;
    if (next === "cancelled")
      return this.#setMembership({ ...membership, endingMs: undefined, keys: new Map() });
    assert(membership.endingMs !== undefined, "only an ending epoch ends");
    this.#ledger.state = { ...this.#ledger.state, membership: { ...membership, next } };
  }

  #onChange({ bytes, author }: Message): void {
    const decoded = readChange(bytes, this.#config.group);
    if (!decoded.ok) return this.#ledger.ignore(decoded.error.code, author);
    const signed = decoded.value;
    if (this.#isKnown(signed.id)) return this.#ledger.ignore("DUPLICATE_UPDATE", author);
    const { state } = this.#ledger;
    const decided = decide(state.membership, signed, this.#view);
    // It has too few signatures. Only a threshold of administrators can add to the transparency log.
    if (!decided.ok) return this.#ledger.ignore(decided.error.code, author);
    const { kind, membership } = decided.value;
    assert(membership.proposals.has(signed.id) === (kind === "waits"), "only proposals wait");
    if (kind === "waits") return this.#setMembership(membership);
    if (kind === "refused") return this.#refuse(signed, decided.value, author);
    const result =
      kind === "done"
        ? this.#applyImmediately(signed.id, decided.value.change)
        : ok({ raisesHeight: false });
    if (!result.ok) return this.#refuse(signed, { membership, fault: result.error }, author);
    this.#setMembership(membership);
    this.#finish(signed, "published", result.value);
    if (signed.record.change.kind === "withdraw") this.#withdraw(signed.record.change.id);
  }

  /** Applies a change that needs no new epoch. Error codes: BAD_GRANT, BAD_CHANGE, NOTHING_TO_PARDON. */
  #applyImmediately(
    id: Digest,
    change: CommitteeChange,
  ): Result<{ readonly raisesHeight: boolean }> {
    if (change.kind === "joint-key") {
      const started = new ThresholdKeys(this.#ledger, this.#config).begin(id, change);
      return started.ok ? ok({ raisesHeight: false }) : started;
    }
    if (change.kind === "grant") return this.#grant(change);
    if (change.kind !== "pardon") return ok({ raisesHeight: false });
    const { evidenceVerifier: judge } = this.#config;
    const context = {
      state: this.#ledger.state,
      get: (key: string) => this.#ledger.get(key),
      evidenceVerifier: judge,
    };
    const effect = pardon(change, this.#config, context);
    if (effect.kind === "ignored")
      return fail(
        effect.code,
        "the proof is not the latest one against the host, or is already pardoned",
      );
    this.#ledger.applyHostEffect(effect);
    return ok({ raisesHeight: false });
  }

  #grant(
    change: Extract<CommitteeChange, { kind: "grant" }>,
  ): Result<{ readonly raisesHeight: boolean }> {
    const { state } = this.#ledger;
    const policy = withGrant(state.policy, change, grantRules(state));
    if (!policy.ok) return policy;
    this.#setPolicy(policy.value, change);
    return ok({ raisesHeight: true });
  }

  /** Stores the policy after a grant, and deletes the threshold keys that the grant revokes. */
  #setPolicy(policy: Policy, { publishers, trees }: Pick<Grant, "publishers" | "trees">): void {
    assert(policy.version > this.#ledger.state.policy.version, "a grant is a new version");
    this.#ledger.state = { ...this.#ledger.state, policy };
    if (trees.length > 0) return;
    const thresholdKeys = new ThresholdKeys(this.#ledger, this.#config);
    for (const key of publishers) thresholdKeys.forget(key);
  }

  /** Records a withdrawn change as refused, so that it cannot be submitted again: its signatures are void. */
  #withdraw(id: Digest): void {
    assert(!this.#ledger.state.membership.proposals.has(id), "a withdrawn change waits no more");
    if (this.#isKnown(id)) return;
    const leaf = this.#ledger.append({ kind: "change", id, outcome: "refused", height: Height(0) });
    const result = {
      outcome: "refused",
      height: Height(0),
      leaf,
      conflicts: ["withdrawn"],
    } as const;
    this.#ledger.writes.set(
      stateKeys.update(id),
      encodeOutcome({ ...result, wire: new Uint8Array(0) }),
    );
  }

  /** Refuses a change, and records the code of its fault: texts may differ between versions, replicated state may not. */
  #refuse(
    signed: SignedChange,
    { membership, fault }: { readonly membership: Membership; readonly fault: Fault },
    author: Message["author"],
  ): void {
    this.#setMembership(membership);
    this.#ledger.ignore(fault.code, author);
    this.#finish(signed, "refused", { reason: fault });
  }

  #finish(
    signed: SignedChange,
    outcome: OutcomeCode,
    {
      raisesHeight = false,
      reason,
    }: { readonly raisesHeight?: boolean; readonly reason?: Fault } = {},
  ): void {
    const { id } = signed;
    assert((outcome === "published") === (reason === undefined), "only a refusal has a reason");
    const height = this.#nextHeight(raisesHeight);
    const leaf = this.#ledger.append({ kind: "change", id, outcome, height });
    this.#record(
      signed,
      {
        outcome,
        height,
        leaf,
        conflicts: reason === undefined ? [] : [reason.code],
      },
      reason?.detail,
    );
  }
}
