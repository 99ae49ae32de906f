/**
 * Downloads blobs from untrusted sources, for hosts and clients alike.
 *
 * Read `source-ranking.ts` first: it orders the sources, and decides how long to wait for each. Its thresholds are the
 * rows in `policies.ts`. `download.ts` makes the requests within those limits, and feeds each source's `Meter`, from
 * which the window of bytes in flight follows. The caller verifies the bytes.
 */

export { downloadMany, downloadRange } from "./download.ts";
export { clientPolicy, hostPolicy, swarmPolicy } from "./policies.ts";
export { outcomeOf, SourceRanking, type TransferLimits } from "./source-ranking.ts";
