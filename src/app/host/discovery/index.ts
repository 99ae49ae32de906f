/**
 * Peer discovery: hosts gossip their progress and the mirrors that they know.
 *
 * `Neighbours` (read `neighbours.ts` first) runs the gossip of `core/broadcast` over HTTP, signs this host's mirror
 * record, and provides the SSRF guard for the addresses that it learns. The gateway's `neighbourRoutes` serve gossip.
 */

export { Neighbours } from "./neighbours.ts";
