/**
 * Cryptographic building blocks. Read `digest.ts` first: every hash and signature is domain-separated by a `Kind`.
 *
 * `signature.ts` has the Ed25519 `Signer` and `Verifier`, `merkle.ts` the transparency log of RFC 6962 with its proofs,
 * and `checkpoint.ts` the C2SP checkpoints that writers cosign. `signed-body.ts` encodes proofs of double signing.
 * `group.ts` has the scalar and group arithmetic for secret sharing.
 */

export {
  type CertifiedCheckpoint,
  type Checkpoint,
  type Cosignature,
  type Cosigner,
  cosign,
  leaseOf,
  readNote,
  verifyCosignature,
  verifyNote,
  writeNote,
} from "./checkpoint.ts";
export {
  type Kind,
  sha256,
  sha256Bytes,
  sha256Text,
  sha512,
  sha512Half,
  signingBytes,
  taggedDigest,
} from "./digest.ts";
export {
  canonicalBytes,
  type Element,
  type EncodedElement,
  elementOfKey,
  elementShape,
  fingerprint,
  groupGenerator,
  keyOfElement,
  keyOfSeed,
  publicSum,
  readElement,
  scalarOfSeed,
  scalars,
  secretSum,
  sentBytes,
  writeElement,
  writeMultiple,
  writeSum,
} from "./group.ts";
export {
  append,
  consistencyProof,
  emptyFrontier,
  type Frontier,
  frontierBefore,
  type HashReader,
  inclusionProof,
  leafHash,
  nodeHash,
  rootFromInclusionProof,
  rootOf,
  verifyConsistency,
  verifyInclusion,
} from "./merkle.ts";
export {
  Ed25519Verifier,
  ed25519Signer,
  isSoundKey,
  type Signer,
  type Verifier,
} from "./signature.ts";
export {
  areSignedTwins,
  type SignedBody,
  type SignedTwins,
  signedBodyShape,
  twinValues,
} from "./signed-body.ts";
