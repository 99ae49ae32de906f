export {
  type DealtNumber,
  dealNumber,
  isNumberDealt,
  isWronged,
  joinCoefficients,
  joinShares,
  numberProofBytes,
  openNumber,
  randomNumber,
  shareAt,
} from "./feldman-vss.ts";
export { commitmentBytes, isCommitment, type Nonces, newNonces, Signature } from "./frost.ts";
export { blame, dealPedPop, isPedPopDealing } from "./pedpop.ts";
export {
  type Dealt,
  dealShare,
  dealtProofBytes,
  type HolderKey,
  type Holders,
  isDealt,
  isShareDealt,
  isShown,
  joinDealt,
  keyFrom,
  newSecret,
  type SealedShare,
  type Shown,
  shownProofBytes,
  showShare,
} from "./pvss.ts";
export {
  joinSecret,
  keyStream,
  type SecretShare,
  sharesMax,
  splitSecret,
} from "./shamir.ts";
export { deriveShareKey, noRecipient, type SharePurpose } from "./share-key.ts";
