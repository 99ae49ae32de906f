/**
 * What a committee does besides ordering. Start with `epoch-end.ts`, a writer's tasks around an epoch change.
 *
 * `MembershipService` submits the administrators' changes, and `Joining` reports that a new writer is ready.
 * `SnapshotService` creates the snapshot of each epoch, and `Backfill` completes a host that has started from one.
 * `RefoundingService` replaces a lost committee. `epoch-keys.ts`,
 * `saved-shares.ts` and `key-erasure.ts` manage the key files of each epoch. `MessageRelay` gets the messages of
 * shareholders ordered, for embargoes and threshold keys.
 *
 * `split/` lets a part of the committee continue as its own group. `time/` has Roughtime and the estimate of order time.
 */

export { Backfill } from "./backfill.ts";
export { EpochEnd } from "./epoch-end.ts";
export {
  checkRoleKeys,
  findBlockKey,
  hasEntered,
  hasEnteredLaterEpoch,
  hasEnteredRival,
  lastEpochMarker,
  lastKnownWriters,
  loadBlockKeys,
  loadRoleKeys,
  markEntered,
  type RoleKeys,
} from "./epoch-keys.ts";
export { epochRoutes } from "./epoch-routes.ts";
export { hopPusher } from "./hop-pusher.ts";
export { Joining } from "./joining.ts";
export {
  areSharingsCertified,
  eraseUnneededKeys,
  hasCertified,
  hasErasureFailed,
} from "./key-erasure.ts";

export { MembershipService } from "./membership-service.ts";
export { MessageRelay, type RelayChannel } from "./message-relay.ts";
export { ProtocolAnnouncer, protocolStatus } from "./protocol-announcer.ts";
export { contestMessage, RefoundingService } from "./refounding-service.ts";
export { loadSavedShares } from "./saved-shares.ts";
export { SnapshotService } from "./snapshot-service.ts";
export { restoreConsents } from "./split/split-consents.ts";
export { SplitFollower } from "./split/split-follower.ts";
export { SplitReachedError } from "./split/split-reached-error.ts";
export { splitRoutes } from "./split/split-routes.ts";
export { SplitService } from "./split/split-service.ts";
export { ClockWatch } from "./time/clock-watch.ts";
export { OrderClock } from "./time/order-clock.ts";
export { RoughtimeService, timeRoute } from "./time/roughtime-service.ts";
export { RoughtimeUdpServer } from "./time/roughtime-udp-server.ts";
export { SteadyClock } from "./time/steady-clock.ts";
