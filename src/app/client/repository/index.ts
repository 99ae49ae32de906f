/**
 * Changes package repositories. `repository-edit.ts` turns additions and removals into the differences of an update; read
 * it first. Each of the other files supplies them for one command.
 */

export type { PackageOptions } from "./add-packages.ts";
export { compareAddition, readPackages } from "./add-packages.ts";
export { compareRemovalWithIndices, compareRollback } from "./edit-repositories.ts";
export { PackageFolder } from "./follow-folder.ts";
export type { FetchedPackages } from "./merge-import.ts";
export { compareImport } from "./merge-import.ts";
export { findVersions } from "./package-versions.ts";
export { refuseEarlierRelease } from "./release-dates.ts";
export { RepositoryFiles } from "./repository-files.ts";
