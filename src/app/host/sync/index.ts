/**
 * Keeps hosts up to date with the total order: following, catch-up and state transfer.
 *
 * - A reader long-polls its sources with `CommitPoller` (read `commit-poller.ts` first), and `FollowService` responds.
 * - A new host loads a state snapshot with `SnapshotFetcher`, and backfills older batches with `HistoryFetcher`.
 * - `Heads` tracks the newest certified checkpoint, and the newest one that can be served.
 * - `MessageFeed` streams the ordered messages to clients, and `Tickets` tells submitters their position.
 * - `AppendGate` keeps the chained records of a client in order.
 */

export { AppendGate } from "./append-gate.ts";
export type { CommitConsumer } from "./commit-poller.ts";
export { CommitPoller } from "./commit-poller.ts";
export type { FollowResponse } from "./follow-response.ts";
export { FollowService } from "./follow-service.ts";
export { Heads } from "./heads.ts";
export { HistoryFetcher } from "./history-fetcher.ts";
export { MessageFeed } from "./message-feed.ts";
export { fetchOlderHead } from "./older-head.ts";
export { PeerRequestQueue } from "./peer-request-queue.ts";
export { readBack } from "./read-back.ts";
export type { TransferProgress } from "./snapshot-fetcher.ts";
export { newestOffer, SnapshotFetcher } from "./snapshot-fetcher.ts";
export { SourceKeys } from "./source-keys.ts";
export { SourceOpinions } from "./source-opinions.ts";
export { Tickets } from "./tickets.ts";
