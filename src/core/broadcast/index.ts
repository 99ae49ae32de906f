/**
 * Dissemination: state machines that decide what to send to, or request from, which peer. They do no I/O.
 *
 * Among writers, for every consensus algorithm: `frame-relay.ts` (broadcast through relays), `block-synchroniser.ts`
 * (missing records) and `anti-entropy.ts`.
 * For readers: `plumtree-broadcast.ts` chooses the sources to follow, behind `contract.ts`, which is the file to read
 * first. `gossip.ts`, `peer-view.ts` and `mirror-record.ts` discover other hosts, and `follower-slots.ts` bounds the
 * followers. For content: `rarest-first.ts` and `super-seeder.ts`.
 */

export { AntiEntropy } from "./anti-entropy.ts";
export { BlockSynchroniser } from "./block-synchroniser.ts";
export type { Broadcast, BroadcastOptions, SourceRequest, SourceResult } from "./contract.ts";
export { FollowerSlots } from "./follower-slots.ts";
export {
  FrameRelay,
  type OutgoingFrame,
  type RelayMode,
  relayModes,
} from "./frame-relay.ts";
export { Gossip, type GossipHost, type GossipRequest } from "./gossip.ts";
export {
  isCurrent,
  type MirrorRecord,
  nextRecordTimeS,
  readRecord,
  type SignedRecord,
  signRecord,
} from "./mirror-record.ts";
export { networkLocation } from "./peer-view.ts";
export { PlumtreeBroadcast } from "./plumtree-broadcast.ts";
export { encodeProgress, isAhead, noProgress, type Progress, readProgress } from "./progress.ts";
export { type PieceSource, rarestFirst } from "./rarest-first.ts";
export {
  decodeRelayMessage,
  encodeRelayMessage,
  isRelayMessage,
  type RelayedFrame,
  type RelayMessage,
} from "./relay-messages.ts";
export { SuperSeeder } from "./super-seeder.ts";
