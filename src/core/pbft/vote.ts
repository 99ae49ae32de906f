import { type Author, type Digest, fromHex } from "../base/index.ts";
import {
  digest,
  encode,
  exactBytes,
  fields,
  natural,
  optional,
  require,
  type Shape,
  type Value,
} from "../codec/index.ts";
import { signingBytes, taggedDigest } from "../crypto/index.ts";
import {
  authorShape,
  heightShape,
  type PbftConfig,
  perWriter,
  roundShape,
  type SignContext,
  type VerifyContext,
} from "./config.ts";

/** A round of the agreement on the batch whose index is `height`. */
export interface Position {
  readonly height: number;
  readonly round: number;
}

/** The content of a PREPARE or a COMMIT. */
export interface Ballot extends Position {
  readonly phase: "prepare" | "commit";
  readonly digest: Digest;
}

/** The content of a ROUND-CHANGE: its author has entered the round, and votes in no earlier one. */
interface RoundEntry extends Position {
  readonly phase: "round-change";
  /** The last round of this height in which the author sent a COMMIT, and the header of that COMMIT. */
  readonly prepared: { readonly round: number; readonly digest: Digest } | null;
}

interface Signature {
  readonly author: Author;
  readonly signature: Uint8Array;
}

/** A signed PREPARE or COMMIT. */
export type SignedBallot = Ballot & Signature;
/** A signed ROUND-CHANGE. */
export type RoundChange = RoundEntry & Signature;
/** Anything that a writer signs for the agreement. */
export type Vote = SignedBallot | RoundChange;

/** Equal ballots of exactly a quorum. */
export interface QuorumCertificate extends Ballot {
  readonly signatures: readonly Signature[];
}

/** In the order in which a writer signs them within a round. */
const phases = ["round-change", "prepare", "commit"] as const;

/** Negative if an honest writer signs `a` before `b`, and 0 if it signs only one of them. */
export function compareVotes(a: Vote, b: Vote): number {
  return (
    a.height - b.height || a.round - b.round || phases.indexOf(a.phase) - phases.indexOf(b.phase)
  );
}

/** Guard positions for each height. The last is shared by all rounds from 1365 on, which take weeks to reach. */
const stepsPerHeight = 4096;

/** The guard's position for a vote. It grows with every vote of a writer. */
export function guardOf({
  height,
  round,
  phase,
}: Pick<Vote, "height" | "round" | "phase">): number {
  const step = round * phases.length + phases.indexOf(phase);
  return height * stepsPerHeight + Math.min(step, stepsPerHeight - 1);
}

/** The guard's position before the first vote of a height. */
export const guardBefore = (height: number): number => height * stepsPerHeight;

/** The round that a round change names as prepared; −1 if it names none. */
export const preparedRound = ({ prepared }: RoundEntry): number => prepared?.round ?? -1;

function contentValues(content: Ballot | RoundEntry): readonly Value[] {
  const subject =
    content.phase === "round-change"
      ? content.prepared && [content.prepared.round, fromHex(content.prepared.digest)]
      : fromHex(content.digest);
  return [phases.indexOf(content.phase), content.height, content.round, subject];
}

function readContent(values: readonly Value[], what: string): Ballot | RoundEntry {
  const [code, encodedHeight, encodedRound, subject] = values;
  const phase = phases[natural()(code, `${what}.phase`)];
  require(phase !== undefined, `${what}.phase is known`);
  const height = heightShape(encodedHeight, `${what}.height`);
  const round = roundShape(encodedRound, `${what}.round`);
  if (phase !== "round-change")
    return { phase, height, round, digest: digest(subject, `${what}.digest`) };
  const pair = optional(fields(2))(subject, `${what}.prepared`);
  const prepared = pair && { round: roundShape(pair[0], what), digest: digest(pair[1], what) };
  require((prepared?.round ?? -1) < round && round > 0, `${what} leaves an earlier round`);
  return { phase, height, round, prepared };
}

const signatureValue = ({ author, signature }: Signature): Value => [author, signature];

const signatureShape: Shape<Signature> = (value, what) => {
  const [author, signature] = fields(2)(value, what);
  return {
    author: authorShape(author, `${what}.author`),
    signature: exactBytes(64)(signature, `${what}.signature`),
  };
};

export const voteValue = (vote: Vote): Value => [...contentValues(vote), signatureValue(vote)];

export const voteShape: Shape<Vote> = (value, what) => {
  const values = fields(5)(value, what);
  return { ...readContent(values, what), ...signatureShape(values[4], what) };
};

/** Reads a vote of one phase. */
export function phaseShape<P extends Vote["phase"]>(phase: P): Shape<Vote & { readonly phase: P }> {
  return (value, what) => {
    const vote = voteShape(value, what);
    require(vote.phase === phase, `${what} is a ${phase}`);
    return vote as Vote & { readonly phase: P };
  };
}

export function certificateValue(certificate: QuorumCertificate): Value {
  return [...contentValues(certificate), certificate.signatures.map(signatureValue)];
}

/** Reads a certificate, unverified. */
export const certificateShape: Shape<QuorumCertificate> = (value, what) => {
  const values = fields(5)(value, what);
  const ballot = readContent(values, what);
  require(ballot.phase !== "round-change", `${what} has prepares or commits`);
  return { ...ballot, signatures: perWriter(signatureShape)(values[4], `${what}.signatures`) };
};

/** What the signature of a vote covers. */
export function bytesToSign({ domain }: PbftConfig, content: Ballot | RoundEntry): Uint8Array {
  return signingBytes("vote", taggedDigest("vote", encode([domain, ...contentValues(content)])));
}

/** Signs a vote. Only the rules of `agreement.ts` decide when an honest writer may. */
export function signVote<T extends Ballot | RoundEntry>(
  content: T,
  { config, self, sign }: SignContext,
): T & Signature {
  return { ...content, author: self, signature: sign(bytesToSign(config, content)) };
}

function hasSigned(
  { author, signature }: Signature,
  signed: Uint8Array,
  { config, verifier }: VerifyContext,
): boolean {
  const key = config.keys[author];
  return key !== undefined && verifier.verify(key, signed, signature);
}

export function isVoteSigned(vote: Vote, context: VerifyContext): boolean {
  return hasSigned(vote, bytesToSign(context.config, vote), context);
}

/** Whether exactly a quorum of different writers is named. */
export function isQuorum(signed: readonly Signature[], { quorum }: PbftConfig): boolean {
  return signed.length === quorum && new Set(signed.map(({ author }) => author)).size === quorum;
}

/** Whether a certificate has valid signatures of a quorum. */
export function isCertificateSigned(
  certificate: QuorumCertificate,
  context: VerifyContext,
): boolean {
  const { signatures } = certificate;
  const signed = bytesToSign(context.config, certificate);
  return (
    isQuorum(signatures, context.config) &&
    signatures.every((signature) => hasSigned(signature, signed, context))
  );
}
