/**
 * Changes a user's directory, for `get`, `export` and the library. Start with `local-directory.ts`.
 *
 * - Only the path of the directory itself is trusted. Nothing below it is followed through a link.
 * - A file is replaced only by a rename, so an error leaves the old one.
 * - One run owns a destination (`destination.ts`), and keeps its unfinished files under a name that no tree can have.
 * - What a file system cannot store is left out and reported, except that colliding names are refused (`abilities.ts`).
 */

export { Abilities, isUnsupported, LeftOut } from "./abilities.ts";
export {
  type DestinationOptions,
  isAnyInUse,
  OwnedDestination,
  withDestination,
} from "./destination.ts";
export { ExportError } from "./export-error.ts";
export {
  copyDurably,
  LocalDirectory,
  lstatIfPresent,
  removeFile,
  removeIfEmpty,
  syncPath,
} from "./local-directory.ts";
export { type FileLock, tryLockFile } from "./lock-file.ts";
export { Spellings } from "./spellings.ts";
