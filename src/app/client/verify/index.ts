/**
 * Reads trees from untrusted servers, and verifies every response against the genesis. Start with
 * `read/mirror-client.ts` (`MirrorClient`).
 *
 * - `read/`: fetches states, directories and content, and ranks servers by their behaviour (`ServerPool`).
 * - `static/`: reads from static mirrors.
 * - `trust/`: follows epochs (`EpochTrust`), detects rollbacks and stale states, and checks clocks, log witnesses and evidence.
 */

export { NoticeBoard, type TakedownLookup } from "./notice-board.ts";
export {
  agreedRefusal,
  findRefusal,
  requestAny,
  requestEach,
  requestQuorum,
  sortByResponsiveness,
} from "./read/any-server.ts";
export { locateContent, poolOf } from "./read/content-client.ts";
export { fetchBulk, mediumBytesMax } from "./read/fetch-bulk.ts";
export type { ChunkedFile } from "./read/fetch-chunks.ts";
export { fetchWhole } from "./read/fetch-whole.ts";
export { FetchedNodes } from "./read/fetched-nodes.ts";
export { isLocalIoError, withPath } from "./read/local-io.ts";
export { AbsentError, internalsOf, MirrorClient } from "./read/mirror-client.ts";
export { isNewNetwork, newestHeadIfAny } from "./read/new-network.ts";
export { PathOrder } from "./read/path-order.ts";
export { rememberSlow } from "./read/server-memory.ts";
export {
  invalidResponse,
  type Lie,
  NoHonestServerError,
  NotKeptError,
  quorumOf,
  ServerPool,
  smallHedgeMs,
} from "./read/server-pool.ts";
export { streamChunks } from "./read/stream-chunks.ts";
export {
  countLeaves,
  differencesIn,
  differs,
  fetchDescents,
  streamDifferences,
} from "./read/tree-queries.ts";
export {
  type DirectoryChange,
  type NodeClient,
  type WalkOptions,
  walkRemoteChanges,
} from "./read/walk-remote-changes.ts";
export { getMetadata } from "./static/plain-http.ts";
export {
  type ClockReading,
  type HostClock,
  readAgreedOffset,
  readClocks,
} from "./trust/clock-reading.ts";
export { isQuorumInEpoch, requireCurrentCommittee } from "./trust/current-committee.ts";
export { asEpochTrust, EpochTrust, HopFile, verifyAcrossEpochs } from "./trust/epoch-trust.ts";
export { fetchHops, type VerifiedHop } from "./trust/epochs.ts";
export { checkReceipt } from "./trust/evidence.ts";
export { checkAge, formatAge } from "./trust/head-age.ts";
export { proofOfHead, trustOfHead } from "./trust/head-proofs.ts";
export {
  ForkError,
  type HighWaterMark,
  isAbandoned,
  isNewer,
  MarkFile,
  type MarkStore,
  StaleError,
} from "./trust/high-water.ts";
export { fetchKeptWriters } from "./trust/kept-writers.ts";
export { LocalHostFiles } from "./trust/local-host.ts";
export { advanceByAll, fetchNewestBase, type ProvenBase, proveBase } from "./trust/newest-base.ts";
export { fetchSkips } from "./trust/skips.ts";
export { subtreeRoot, type Tile, tileWidth } from "./trust/tiles.ts";
export type { LogWitnessOptions } from "./trust/witnessed-heads.ts";
export { ClockFile, WritersClock } from "./trust/writers-clock.ts";
