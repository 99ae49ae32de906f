/**
 * Publishes a directory whenever it changes. Start with `watch-loop.ts`.
 */

export { DirectoryWatcher } from "./directory-watcher.ts";
export { publishOnChange } from "./watch-loop.ts";
