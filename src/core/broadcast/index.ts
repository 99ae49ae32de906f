/**
 * Dissemination: state machines that decide what to send to, or request from, which peer. They do no I/O.
 *
 * Among writers, for every consensus algorithm: `frame-relay.ts` (broadcast through relays), `block-synchroniser.ts`
 * (missing records), `state-transfer.ts` (catch-up of a lagging writer) and `anti-entropy.ts`.
 * For readers: `plumtree-broadcast.ts` chooses the sources to follow, behind `contract.ts`, which is the file to read
 * first. `gossip.ts`, `peer-view.ts` and `mirror-record.ts` discover other hosts, and `follower-slots.ts` bounds the
 * followers. For content: `rarest-first.ts` and `super-seeder.ts`.
 */

export { AntiEntropy } from "./anti-entropy.ts";
export type { Ask, Broadcast, BroadcastOptions, Told } from "./contract.ts";
export { Following } from "./following.ts";
export { type Encounter, Gossip, type GossipHost } from "./gossip.ts";
export {
  isCurrent,
  type MirrorRecord,
  nextMadeS,
  readRecord,
  type SignedRecord,
  signRecord,
} from "./mirror-record.ts";
export { MissingRecords } from "./missing-records.ts";
export { placeOf } from "./peer-view.ts";
export { Places } from "./places.ts";
export { encodeProgress, isAhead, noProgress, type Progress, readProgress } from "./progress.ts";
export { type Holder, rarestFirst } from "./rarest-first.ts";
export { Ration } from "./ration.ts";
export {
  decodeRelayMessage,
  encodeRelayMessage,
  isRelayMessage,
  type RelayedFrame,
  type RelayMessage,
} from "./relay-messages.ts";
export {
  type Sending,
  Spreading,
  type SpreadingWay,
  spreadingWays,
} from "./spreading.ts";
export { StateTransfer } from "./state-transfer.ts";
