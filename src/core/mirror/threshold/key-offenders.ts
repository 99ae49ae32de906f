import { Author, defined, hasRule, type PublicKey } from "../../base/index.ts";
import type { EpochConfiguration } from "../../committee/index.ts";
import type { MirrorConfig } from "../execution.ts";
import { excludedAmong, recordShareFault } from "../governance/share-faults.ts";
import type { Ledger } from "../ledger.ts";
import type { MirrorState } from "../state.ts";
import { type Offender, offendersMax, type ThresholdKey } from "./key-state.ts";
import type { SignedThresholdMessage } from "./messages.ts";

/** Who is excluded from a threshold key, and how a writer comes to be. An exclusion ends with its epoch or a pardon. */

/** The current committee. */
export interface Committee {
  readonly configuration: EpochConfiguration;
  readonly state: Pick<MirrorState, "convicted" | "protocol">;
}

function offendersIn({ dkg }: ThresholdKey, epoch: number): readonly Offender[] {
  return dkg?.epoch === epoch ? dkg.offenders : [];
}

/** Indexes of the members of `holders` that offended in the current epoch, in the order of their offences. */
function offendingIndexes(
  key: ThresholdKey,
  holders: EpochConfiguration,
  { configuration }: Committee,
): readonly number[] {
  return offendersIn(key, configuration.epoch)
    .map(({ nodeKey }) => holders.members.findIndex((member) => member.nodeKey === nodeKey) + 1)
    .filter((index) => index > 0);
}

function convictedIndexes({ state, configuration }: Committee): readonly number[] {
  return configuration.members.flatMap((_, i) => (state.convicted.has(Author(i)) ? [i + 1] : []));
}

/** Indexes of the members of `holders` whose dealings are ignored, so that they cannot make the writers reshare forever. */
export function excludedDealers(
  key: ThresholdKey,
  holders: EpochConfiguration,
  committee: Committee,
): readonly number[] {
  const offenders = offendingIndexes(key, holders, committee);
  return hasRule("containedShareFaults", committee.state)
    ? excludedAmong(offenders, holders)
    : offenders;
}

/**
 * Indexes of the current writers that neither sign nor blame, and whose confirmations are not awaited. From version 5
 * on no conviction counts: a wrong one would let a faulty dealer make the key depend on it.
 */
export function excludedWriters(key: ThresholdKey, committee: Committee): readonly number[] {
  return hasRule("containedShareFaults", committee.state)
    ? excludedDealers(key, committee.configuration, committee)
    : convictedIndexes(committee);
}

/** A false message about a key, and what proves it false. */
export interface KeyFault {
  /** The message that execution judged. */
  readonly message: SignedThresholdMessage;
  /** The dealing that it accuses, or the attempt to which it belongs; otherwise empty. */
  readonly about: Uint8Array;
  /** The false one: `message`, or the dealing that it accuses. */
  readonly offender: SignedThresholdMessage;
}

/**
 * Records a writer as an offender of a key. Before protocol version 5, only dealers are recorded, and the writers order
 * evidence that convicts the offender.
 */
export function onKeyFault(ledger: Ledger, config: MirrorConfig, fault: KeyFault): void {
  const { message, about, offender } = fault;
  const member = config.configurationOf(offender.epoch)?.members[offender.index - 1];
  const { nodeKey } = defined(member, "the sender of a message was verified");
  const name = message.key;
  const key = defined(ledger.state.thresholdKeys.get(name), "the key that the message names");
  const { epoch } = config.configuration;
  const known = offendersIn(key, epoch);
  const record = (added: readonly Offender[]): void => {
    const offenders = [...known, ...added].slice(-offendersMax);
    const dkg = { allowsAbsent: key.dkg?.allowsAbsent === true, offenders, epoch };
    const recorded = { ...key, dkg, revision: key.revision + 1 };
    const thresholdKeys = new Map(ledger.state.thresholdKeys).set(name, recorded);
    ledger.state = { ...ledger.state, thresholdKeys };
  };
  const isKnown = includes(known, nodeKey);
  if (!hasRule("containedShareFaults", ledger.state)) {
    ledger.events.push({ type: "false-part", message, subject: about });
    if (offender.body.kind === "deals") record(isKnown ? [] : [{ nodeKey }]);
    return;
  }
  const found = { kind: "false-part", message, about } as const;
  const secret = { kind: "key", name } as const;
  const evidence = isKnown
    ? undefined
    : recordShareFault(ledger, config, { fault: found, offender, secret });
  record(evidence === undefined ? [] : [{ nodeKey, evidence }]);
}

const includes = (offenders: readonly Offender[], key: PublicKey): boolean =>
  offenders.some(({ nodeKey }) => nodeKey === key);
