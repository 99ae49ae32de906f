import { concatBytes } from "../base/index.ts";
import {
  challenge,
  challengeBytes,
  type Element,
  publicSum,
  scalars,
  secretSum,
  writeElement,
} from "../crypto/index.ts";

/** The scalar by which a point is multiplied, as a linear function of the secrets. */
type Weight = (secrets: readonly bigint[]) => bigint;

/** States that `sum` equals the sum of `terms` for some secrets. */
export interface Equation {
  readonly sum: Element;
  readonly terms: readonly (readonly [element: Element, weight: Weight])[];
}

const scalarBytes = 32;

/** Length of a proof of this many secrets, in bytes. */
export function proofBytes(secrets: number): number {
  return challengeBytes + secrets * scalarBytes;
}

/**
 * A non-interactive zero-knowledge proof of knowledge of secrets that satisfy all equations (Schnorr 1989; Maurer
 * 2009). `transcript` must include everything in the equations, because the proof is bound to nothing else.
 */
export function prove(
  transcript: Uint8Array,
  { equations, secrets }: { readonly equations: readonly Equation[]; secrets: readonly bigint[] },
  random: (count: number) => Uint8Array,
): Uint8Array {
  const nonces = secrets.map(() => scalars.from(random(64)));
  const commitments = equations.map(({ terms }) =>
    writeElement(secretSum(terms.map(([element, weight]) => [element, weight(nonces)]))),
  );
  const challengeScalar = challenge(transcript, ...commitments);
  const responses = secrets.map((secret, i) =>
    scalars.add(nonces[i] ?? 0n, scalars.multiply(challengeScalar, secret)),
  );
  return concatBytes([
    scalars.write(challengeScalar).subarray(0, challengeBytes),
    ...responses.map((response) => scalars.write(response)),
  ]);
}

/** Verifies a proof from {@link prove}. `secrets` is the number of secrets. */
export function verifyProof(
  transcript: Uint8Array,
  { equations, secrets }: { readonly equations: readonly Equation[]; readonly secrets: number },
  proof: Uint8Array,
): boolean {
  if (proof.length !== proofBytes(secrets)) return false;
  const challengeScalar = scalars.from(proof.subarray(0, challengeBytes));
  const responses = Array.from({ length: secrets }, (_, i) =>
    scalars.from(proof.subarray(proofBytes(i), proofBytes(i + 1))),
  );
  const commitments = equations.map(({ sum, terms }) =>
    writeElement(
      publicSum([
        [sum, scalars.subtract(0n, challengeScalar)],
        ...terms.map(([element, weight]) => [element, weight(responses)] as const),
      ]),
    ),
  );
  return challenge(transcript, ...commitments) === challengeScalar;
}
