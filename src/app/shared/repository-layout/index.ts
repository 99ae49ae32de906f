/**
 * What marks a directory as a package repository, and what its users run. Hosts and commands need this without the code of
 * the formats, which is in `app/shared/packages`. Start with `layout.ts`.
 */

export type { FormatName } from "./layout.ts";
export {
  isBookkeeping,
  keyFileName,
  markerDirectory,
  releaseDateS,
  removalRecord,
  removedDirectory,
  signedPatterns,
} from "./layout.ts";
export {
  listedFiles,
  newestOf,
  parseLeniently,
  pointTarballs,
  tarballName,
  tarballsIn,
  withoutFiles,
} from "./served-indices.ts";
export type { ClientUsage } from "./usage.ts";
export { describeUsage, isAptName } from "./usage.ts";
