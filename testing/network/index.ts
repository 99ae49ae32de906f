/**
 * `smalti/testing`: whole networks in one process, for the tests of programs that use smalti. `startTestNetwork`
 * returns a `TestNetwork` of real hosts on loopback ports. Its hosts can be stopped, killed or made Byzantine
 * (`HostFault`), and the links between its writers delayed or cut (`WireFault`). Read `network.ts` first.
 *
 * @packageDocumentation
 */

export type { TestHost, TestNetwork } from "./network.ts";
export { type HostFault, startTestNetwork, type TestNetworkOptions } from "./network.ts";
export type { WireFault } from "./wires.ts";
