import {
  lstatSync,
  mkdirSync,
  realpathSync,
  renameSync,
  rmdirSync,
  rmSync,
  type Stats,
  unlinkSync,
} from "node:fs";
import { join } from "node:path";
import type { Leaf } from "../../../core/mirror/index.ts";
import { ExportError } from "../copy/index.ts";
import { directoriesAbove } from "../local/index.ts";

/** The directory for unfinished files at the top of a tree, if the state directory is on another file system. */
export const stagingName = ".smalti-export";
const pathBytesMax = process.platform === "linux" ? 4095 : 1023;

/** The directory of one tree in a web root. No method follows a symbolic link, or changes anything outside it. */
export class TreeDirectory {
  readonly root: string;

  /** Creates the directory. The path of its parent must have no links. Throws UNSAFE_TARGET. */
  constructor(root: string) {
    this.root = root;
    if (lstatSync(root, { throwIfNoEntry: false }) === undefined) mkdirSync(root);
    const stat = lstatSync(root);
    if (!stat.isDirectory())
      throw new ExportError(
        "UNSAFE_TARGET",
        `${root} is not a directory (links are not followed); move it away, or choose other trees with --tree`,
      );
    this.#refuseAlias(root, stat);
  }

  /** Returns why a leaf cannot be written safely, or `undefined` if it can. */
  refusal(path: string, leaf: Leaf): string | undefined {
    if (path.split("/")[0] === stagingName) return "its name is reserved for unfinished files";
    if (Buffer.byteLength(this.pathOf(path)) > pathBytesMax)
      return "its path is too long for this system";
    if (leaf.kind === "file") return undefined;
    if (Buffer.byteLength(leaf.target) > pathBytesMax)
      return "its target is too long for this system";
    return staysInside(path, leaf.target) ? undefined : "the link may lead out of the tree";
  }

  pathOf(path: string): string {
    return join(this.root, path);
  }

  /** Returns `undefined` if the path does not exist, or only through a link. */
  stat(path: string): Stats | undefined {
    const isReachable = directoriesAbove(path).every((parent) =>
      this.#lstat(parent)?.isDirectory(),
    );
    return isReachable ? this.#lstat(path) : undefined;
  }

  /** Renames a file or link to a path, in place of whatever is in its way. */
  moveIn(source: string, path: string): void {
    for (const parent of directoriesAbove(path)) {
      const stat = this.#lstat(parent);
      if (stat?.isDirectory()) continue;
      if (stat !== undefined) unlinkSync(this.pathOf(parent));
      mkdirSync(this.pathOf(parent));
    }
    if (this.#lstat(path)?.isDirectory()) rmSync(this.pathOf(path), { recursive: true });
    renameSync(source, this.pathOf(path));
  }

  /** Removes a file or link, and the directories that are then empty. Returns whether there was one. */
  remove(path: string): boolean {
    if (this.stat(path)?.isDirectory() !== false) return false;
    unlinkSync(this.pathOf(path));
    for (const parent of [...directoriesAbove(path)].reverse())
      if (!this.removeIfEmpty(parent)) break;
    return true;
  }

  /** Removes a directory. Returns false if it has entries, or is a mount point. */
  removeIfEmpty(path: string): boolean {
    try {
      rmdirSync(this.pathOf(path));
      return true;
    } catch {
      return false;
    }
  }

  #lstat(path: string): Stats | undefined {
    const stat = lstatSync(this.pathOf(path), { throwIfNoEntry: false });
    if (stat !== undefined) this.#refuseAlias(this.pathOf(path), stat);
    return stat;
  }

  #refuseAlias(file: string, stat: Stats): void {
    if (process.platform === "linux" || stat.isSymbolicLink()) return;
    const actual = realpathSync.native(file);
    if (actual !== file)
      throw new ExportError(
        "NAMES_COLLIDE",
        `this file system does not distinguish ${JSON.stringify(file)} from ${JSON.stringify(actual)}; export to one that does`,
      );
  }
}

/** Whether a link stays in its tree, if all others do. `..` after a name could leave it, since that may be a link. */
function staysInside(path: string, target: string): boolean {
  if (target.startsWith("/")) return false;
  const names = target.split("/").filter((name) => name !== "" && name !== ".");
  const climb = names.slice(0, names.lastIndexOf("..") + 1);
  return climb.every((name) => name === "..") && climb.length < path.split("/").length;
}
