/**
 * Secret sharing and threshold cryptography, as pure functions. `core/mirror` runs the protocols that use them.
 *
 * - `shamir.ts`, over `gf256.ts`: Shamir's secret sharing of bytes. Read it first.
 * - `pvss.ts`: publicly verifiable secret sharing (PVSS) and resharing of embargo keys (`PvssDealing`).
 * - `feldman-vss.ts` and `pedpop.ts`: verifiable secret sharing (VSS) of a scalar (`VssDealing`), with the dealings and
 *   blame of the distributed key generation (DKG) and the resharing of threshold keys.
 * - `frost.ts`: FROST threshold signatures (`FrostSigning`).
 * - `linear-proof.ts` has the zero-knowledge proofs, and `share-key.ts` the keys to which shares are encrypted.
 */

export {
  combineCommitments,
  combineShares,
  dealVss,
  decryptVssShare,
  isComplaintValid,
  isComplaintValidBeforeV5,
  isVssDealingValid,
  type PaddedShare,
  randomScalar,
  scalarProofBytes,
  type VssDealing,
  verificationShare,
} from "./feldman-vss.ts";
export { commitmentBytes, FrostSigning, isCommitment, type Nonces, newNonces } from "./frost.ts";
export { isLabelled, type Proof, type Prover, proofShape, proofValue } from "./linear-proof.ts";
export { blame, dealPedPop, isPedPopDealing } from "./pedpop.ts";
export {
  combineResharings,
  type Decryption,
  decryptionProofBytes,
  type EncryptedShare,
  type HolderKey,
  type Holders,
  isDecryptionValid,
  isPvssDealingValid,
  isResharingValid,
  newSecret,
  type PvssDealing,
  pvssProofBytes,
  reconstructKey,
  reshare,
  revealShare,
} from "./pvss.ts";
export {
  keyStream,
  restoreSecret,
  type SecretShare,
  sharesMax,
  splitSecret,
} from "./shamir.ts";
export { deriveShareKey, noRecipient, type SharePurpose } from "./share-key.ts";
