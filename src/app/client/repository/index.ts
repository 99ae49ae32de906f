/**
 * Changes package repositories. Read `repository-edit.ts` first: it turns additions (`admission.ts`) and removals
 * (`removals.ts`) into the differences of an update. Most other files supply those for one command. `check-plan.ts`
 * examines the updates that do not write indices.
 */

export { type Additions, compareAddition, type PackageOptions } from "./add-packages.ts";
export { readArchive } from "./adopted-archive.ts";
export { compareAdoption } from "./adoption.ts";
export { checkPlan } from "./check-plan.ts";
export { compareRemovalWithIndices, compareRollback } from "./compare-paths.ts";
export { PackageFolder } from "./follow-folder.ts";
export { findListedCopies } from "./listed-copies.ts";
export { aptPlace, type LocalPackage, readPackage, readPackages } from "./local-packages.ts";
export {
  comparePackageRemoval,
  comparePromotion,
  comparePruning,
  compareYank,
  type Promotion,
  type Yank,
} from "./maintenance.ts";
export type { FetchedPackages } from "./merge-import.ts";
export { compareImport } from "./merge-import.ts";
export { type ListedPackage, listRepository } from "./package-rows.ts";
export type { PackageSelection } from "./package-selection.ts";
export { findVersions } from "./package-versions.ts";
export { refuseEarlierRelease } from "./release-dates.ts";
export { RepositoryFiles } from "./repository-files.ts";
export { compareSettings, type SettingsChange } from "./set-settings.ts";
export { readSettings } from "./settings.ts";
