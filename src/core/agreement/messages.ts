import {
  assert,
  type Digest,
  fail,
  fromHex,
  limits,
  type PublicKey,
  type Result,
} from "../base/index.ts";
import {
  bytes,
  digest,
  encode,
  exactBytes,
  fields,
  list,
  natural,
  optional,
  read,
  type Shape,
} from "../codec/index.ts";
import { type Signer, sha256, signingBytes, taggedDigest, type Verifier } from "../crypto/index.ts";

/** What all participants know from the beginning. */
export interface Ceremony {
  /** Identifies this ceremony. Signatures made for another ceremony are not valid in it. */
  readonly id: Digest;
  /** The participants. A participant's number is its index in this list. */
  readonly keys: readonly PublicKey[];
  /** Number of Byzantine participants that are tolerated; fewer than a third. */
  readonly faults: number;
}

/** Maximum size of a participant's value, in bytes. */
export const valueBytesMax = 8192;

/** Maximum size of one round's message, in bytes: for each sender, a value with two signatures of every participant. */
export const bundleBytesMax = 2_097_152;

/** A participant's own value. Two different ones prove that it equivocated. */
export interface SignedValue {
  readonly sender: number;
  readonly bytes: Uint8Array;
  readonly signature: Uint8Array;
}

/** A participant's vote for the only value that it has from a sender; `null` if it has none, or several. */
export interface Vote {
  readonly sender: number;
  readonly valueDigest: Digest | null;
  readonly signature: Uint8Array;
}

/** A participant's number, and its signature. */
export type IndexedSignature = readonly [signer: number, signature: Uint8Array];

/** A value, a quorum of votes for it, and the signatures of the participants that relayed it. */
export interface ProvenValue {
  readonly value: SignedValue;
  readonly votes: readonly IndexedSignature[];
  readonly relays: readonly IndexedSignature[];
}

/** Everything that a participant sends in one round. */
export interface Bundle {
  readonly from: number;
  readonly round: number;
  readonly values: readonly SignedValue[];
  readonly votes: readonly Vote[];
  readonly proofs: readonly ProvenValue[];
}

/** What a signature covers. `subject` is a sender's number or, for a bundle, the round. */
interface Statement {
  readonly kind: "value" | "vote" | "relay" | "bundle";
  readonly subject: number;
  readonly valueDigest: Digest | null;
}

function statementBytes({ id }: Ceremony, { kind, subject, valueDigest }: Statement): Uint8Array {
  const body = encode([
    fromHex(id),
    kind,
    subject,
    valueDigest === null ? null : fromHex(valueDigest),
  ]);
  return signingBytes("agreement", taggedDigest("agreement", body));
}

/** Signs a statement for one ceremony. */
export function signStatement(
  ceremony: Ceremony,
  signer: Signer,
  statement: Statement,
): Uint8Array {
  return signer.sign(statementBytes(ceremony, statement));
}

/** Checks the signatures of one ceremony. */
export class CeremonyVerifier {
  readonly #ceremony: Ceremony;
  readonly #verifier: Verifier;

  constructor(ceremony: Ceremony, verifier: Verifier) {
    this.#ceremony = ceremony;
    this.#verifier = verifier;
  }

  isSigned([signer, signature]: IndexedSignature, statement: Statement): boolean {
    const key = this.#ceremony.keys[signer];
    return (
      key !== undefined &&
      this.#verifier.verify(key, statementBytes(this.#ceremony, statement), signature)
    );
  }

  isSignedBySender({ sender: subject, bytes: value, signature }: SignedValue): boolean {
    return this.isSigned([subject, signature], {
      kind: "value",
      subject,
      valueDigest: sha256(value),
    });
  }

  /** Returns the valid signatures, at most one per participant. */
  validSignatures(
    signed: readonly IndexedSignature[],
    statement: Statement,
  ): readonly IndexedSignature[] {
    return [...new Map(signed)].filter((entry) => this.isSigned(entry, statement));
  }
}

