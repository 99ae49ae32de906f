import { existsSync, realpathSync } from "node:fs";
import { basename, dirname, join, resolve } from "node:path";

/** Resolves the links in the part of a path that exists. */
export function realPath(path: string): string {
  // `resolve` would drop a link that `..` follows.
  if (existsSync(path) || dirname(path) === path) return realpathSync.native(path);
  return join(realPath(dirname(path)), basename(path));
}

/** Whether a path is a directory or is below it, as written or with its links resolved. */
export function isWithin(path: string, directory: string): boolean {
  return [resolve, realPath].some((spell) =>
    join(spell(path), "/").startsWith(join(spell(directory), "/")),
  );
}
