/**
 * Peer discovery: hosts gossip their progress and the mirrors that they know.
 *
 * `Neighbours` (read `neighbours.ts` first) runs the gossip of `core/broadcast` over HTTP, signs this host's mirror
 * record, and provides the SSRF guard for the addresses that it learns. `neighbourRoutes` serves gossip, and the offers
 * and parts of content for the swarm.
 */

export type { NeighbourHost } from "./neighbour-routes.ts";
export { neighbourRoutes } from "./neighbour-routes.ts";
export { Neighbours } from "./neighbours.ts";
