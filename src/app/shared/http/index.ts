/**
 * The HTTP client for untrusted servers. It bounds the size and the duration of responses.
 *
 * Read `request.ts` first: `sendRequest`, `getBytes`, `getJsonObject` and the bulk format. `exchange.ts` and
 * `one-buffer-agent.ts` are the transport below it.
 *
 * - `fanOut` sends a request to several hosts, with hedging.
 * - `PeerBackoff` applies exponential backoff to hosts that failed; `minimum-rate.ts` aborts slow transfers.
 * - `ssrf-guard.ts` keeps URLs that others chose out of private networks (SSRF).
 */

export { fanOut, type HostSelector, OrderedSelector } from "./ask-many.ts";
export { PeerBackoff } from "./avoided.ts";
export { discardBody } from "./exchange.ts";
export { hostOf, isPrivateAddress, publicOnlyLookup } from "./inside.ts";
export { borrowPieces, freeBuffer } from "./lent.ts";
export { authHeaderFor, extractCredentials } from "./logins.ts";
export {
  enforceMinimumRate,
  isTooSlow,
  type MinimumRate,
  minBytesPerMs,
  slowLink,
} from "./steady.ts";
export {
  askJson,
  type BulkItem,
  bulkHeader,
  bulkHeaderBytes,
  defaultTimeoutMs,
  getBulk,
  getBytes,
  getJsonObject,
  getPieces,
  groupsOf,
  isNatural,
  type JsonObject,
  linkedAbort,
  objectsIn,
  type RequestOptions,
  readAll,
  readBulk,
  readFrames,
  ServerError,
  type SsrfGuard,
  sendRequest,
  writeBulkHeader,
} from "./transfer.ts";
