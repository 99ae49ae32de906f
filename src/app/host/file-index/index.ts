/**
 * Finds published files by digest or by name, for example for the console's file check.
 *
 * `FileIndex` (read `file-index.ts` first) is local to a host, and is built on the first lookup. `fileLocationsRoute`
 * serves it at `/.smalti/v1/places`. Results are hints, which clients verify with proofs.
 */

export { FileIndex } from "./file-index.ts";
export { fileLocationsRoute } from "./file-locations-route.ts";
