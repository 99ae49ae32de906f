import {
  assert,
  type Digest,
  type Fault,
  fail,
  limits,
  ok,
  type PublicKey,
  type Result,
} from "../base/index.ts";
import { quorumOf } from "../consensus/index.ts";
import { budgetFault, type CommitteeChange, isImmediate } from "./changes.ts";
import { administratorsFault, type EpochConfiguration, lengthFault } from "./configuration.ts";
import { addressFault } from "./member.ts";
import {
  type ChangeContext,
  joinerOf,
  type Membership,
  nextEpoch,
  type PlannedChange,
} from "./membership.ts";

/** A change with the keys that signed it. */
export interface ChangeWithSigners extends PlannedChange {
  readonly nonce: string;
  readonly untilMs: number;
  /** Distinct keys that may sign the change and whose signatures were verified. */
  readonly signers: readonly PublicKey[];
}

/** The outcome of adding signatures to a change. */
export type ApprovalOutcome =
  | { readonly kind: "waits"; readonly membership: Membership; readonly missing: number }
  | { readonly kind: "decided"; readonly membership: Membership }
  /** Enough administrators signed it, but it cannot be applied. */
  | { readonly kind: "refused"; readonly membership: Membership; readonly fault: Fault };

/**
 * Adds verified signatures to a change. Error codes: NOT_ADMINISTRATOR, EXPIRED_CHANGE, KNOWN_SIGNATURE. While signatures
 * are missing, also TOO_FEW_SIGNATURES, TOO_MANY_PROPOSALS and those of {@link planFault}.
 */
export function approve(
  before: Membership,
  signed: ChangeWithSigners,
  context: ChangeContext,
): Result<ApprovalOutcome> {
  const { id, change, untilMs } = signed;
  const { configuration, tsMs } = context;
  const { administrators, threshold } = changeApprovers(configuration, change);
  const waiting = unexpired(before.proposals, tsMs);
  const known = waiting.get(id);
  const signers = new Set([...(known?.signers ?? []), ...signed.signers]);
  // At least one current administrator must sign. Future administrators alone cannot propose a change.
  const proposer = known?.proposer ?? administrators.find((key) => signers.has(key));
  if (proposer === undefined) return fail("NOT_ADMINISTRATOR", "no signer is an administrator");
  if (!isDeadlineValid(untilMs, tsMs))
    return fail("EXPIRED_CHANGE", "the deadline for signatures is past, or too far ahead");
  if (known?.signers.size === signers.size)
    return fail("KNOWN_SIGNATURE", "all of these keys have already signed the change");
  const fault = planFault(before, change, context)?.error;
  const proposals = new Map(waiting);
  const missing = missingSignatures(configuration, change, signers);
  if (missing > 0) {
    const reason = fault ?? waitFault(proposals, signed, proposer);
    if (reason !== undefined) return fail(reason.code, reason.detail);
    proposals.set(id, { change, nonce: signed.nonce, proposer, signers, untilMs });
    return ok({ kind: "waits", membership: { ...before, proposals }, missing });
  }
  assert(signers.size >= threshold, "enough administrators decide");
  proposals.delete(id);
  const membership = { ...before, proposals };
  return ok(
    fault === undefined ? { kind: "decided", membership } : { kind: "refused", membership, fault },
  );
}

function isDeadlineValid(untilMs: number, tsMs: number): boolean {
  return untilMs > tsMs && untilMs <= tsMs + limits.proposalMs;
}

/** Why a change cannot wait for further signatures. */
function waitFault(
  proposals: Membership["proposals"],
  { id, change }: PlannedChange,
  proposer: PublicKey,
): Fault | undefined {
  // A waiting change adds nothing to the log, so releases that ignore upgrades would diverge without noticing.
  if (change.kind === "upgrade")
    return {
      code: "TOO_FEW_SIGNATURES",
      detail: "an upgrade is ordered only with all its signatures",
    };
  const own = [...proposals.values()].filter((proposal) => proposal.proposer === proposer);
  if (proposals.has(id) || own.length < limits.proposalsPerAdministratorMax) return undefined;
  return {
    code: "TOO_MANY_PROPOSALS",
    detail: "too many of this administrator's changes are waiting for more signatures",
  };
}

