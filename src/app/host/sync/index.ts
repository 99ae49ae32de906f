/**
 * Keeps hosts up to date with the total order, and serves it to others.
 *
 * - `CatchUp` (read `catch-up.ts` first) performs the requests of the loop in `core/sync`. Each kind of item then passes
 *   one gate: `HopGate`, `CommitGate`, `snapshot-gate.ts` and `history-gate.ts`.
 * - `FollowService` and `serving.ts` respond to those requests.
 * - `Heads` tracks the newest certified checkpoint, and the newest one that can be served.
 * - `MessageFeed` streams the ordered messages to clients, and `Tickets` tells submitters their position.
 * - `AppendGate` keeps the chained records of a client in order.
 */

export { AppendGate } from "./append-gate.ts";
export { CatchUp } from "./catch-up.ts";
export { CommitGate } from "./commit-gate.ts";
export { followResponseShape } from "./follow-response.ts";
export { FollowService } from "./follow-service.ts";
export { Heads } from "./heads.ts";
export { HopGate } from "./hop-gate.ts";
export { MessageFeed } from "./message-feed.ts";
export { fetchOlderHead } from "./older-head.ts";
export { PeerRequestQueue } from "./peer-request-queue.ts";
export { readBack } from "./read-back.ts";
export { hopsResponse, snapshotOffer } from "./serving.ts";
export { SourceKeys } from "./source-keys.ts";
export { SourceOpinions } from "./source-opinions.ts";
export type { Contact, SourceSettings, SyncRole } from "./sync-epoch.ts";
export type { SyncPorts } from "./sync-ports.ts";
export { Tickets } from "./tickets.ts";
