/**
 * Finds published files by digest or by name, for example for the console's file check.
 *
 * `FileIndex` (read `file-index.ts` first) is local to a host, and is built on the first lookup. The gateway serves it
 * as `fileLocationsEndpoint`. Results are hints, which clients verify with proofs.
 */

export { FileIndex, resultsMax as locationsMax } from "./file-index.ts";
