import { bigEndian, concatBytes, utf8 } from "../base/index.ts";
import { fields, type Shape, type Value } from "../codec/index.ts";
import {
  canonicalBytes,
  type Element,
  fingerprint,
  publicSum,
  scalars,
  secretSum,
  sha512,
} from "../crypto/index.ts";

/** The scalar by which a point is multiplied, as a linear function of the secrets. */
type Weight = (secrets: readonly bigint[]) => bigint;

/** States that `sum` equals the sum of `terms` for some secrets. */
export interface Equation {
  readonly sum: Element;
  readonly terms: readonly (readonly [element: Element, weight: Weight])[];
}

/** What is proven. The weights of the equations must follow from the kind and the context. */
interface Statement {
  /** Hashed into labelled proofs, so a name never changes. */
  readonly kind:
    | "vss-secret"
    | "vss-possession"
    | "vss-blame"
    | "pvss-dealing"
    | "pvss-resharing"
    | "pvss-decryption";
  readonly equations: readonly Equation[];
}

/**
 * A challenge, and a response for each secret. The challenge of a labelled proof covers its kind and its equations.
 * That of a plain proof covers only the context that its caller supplies. Writers make labelled proofs from protocol
 * version 5 on. Clients make plain ones, which hosts must accept from released clients anyway.
 */
export type Proof = Uint8Array | { readonly labelled: Uint8Array };

/** Whether a proof has the format of protocol version 5. */
export function isLabelled(proof: Proof): proof is Exclude<Proof, Uint8Array> {
  return !(proof instanceof Uint8Array);
}

/** Earlier releases cannot decode a labelled proof. So they cannot mistake it for a false one, and convict its prover. */
export const proofValue = (proof: Proof): Value => (isLabelled(proof) ? [proof.labelled] : proof);

/** Reads {@link proofValue}. `bytesShape` bounds the length. */
export function proofShape(bytesShape: Shape<Uint8Array>): Shape<Proof> {
  return (value, what) =>
    Array.isArray(value)
      ? { labelled: bytesShape(fields(1)(value, what)[0], what) }
      : bytesShape(value, what);
}

const scalarBytes = 32;
/** Too long for a brute-force search. */
const challengeBytes = 16;

/** Length of a proof of this many secrets, in bytes. */
export function proofBytes(secrets: number): number {
  return challengeBytes + secrets * scalarBytes;
}

/** The Fiat–Shamir challenge of a labelled proof. No choice of encodings or field boundaries changes what it covers. */
function labelledChallenge(
  context: Uint8Array,
  { kind, equations }: Statement,
  commitments: readonly Element[],
): Uint8Array {
  const elements = equations.flatMap(({ sum, terms }) => [
    bigEndian(terms.length, 2),
    fingerprint(sum),
    ...terms.map(([element]) => fingerprint(element)),
  ]);
  return sha512(
    utf8(`smalti/proof/v2/${kind}\n`),
    bigEndian(context.length, 4),
    context,
    bigEndian(equations.length, 2),
    ...elements,
    ...commitments.map(fingerprint),
  ).subarray(0, challengeBytes);
}

function plainChallenge(context: Uint8Array, commitments: readonly Element[]): Uint8Array {
  const transcript = [context, ...commitments.map(canonicalBytes)];
  return sha512(utf8("smalti/proof/v1\n"), ...transcript).subarray(0, challengeBytes);
}

/** How a prover draws its nonces, and the format of its proofs. */
export interface Prover {
  /** Returns `count` random bytes. */
  readonly random: (count: number) => Uint8Array;
  /** Plain proofs by default. */
  readonly labelsProofs?: boolean | undefined;
}

/**
 * A non-interactive zero-knowledge proof of knowledge of secrets that satisfy all equations (Schnorr 1989; Maurer
 * 2009). For a plain proof, `context` must include everything in the equations.
 */
export function prove(
  context: Uint8Array,
  statement: Statement & Pick<Prover, "labelsProofs"> & { readonly secrets: readonly bigint[] },
  random: Prover["random"],
): Proof {
  const { equations, secrets, labelsProofs } = statement;
  const nonces = secrets.map(() => scalars.from(random(64)));
  const commitments = equations.map(({ terms }) =>
    secretSum(terms.map(([element, weight]) => [element, weight(nonces)])),
  );
  const challenge = labelsProofs
    ? labelledChallenge(context, statement, commitments)
    : plainChallenge(context, commitments);
  const responses = secrets.map((secret, i) =>
    scalars.add(nonces[i] ?? 0n, scalars.multiply(scalars.from(challenge), secret)),
  );
  const proof = concatBytes([challenge, ...responses.map(scalars.write)]);
  return labelsProofs ? { labelled: proof } : proof;
}

/** Verifies a proof from {@link prove}, in either format. `secrets` is the number of secrets. */
export function verifyProof(
  context: Uint8Array,
  statement: Statement & { readonly secrets: number },
  proof: Proof,
): boolean {
  const { equations, secrets } = statement;
  const bytes = isLabelled(proof) ? proof.labelled : proof;
  if (bytes.length !== proofBytes(secrets)) return false;
  const challenge = scalars.from(bytes.subarray(0, challengeBytes));
  const responses = Array.from({ length: secrets }, (_, i) =>
    scalars.from(bytes.subarray(proofBytes(i), proofBytes(i + 1))),
  );
  const commitments = equations.map(({ sum, terms }) =>
    publicSum([
      [sum, scalars.subtract(0n, challenge)],
      ...terms.map(([element, weight]) => [element, weight(responses)] as const),
    ]),
  );
  const expected = isLabelled(proof)
    ? labelledChallenge(context, statement, commitments)
    : plainChallenge(context, commitments);
  return scalars.from(expected) === challenge;
}
