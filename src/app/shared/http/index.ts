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

export { askMany, type Choice, InOrder } from "./ask-many.ts";
export { Avoided } from "./avoided.ts";
export { drop } from "./exchange.ts";
export { hostOf, isPrivateAddress, outsideOnly } from "./inside.ts";
export { free, lent } from "./lent.ts";
export { keepLoginOf, loginFor } from "./logins.ts";
export { isTooSlow, leastBytesPerMs, type Pace, slowLine, steadily } from "./steady.ts";
export {
  type Ask,
  ask,
  askBulk,
  askBytes,
  askFields,
  askJson,
  askPieces,
  type BulkItem,
  bulkHead,
  bulkHeadBytes,
  type Fields,
  groupsOf,
  isNatural,
  type Reach,
  readAll,
  readBulk,
  readFrames,
  rowsOf,
  ServerError,
  stallMs,
  stopWith,
  writeBulkHead,
} from "./transfer.ts";
