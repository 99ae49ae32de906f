export { ChangeDesk } from "./change-desk.ts";
export { ClockWatch } from "./clock-watch.ts";
export { EpochEnd } from "./epoch-end.ts";
export {
  blockKeysIn,
  checkRoleKeys,
  hasEntered,
  hasMovedOn,
  keysNamedBy,
  lastMark,
  markEntered,
  type RoleKeys,
  writersMet,
} from "./epoch-keys.ts";
export { epochRoutes } from "./epoch-routes.ts";
export { SplitReachedError, storeHops } from "./hops.ts";
export { Joining } from "./joining.ts";
export { eraseUnneededKeys } from "./key-erasure.ts";
export { isKeyLost, keepsTooFewHolders } from "./lost-key.ts";
export { OncePerCommit } from "./once-per-commit.ts";
export { OrderClock } from "./order-clock.ts";
export { ProtocolAnnouncer, protocolStatus } from "./protocol-announcer.ts";
export { RefoundingDesk, whyContested } from "./refounding-desk.ts";
export { savedShares } from "./saved-shares.ts";
export { ShareDesk, shareRoutes } from "./share-desk.ts";
export { ShareKeeper } from "./share-keeper.ts";
export { SnapshotDesk } from "./snapshot-desk.ts";
export { restoreConsents } from "./split-consents.ts";
export { SplitDesk } from "./split-desk.ts";
export { SplitFollower } from "./split-follower.ts";
export { groupsAt } from "./split-groups.ts";
export { splitRoutes } from "./split-routes.ts";
export { TimeDesk, timeRoute } from "./time-desk.ts";
export { TimePort } from "./time-port.ts";
