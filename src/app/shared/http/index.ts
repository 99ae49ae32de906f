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
