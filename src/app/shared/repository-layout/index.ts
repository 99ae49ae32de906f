/**
 * What marks a directory as a package repository, and what its users run. Hosts and commands need this without the code of
 * the formats, which is in `app/shared/packages`. Start with `layout.ts`.
 */

export type { FormatName, RepositorySettings } from "./layout.ts";
export {
  formatNames,
  gpgKeyPath,
  guardPath,
  isBookkeeping,
  isManagedPath,
  keyFileName,
  markerDirectory,
  mayBeManaged,
  possibleRepositories,
  releaseDateS,
  removalRecord,
  removedDirectory,
  removedPath,
  settingsPath,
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
export {
  compareDebianVersions,
  compareRpmVersions,
  compareSemanticVersions,
  debianSortKey,
} from "./version-order.ts";
