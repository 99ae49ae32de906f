export { genesisBatch, makeBatch, nextBatch, readBatch, requestMaker } from "./batch.ts";
export { readCertificate } from "./certificate.ts";
export { votingForVerifiers, votingOf } from "./configure.ts";
export { votingForJudges } from "./judge-only.ts";
export {
  decodePbftMessage,
  encodePbftMessage,
  isPbftMessage,
  type PbftMessage,
} from "./messages.ts";
export { collector, pbft, pbftConfigOf } from "./protocol.ts";
export { changeBytes } from "./view-change.ts";
export { genesisTip, isHigher, type Vote, verifyCertificate, voteBytes } from "./vote.ts";
