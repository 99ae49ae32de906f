/**
 * Primitives that every module may use: assertions, branded types (`Digest`, `Round`, `Author`), `Result`, byte
 * helpers, seeded random numbers, bounded collections, backoff and rate limits. Nothing here does I/O or reads a clock.
 *
 * Read `limits.ts` first: it holds every shared bound. `step.ts` is what a state machine returns for one input,
 * `steps.ts` is long work in time slices, and `protocol-version.ts` selects the rules of execution.
 */

export { assert, defined, InvariantError, unreachable } from "./assert.ts";
export { Backoff } from "./backoff.ts";
export { batchesByWeight } from "./batches.ts";
export { BoundedMap, BoundedSet } from "./bounded-map.ts";
export {
  Author,
  type Brand,
  Digest,
  Height,
  isDigest,
  isPublicKey,
  PublicKey,
  Round,
} from "./brand.ts";
export {
  bigEndian,
  compareText,
  concatBytes,
  detachView,
  equalBytes,
  fromBase64,
  fromHex,
  fromUtf8,
  isLongerThan,
  readBigEndian,
  toBase64,
  toHex,
  trimEndChars,
  utf8,
} from "./bytes.ts";
export { bytesText } from "./bytes-text.ts";
export { CodedError, codeOf, hasCode, messageOf } from "./coded-error.ts";
export { encodePath } from "./encode-path.ts";
export { flagDays } from "./flag-days.ts";
export { invisibleCharacter } from "./invisible-character.ts";
export { KeyedRateLimiter } from "./keyed-rate-limiter.ts";
export { limits } from "./limits.ts";
export type { LinkId } from "./link-id.ts";
export { MonotonicClock } from "./monotonic-clock.ts";
export { KeySpaceMap, Overlay } from "./overlay.ts";
export { PieceList } from "./piece-list.ts";
export { Prng } from "./prng.ts";
export {
  hasDatedRule,
  hasRule,
  newestRulesAt,
  protocolVersions,
  type RuleContext,
  unsupportedProtocol,
} from "./protocol-version.ts";
export { redactLogins } from "./redact-logins.ts";
export { isRegisterName, isRegisterPrefix } from "./register-name.ts";
export { type Fault, fail, ok, type Result } from "./result.ts";
export { shellQuote } from "./shell-quote.ts";
export { type Step, StepBuilder } from "./step.ts";
export { runToEnd, type Steps } from "./steps.ts";
export { decodeTextFile, extractJsonObject } from "./text-file.ts";
