/**
 * The operation behind `publish`, `import`, `serve`, `rm`, `cp` and `rollback`, and the library's `publishDirectory`.
 * Start with `update-tree.ts`.
 */

export { fetchEarlierReceipt } from "./earlier-receipt.ts";
export { copyUpdate, removalUpdate, rollbackUpdate } from "./edits.ts";
export { localUpdate } from "./local-update.ts";
export {
  type PublishDirectoryOptions,
  type PublishDirectoryResult,
  publishDirectory,
} from "./publish-directory.ts";
export {
  type TreeUpdate,
  type UpdateOptions,
  type UpdateResult,
  type UpdateSession,
  updateTree,
} from "./update-tree.ts";
