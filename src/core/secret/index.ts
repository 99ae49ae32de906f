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
} from "./dealing.ts";
export { commitmentBytes, isCommitment, type Nonces, newNonces, Signature } from "./frost.ts";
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
} from "./numbers.ts";
export { blame, dealPedPop, isPedPopDealing } from "./pedpop.ts";
export { deriveShareKey, noRecipient, type SharePurpose } from "./share-key.ts";
export {
  joinSecret,
  keyStream,
  type SecretShare,
  sharesMax,
  splitSecret,
} from "./sharing.ts";
