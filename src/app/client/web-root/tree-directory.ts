import { lstatSync, mkdirSync, realpathSync, type Stats } from "node:fs";
import type { Leaf } from "../../../core/mirror/index.ts";
import { ExportError, LocalDirectory } from "../directory/index.ts";

const pathBytesMax = process.platform === "linux" ? 4095 : 1023;

/** The directory of one tree in a web root. The tree replaces whatever is in its way. */
export class TreeDirectory extends LocalDirectory {
  /** Creates the directory. The path of its parent must have no links. Throws UNSAFE_TARGET. */
  constructor(root: string, beforeChange?: () => void) {
    super(root, { clears: "anything", beforeChange });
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
    if (Buffer.byteLength(this.pathOf(path)) > pathBytesMax)
      return "its path is too long for this system";
    if (leaf.kind === "file") return undefined;
    if (Buffer.byteLength(leaf.target) > pathBytesMax)
      return "its target is too long for this system";
    return staysInside(path, leaf.target) ? undefined : "the link may lead out of the tree";
  }

  protected override lstat(path: string): Stats | undefined {
    const stat = super.lstat(path);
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
