/**
 * Wiring and life cycle of a host. Start with `host.ts`: it moves from epoch to epoch while its servers stay open.
 *
 * `epoch.ts` assembles one epoch from `HostContext` (what outlives the epoch), `EpochStorage` (what is stored, fetched and
 * served in it) and a role (`roles/`: writer or reader). `features.ts` lists all other services with their
 * routes; add a new one there. `http.ts` opens the public port, whose routes see a `GatewayContext`, and `admin.ts` the
 * operator's port. `HostPorts` has the connections to other hosts and opens the state store, so tests can replace both.
 */

export { checkRoleKeys, SplitReachedError } from "../committee/index.ts";
export { blobStoreOptions } from "./bucket.ts";
export type { Feature } from "./feature.ts";
export { accountabilityFeature } from "./features.ts";
export { hasTooFewPeers } from "./few-peers.ts";
export { type RunningNode, startNode, startNodeWithPorts } from "./host.ts";
export { defaultPorts, type HostPorts } from "./host-ports.ts";
export type { GatewayContext } from "./http.ts";
export { checkFirstRole, isFounding } from "./roles/role-check.ts";
