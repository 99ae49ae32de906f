/**
 * `smalti/conformance`: the tests that every consensus algorithm must pass, for `node:test`. They run an algorithm in
 * the real host, loop and store, in virtual time: `conformance({ algorithm, parameters, faults }, { isCrashSafe: true
 * })`. A `Candidate` describes the algorithm and its committee, and `ConformanceNet` is the simulated network, which
 * further tests can use. Read `suite.ts` first.
 */

export {
  type Candidate,
  ConformanceNet,
  ConformanceReader,
  type ConformanceWriter,
} from "./net.ts";
export { conformance } from "./suite.ts";
