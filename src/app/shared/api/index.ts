/**
 * The HTTP API. Each route is declared once; servers register its `route`, and clients pass it to `call`.
 *
 * Read `endpoint.ts` first. The declarations are grouped by subject, as in `docs/reference/http.md`, each beside
 * the type of its reply: search for a path to find what it returns. `parse.ts` has the helpers that check replies.
 *
 * Clients that need different parts of one reply use variants of its endpoint, which differ only in `parse`.
 * Declarations are object literals, and schemas are built inside functions, so that bundles omit the unused ones.
 * The files are exported whole: a new endpoint needs no line here.
 */

// biome-ignore-all lint/performance/noReExportAll: bundlers drop the unused declarations

export * from "./accountability.ts";
export * from "./admin.ts";
export * from "./broadcast.ts";
export * from "./content.ts";
export {
  type Copy,
  copiesMax,
  copiesTextMax,
  cutListBytesMax,
  cutsEndpoint,
  decodeCopies,
  encodeCopies,
  rangesBetween,
  restRoute,
} from "./deltas.ts";
export {
  apiPrefix,
  type CallOptions,
  call,
  callStreaming,
  type Endpoint,
  isMalformed,
  type NoParams,
  probe,
  type Route,
  undefinedIfMalformed,
  urlAt,
} from "./endpoint.ts";
export * from "./epochs.ts";
export * from "./following.ts";
export * from "./health.ts";
export * from "./log-witnesses.ts";
export { type Pin, parsePin, snapshotsTree } from "./pin.ts";
export * from "./publishing.ts";
export * from "./retention.ts";
export * from "./secrets.ts";
export * from "./splits.ts";
export * from "./state.ts";
export * from "./takedowns.ts";
export { parseTime } from "./time-text.ts";
export * from "./trees.ts";
export * from "./uploads.ts";