function unexpired(proposals: Membership["proposals"], tsMs: number): Membership["proposals"] {
  return new Map([...proposals].filter(([, { untilMs }]) => untilMs > tsMs));
}

/**
 * The keys that approve a change, and how many of them must sign. A network without administrators must be able to get
 * fixes too: a quorum of its writers approves an upgrade, with their node keys.
 */
export function changeApprovers(
  configuration: EpochConfiguration,
  { kind }: CommitteeChange,
): Pick<EpochConfiguration, "administrators" | "threshold"> {
  const { administrators, members, faults } = configuration;
  if (kind !== "upgrade" || administrators.length > 0) return configuration;
  return { administrators: members.map(({ nodeKey }) => nodeKey), threshold: quorumOf(faults) };
}

/** Number of signatures that a change still needs. For new administrators, both lists must reach their threshold. */
export function missingSignatures(
  configuration: EpochConfiguration,
  change: CommitteeChange,
  signers: ReadonlySet<PublicKey>,
): number {
  const { administrators, threshold } = changeApprovers(configuration, change);
  assert(administrators.length === 0 || threshold <= administrators.length, "enough can sign");
  const count = (keys: readonly PublicKey[]): number =>
    keys.filter((key) => signers.has(key)).length;
  const missingCurrent = Math.max(0, threshold - count(administrators));
  if (change.kind !== "administrators") return missingCurrent;
  return missingCurrent + Math.max(0, change.threshold - count(change.administrators));
}

/** Why a change cannot be planned: BAD_CHANGE, TOO_MANY_PLANNED, GENESIS_*, or the algorithm's fault. */
function planFault(
  before: Membership,
  change: CommitteeChange,
  context: ChangeContext,
): { readonly error: Fault } | undefined {
  if (change.kind === "withdraw") return withdrawFault(before, change.id);
  if (isImmediate(change)) return undefined;
  const detail = changeFault(change, context);
  if (detail !== undefined) return { error: { code: "BAD_CHANGE", detail } };
  const id = "" as Digest;
  const planned = [...before.planned, { id, change }];
  if (planned.length > limits.plannedChangesMax)
    return { error: { code: "TOO_MANY_PLANNED", detail: "too many changes are planned already" } };
  // Checked as if all joining hosts were ready. A change about one that is not ready waits for a later epoch.
  const next = nextEpoch({ ...before, planned }, { ...context, isEverybodyReady: true });
  if (!next.ok) return next;
  const error = next.value.impossible.get(id);
  return error && { error };
}

function withdrawFault(before: Membership, id: Digest): { readonly error: Fault } | undefined {
  const exists = before.proposals.has(id) || before.planned.some((planned) => planned.id === id);
  if (exists) return undefined;
  return { error: { code: "BAD_CHANGE", detail: "no change with that id is proposed or planned" } };
}

/** Algorithms that a change may select. The list is fixed: all hosts must decide alike, whatever else they support. */
const selectableAlgorithms: readonly string[] = ["dag", "pbft", "collector"];

function changeFault(
  change: CommitteeChange,
  { configuration, protocol }: ChangeContext,
): string | undefined {
  if (change.kind === "upgrade" && change.version <= protocol)
    return `the network runs protocol version ${protocol} already`;
  const addresses = change.kind === "describe" ? change : joinerOf(change);
  if (addresses !== undefined) return addressFault(addresses);
  if (change.kind === "rule") {
    const { algorithm } = change.consensus;
    return algorithm === configuration.consensus.algorithm ||
      selectableAlgorithms.includes(algorithm)
      ? undefined
      : `there is no algorithm ${JSON.stringify(algorithm)}`;
  }
  if (change.kind === "budget") return budgetFault(change.changes);
  if (change.kind === "length") return lengthFault(change.lengthMs);
  if (change.kind !== "administrators") return undefined;
  if (change.administrators.length === 0)
    return "at least one administrator is required, or nothing could be changed again";
  return administratorsFault(change.administrators, change.threshold);
}
