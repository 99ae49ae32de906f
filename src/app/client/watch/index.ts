/**
 * Publishes a directory whenever it changes. Start with `watch-loop.ts`.
 */

export { DirectoryWatcher } from "./directory-watcher.ts";
export type { Publication } from "./guarded-publisher.ts";
export { publishFinished } from "./guarded-publisher.ts";
export { TreeGuard } from "./tree-guard.ts";
export { UnfinishedFiles } from "./unfinished-files.ts";
export { busyDeadlineMs, publishOnChange, untilQuiet } from "./watch-loop.ts";
