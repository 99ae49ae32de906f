/**
 * The HTTP client for untrusted servers. It bounds the size and the duration of responses.
 *
 * Read `request.ts` first: `sendRequest`, `getBytes`, `getJsonObject` and the bulk format. `exchange.ts` and
 * `agents.ts` are the transport below it. To call a route of a host, use `app/shared/api`.
 *
 * - `failOver` makes every request to one of several parties, by the rule in `hedging.ts`.
 * - `fanOut` sends a request to several hosts at once, until enough have responded.
 * - `PeerBackoff` applies exponential backoff to hosts that failed; `minimum-rate.ts` aborts slow transfers.
 * - `withBandwidth` limits the rate of all requests within it, by a `RateLimiter` for each direction.
 * - `ssrf-guard.ts` keeps URLs that others chose out of private networks (SSRF).
 */

export { AdaptiveDeadline } from "./adaptive-deadline.ts";
export {
  type Bandwidth,
  createBandwidth,
  currentBandwidth,
  isLimited,
  parseRate,
  setTransferTimeout,
  transferClock,
  withBandwidth,
} from "./bandwidth.ts";
export {
  type BlobItem,
  BlobStreamReader,
  frameOf,
  writeItemHeader,
} from "./blob-stream.ts";
export { borrowPieces, freeBuffer } from "./borrowed-buffers.ts";
export { authHeaderFor, extractCredentials } from "./credentials.ts";
export { discardBody, exchange, type HttpResponse } from "./exchange.ts";
export { type Attempt, type FailOverOptions, failOver, isBusy } from "./fail-over.ts";
export { fanOut, type HostSelector, OrderedSelector } from "./fan-out.ts";
export { TrialSchedule } from "./hedging.ts";
export {
  enforceMinimumRate,
  isTooSlow,
  longResponse,
  lowestRate,
  type MinimumRate,
  minBytesPerMs,
} from "./minimum-rate.ts";
export { PeerBackoff } from "./peer-backoff.ts";
export type { Progress } from "./progress.ts";
export type { RateLimiter } from "./rate-limiter.ts";
export {
  type BulkItem,
  type BulkOptions,
  bulkHeader,
  bulkHeaderBytes,
  defaultTimeoutMs,
  getBytes,
  getJsonObject,
  getPieces,
  hasLocalCode,
  isNatural,
  type JsonObject,
  linkedAbort,
  objectsIn,
  parseJsonObject,
  type RequestOptions,
  readAll,
  readBulk,
  readFrames,
  requestBulk,
  ServerError,
  type SsrfGuard,
  sendRequest,
  writeBulkHeader,
} from "./request.ts";
export { hostOf, isPrivateAddress, publicOnlyLookup } from "./ssrf-guard.ts";
