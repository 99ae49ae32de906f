/**
 * The operation behind `publish`, `add`, `import`, `serve`, `rm`, `cp` and `rollback`, and the library's `publishDirectory`.
 * Start with `update-tree.ts`.
 */

export { fetchEarlierReceipt } from "./earlier-receipt.ts";
export { copyUpdate, removalUpdate, rollbackUpdate } from "./edits.ts";
export { localUpdate } from "./local-update.ts";
export { additionUpdate, folderUpdate, mergeUpdate, repositoryUpdate } from "./package-updates.ts";
export {
  type PublishDirectoryOptions,
  type PublishDirectoryResult,
  publishDirectory,
} from "./publish-directory.ts";
export {
  type AddPackagesOptions,
  type AddUploadsOptions,
  addPackages,
  addUploads,
  adoptRepository,
  configureRepository,
  listPackages,
  openRepository,
  promotePackages,
  prunePackages,
  type RepositoryOptions,
  removePackages,
  repositorySettings,
  yankRelease,
} from "./repository-library.ts";
export {
  type TreeUpdate,
  type UpdateOptions,
  type UpdateResult,
  type UpdateSession,
  updateTree,
} from "./update-tree.ts";
