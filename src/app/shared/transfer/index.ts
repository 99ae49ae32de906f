/**
 * Downloads blobs from untrusted sources, for hosts and clients alike.
 *
 * Read `source-ranking.ts` first: it orders the sources, by the penalties in `policies.ts`. `failOver` in
 * `app/shared/http` decides when to try the next one. `download.ts` makes the requests, and feeds each source's
 * `Meter`, from which the window of bytes in flight follows. The caller verifies the bytes.
 */

export { discardSample, downloadMany, downloadRange, type TransferLimits } from "./download.ts";
export { clientPolicy, hostPolicy, swarmPolicy } from "./policies.ts";
export { outcomeOf, SourceRanking } from "./source-ranking.ts";
