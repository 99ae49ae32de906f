import { fields, optional, require, type Shape, type Value } from "../codec/index.ts";
import { perWriter } from "./config.ts";
import { type Header, headerShape, headerValue } from "./header.ts";
import {
  type Ballot,
  certificateShape,
  certificateValue,
  phaseShape,
  type QuorumCertificate,
  type RoundChange,
  type SignedBallot,
  voteValue,
} from "./vote.ts";

/** A header with the votes of a quorum for it: PREPAREs if it is prepared, COMMITs if it is decided. */
export interface Certified {
  readonly header: Header;
  readonly certificate: QuorumCertificate;
}

/** A ROUND-CHANGE, with the proof of what it names as prepared. */
export interface ProvenRoundChange {
  readonly vote: RoundChange;
  readonly prepared: Certified | null;
}

/** A PRE-PREPARE: a header for a round, with the proof that the leader may propose it. */
export interface Proposal {
  /** The leader's PREPARE for the header. */
  readonly vote: SignedBallot;
  readonly header: Header;
  /** Those of a quorum; none in round 0. */
  readonly roundChanges: readonly RoundChange[];
  /** The PREPAREs of the highest prepared round among them, if any names one. */
  readonly certificate: QuorumCertificate | null;
}

export const certifiedValue = ({ header, certificate }: Certified): Value => [
  headerValue(header),
  certificateValue(certificate),
];

/** Reads a header with a certificate that names it, without verifying the signatures. */
export function certifiedShape(phase: Ballot["phase"]): Shape<Certified> {
  return (value, what) => {
    const [encodedHeader, encodedCertificate] = fields(2)(value, what);
    const header = headerShape(encodedHeader, `${what}.header`);
    const certificate = certificateShape(encodedCertificate, `${what}.certificate`);
    require(isBallotFor(certificate, phase, header), `${what}.certificate is for the header`);
    return { header, certificate };
  };
}

export function isBallotFor(ballot: Ballot, phase: Ballot["phase"], header: Header): boolean {
  return (
    ballot.phase === phase && ballot.height === header.index && ballot.digest === header.digest
  );
}

export const roundChangeValue = ({ vote, prepared }: ProvenRoundChange): Value => [
  voteValue(vote),
  prepared && certifiedValue(prepared),
];

export const roundChangeShape: Shape<ProvenRoundChange> = (value, what) => {
  const [vote, prepared] = fields(2)(value, what);
  return {
    vote: phaseShape("round-change")(vote, `${what}.vote`),
    prepared: optional(certifiedShape("prepare"))(prepared, `${what}.prepared`),
  };
};

export function proposalValue({ vote, header, roundChanges, certificate }: Proposal): Value {
  const proof = certificate && certificateValue(certificate);
  return [voteValue(vote), headerValue(header), roundChanges.map(voteValue), proof];
}

export const proposalShape: Shape<Proposal> = (value, what) => {
  const [vote, header, roundChanges, certificate] = fields(4)(value, what);
  return {
    vote: phaseShape("prepare")(vote, `${what}.vote`),
    header: headerShape(header, `${what}.header`),
    roundChanges: perWriter(phaseShape("round-change"))(roundChanges, `${what}.roundChanges`),
    certificate: optional(certificateShape)(certificate, `${what}.certificate`),
  };
};
