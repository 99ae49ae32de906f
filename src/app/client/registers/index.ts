/**
 * The client of registers: linearizable named values that quorums of writers store without a total order.
 *
 * Start with `RegisterClient` in `client.ts`, which runs the read and write protocols. `committee-client.ts` chooses
 * the servers and follows epoch changes, and `quorum-call.ts` replaces silent servers. `RegisterTransport` is the port
 * to the network; `http-transport.ts` implements it and batches requests. `relay.ts` reads through an untrusted host,
 * `receipt.ts` proves a write offline, and `poll.ts` polls mirrors, which sign nothing.
 */

export {
  type ReadRegister,
  RegisterClient,
  readAtomically,
  type WrittenRegister,
} from "./client.ts";
export { HttpRegisterTransport, registersOf } from "./http-transport.ts";
export { pollMirrors } from "./poll.ts";
export { checkRegisterReceipt, type ProvenRegister, writeRegisterReceipt } from "./receipt.ts";
export { readThroughRelay } from "./relay.ts";
export { decodeRequests, encodeResponses } from "./request-batcher.ts";
export type { RegisterServerAddress, RegisterTransport } from "./transport.ts";
export { pause } from "./transport.ts";
