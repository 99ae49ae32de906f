import { type Digest, defined, hasRule } from "../../base/index.ts";
import type { EpochConfiguration } from "../../committee/index.ts";
import type { MirrorConfig } from "../execution.ts";
import { stateKeys } from "../keys.ts";
import type { Ledger } from "../ledger.ts";
import {
  isAboutShare,
  pardon,
  readConviction,
  type SharedSecret,
  type ShareFault,
} from "./convictions.ts";
import { nodeKeysOf } from "./membership.ts";

/**
 * Misbehaviour in a threshold key or an embargo, from protocol version 5 on. Judging it takes far more cryptography than
 * any other evidence, so a wrong verdict must do little harm: it concerns one secret, one epoch and at most f writers.
 */

/** The offenders that are excluded: the first f. If there seem to be more, the verdicts cannot all be right. */
export function excludedAmong<T>(
  offenders: Iterable<T>,
  { faults }: Pick<EpochConfiguration, "faults">,
): readonly T[] {
  return [...offenders].slice(0, faults.f);
}

interface FoundFault {
  readonly fault: ShareFault;
  /** The sender of the false message. */
  readonly offender: { readonly epoch: number; readonly index: number };
  readonly secret: SharedSecret;
}

/**
 * Stores the evidence of a fault that execution found, logs it, and alerts the host. Returns the id of the evidence, or
 * `undefined` if it is on record already: anybody can replay a false message after its sender was pardoned.
 */
export function recordShareFault(
  ledger: Ledger,
  { evidenceVerifier, configurationOf }: MirrorConfig,
  { fault, offender, secret }: FoundFault,
): Digest | undefined {
  const { wire, misbehaviourCode } = evidenceVerifier.encode(fault);
  const id = evidenceVerifier.idOf(wire);
  if (ledger.get(stateKeys.evidence(id)) !== undefined) return undefined;
  const member = configurationOf(offender.epoch)?.members[offender.index - 1];
  const { nodeKey: culprit, name } = defined(member, "the sender of a message was verified");
  ledger.append({ kind: "evidence", id, culprit, misbehaviourCode });
  ledger.writes.set(stateKeys.evidence(id), wire);
  ledger.events.push({
    type: "share-fault",
    kind: fault.kind,
    culprit,
    name,
    evidence: id,
    secret,
  });
  return id;
}

/**
 * Pardons the writers that an earlier protocol version convicted for a share. They may have been framed, and then must
 * not leave the committee.
 */
export function pardonShareConvictions(ledger: Ledger, config: MirrorConfig): void {
  if (!hasRule("containedShareFaults", ledger.state)) return;
  const get = (key: string): Uint8Array | undefined => ledger.get(key);
  for (const culprit of nodeKeysOf(ledger.state.convicted, config.configuration)) {
    const record = readConviction(culprit, { get });
    if (record === undefined || !isAboutShare(record.misbehaviourCode)) continue;
    // This text becomes replicated state.
    const reason = "protocol version 5 convicts nobody for a share";
    const context = { state: ledger.state, get, evidenceVerifier: config.evidenceVerifier };
    const effect = pardon({ culprit, evidence: record.evidence, reason }, config, context);
    if (effect.kind === "taken") ledger.applyHostEffect(effect);
  }
}
