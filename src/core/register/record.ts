import { assert, equalBytes, limits, type Result } from "../base/index.ts";
import { encode, fields, read, type Shape, type Value } from "../codec/index.ts";
import { type Network, refoundingsOf } from "../committee/index.ts";
import type { Verifier } from "../crypto/index.ts";
import { signatureBytesMax } from "./batch-signature.ts";
import {
  type Certificate,
  certificateShape,
  certificateValue,
  isCertified,
} from "./certificate.ts";
import {
  bodyBytesMax,
  isSignedFor,
  type Proposal,
  proposalShape,
  proposalValue,
} from "./proposal.ts";

/** Longest encoded record. Each vote takes up to 6 bytes beside its signature, and the rest less than 128. */
const recordBytesMax = bodyBytesMax + limits.committeeWritersMax * (signatureBytesMax + 6) + 128;
assert(recordBytesMax <= limits.registerPageBytes, "any record fits a page");

/** What a register holds: a proposal to which a quorum consented. Anybody can verify it, from any source. */
export interface RegisterRecord extends Proposal {
  readonly consents: Certificate;
}

/**
 * Every write since the last refounding has a greater `n` than this. A record of the lost committee may turn up at any
 * time, and must not replace a later write.
 */
export function timestampFloor(network: Network): number {
  return refoundingsOf(network).length * timestampsPerRefounding;
}

const timestampsPerRefounding = 2 ** 32;

/** The keys of a lost committee may be in other hands, so they cannot certify a timestamp after its refounding. */
function isInRange(network: Network, { at, consents }: RegisterRecord): boolean {
  const next = refoundingsOf(network).findIndex(({ epoch }) => epoch > consents.epoch);
  return next < 0 || at.n <= (next + 1) * timestampsPerRefounding;
}

export function recordValue(record: RegisterRecord): Value {
  return [proposalValue(record), certificateValue(record.consents)];
}

/** Reads {@link recordValue}; verifies nothing. */
export const recordShape: Shape<RegisterRecord> = (value, what) => {
  const [proposal, consents] = fields(2)(value, what);
  return Object.assign(proposalShape(proposal, what), {
    consents: certificateShape(consents, `${what}.consents`),
  });
};

/** Whether two copies of a record agree in every signature, so that one is valid if the other is. */
export function isSameCopy(a: RegisterRecord, b: RegisterRecord): boolean {
  const first = a.consents;
  const second = b.consents;
  return (
    a.id === b.id &&
    equalBytes(a.signature, b.signature) &&
    first.epoch === second.epoch &&
    first.votes.length === second.votes.length &&
    first.votes.every(([author, signature], i) => {
      const [otherAuthor, otherSignature = signature] = second.votes[i] ?? [];
      return author === otherAuthor && equalBytes(signature, otherSignature);
    })
  );
}

/** Encodes a record as it is stored. */
export function encodeRecord(record: RegisterRecord): Uint8Array {
  const wire = encode(recordValue(record));
  assert(wire.length <= recordBytesMax, "the record fits a response");
  return wire;
}

/** Decodes a record; verifies nothing. Error codes: MALFORMED_*. */
export function decodeRecord(wire: Uint8Array): Result<RegisterRecord> {
  return read(wire, recordShape, "record");
}

/**
 * Whether its client signed the record and a quorum consented. Even a corrupt quorum cannot forge a record of another
 * client.
 */
export function isValidRecord(
  trust: { readonly network: Network; readonly verifier: Verifier },
  record: RegisterRecord,
): boolean {
  const { network, verifier } = trust;
  return (
    isInRange(network, record) &&
    isSignedFor(network.group, record, verifier) &&
    isCertified("register-consent", trust, { id: record.id, certificate: record.consents })
  );
}
