export { decodeRequests, encodeAnswers } from "./batches.ts";
export {
  type ReadRegister,
  RegisterClient,
  togetherBy,
  type WrittenRegister,
} from "./client.ts";
export { HttpWay, registersOf } from "./http-way.ts";
export { pollMirrors } from "./poll.ts";
export { checkRegisterReceipt, type ProvenRegister, writeRegisterReceipt } from "./receipt.ts";
export { askRelay } from "./relay.ts";
export type { RegisterWay, ServerOf } from "./way.ts";
export { pause } from "./way.ts";