const participant = natural(limits.committeeWritersMax - 1);
const signature = exactBytes(64);

const valueShape: Shape<SignedValue> = (item, what) => {
  const [sender, value, signed] = fields(3)(item, what);
  return {
    sender: participant(sender, `${what}.sender`),
    bytes: bytes(valueBytesMax)(value, `${what}.bytes`),
    signature: signature(signed, `${what}.signature`),
  };
};

const voteShape: Shape<Vote> = (item, what) => {
  const [sender, valueDigest, signed] = fields(3)(item, what);
  return {
    sender: participant(sender, `${what}.sender`),
    valueDigest: optional(digest)(valueDigest, `${what}.valueDigest`),
    signature: signature(signed, `${what}.signature`),
  };
};

const signedShape: Shape<IndexedSignature> = (item, what) => {
  const [signer, signed] = fields(2)(item, what);
  return [participant(signer, `${what}.signer`), signature(signed, `${what}.signature`)];
};

const provenShape: Shape<ProvenValue> = (item, what) => {
  const [value, votes, relays] = fields(3)(item, what);
  const signedList = list(signedShape, limits.committeeWritersMax);
  return {
    value: valueShape(value, `${what}.value`),
    votes: signedList(votes, `${what}.votes`),
    relays: signedList(relays, `${what}.relays`),
  };
};

const bundleShape: Shape<readonly [body: Uint8Array, signature: Uint8Array]> = (item, what) => {
  const [body, signed] = fields(2)(item, what);
  return [bytes(bundleBytesMax)(body, `${what}.body`), signature(signed, `${what}.signature`)];
};

const bodyShape: Shape<Bundle> = (item, what) => {
  const [from, round, values, votes, proofs] = fields(5)(item, what);
  const max = limits.committeeWritersMax;
  return {
    from: participant(from, `${what}.from`),
    round: natural(max + 3)(round, `${what}.round`),
    values: list(valueShape, max)(values, `${what}.values`),
    votes: list(voteShape, max)(votes, `${what}.votes`),
    proofs: list(provenShape, max)(proofs, `${what}.proofs`),
  };
};

const valueItem = ({ sender, bytes: value, signature: signed }: SignedValue) => [
  sender,
  value,
  signed,
];

/** Encodes and signs a participant's message for one round. */
export function encodeBundle(ceremony: Ceremony, signer: Signer, bundle: Bundle): Uint8Array {
  const { from, round, values, votes, proofs } = bundle;
  assert(ceremony.keys[from] === signer.publicKey, "a participant signs only its own bundle");
  const body = encode([
    from,
    round,
    values.map(valueItem),
    votes.map(({ sender, valueDigest, signature: signed }) => [
      sender,
      valueDigest === null ? null : fromHex(valueDigest),
      signed,
    ]),
    proofs.map((proof) => [
      valueItem(proof.value),
      proof.votes.map((v) => [...v]),
      proof.relays.map((v) => [...v]),
    ]),
  ]);
  return encode([
    body,
    signStatement(ceremony, signer, { kind: "bundle", subject: round, valueDigest: sha256(body) }),
  ]);
}

/** Decodes and verifies a participant's message for one round. Error codes: MALFORMED_*, NOT_CANONICAL, BAD_SIGNATURE. */
export function readBundle(wire: Uint8Array, judge: CeremonyVerifier): Result<Bundle> {
  const outer = read(wire, bundleShape, "bundle");
  if (!outer.ok) return outer;
  const [body, signed] = outer.value;
  const bundle = read(body, bodyShape, "bundle");
  if (!bundle.ok) return bundle;
  const { from, round } = bundle.value;
  return judge.isSigned([from, signed], {
    kind: "bundle",
    subject: round,
    valueDigest: sha256(body),
  })
    ? bundle
    : fail("BAD_SIGNATURE", "the message is not signed by the participant that it names");
}
