import { lstatSync, lutimesSync, mkdirSync, rmSync, type Stats } from "node:fs";
import { basename, join } from "node:path";
import type { Leaf } from "../../../core/mirror/index.ts";
import {
  type Abilities,
  ExportError,
  type LeftOut,
  LocalDirectory,
  Spellings,
} from "../directory/index.ts";

const pathBytesMax = process.platform === "linux" ? 4095 : 1023;

/** How the file system of a tree is treated. */
export interface TreeVolume {
  /** Called with the existing directory of the tree. */
  readonly abilitiesOf: (root: string) => Abilities;
  readonly leftOut: LeftOut;
  readonly beforeChange?: (() => void) | undefined;
}

/**
 * The directory of one tree in a web root. The tree replaces whatever is in its way. Where the file system ignores case,
 * another spelling of a name counts as absent, and as in the way.
 */
export class TreeDirectory extends LocalDirectory {
  readonly abilities: Abilities;
  readonly #leftOut: LeftOut;
  readonly #spellings = new Spellings();

  /** Creates the directory. The path of its parent must have no links. Throws UNSAFE_TARGET, NAMES_COLLIDE. */
  constructor(root: string, { abilitiesOf, leftOut, beforeChange }: TreeVolume) {
    super(root, { clears: "anything", beforeChange });
    if (lstatSync(root, { throwIfNoEntry: false }) === undefined) mkdirSync(root);
    if (!lstatSync(root).isDirectory())
      throw new ExportError(
        "UNSAFE_TARGET",
        `${root} is not a directory (links are not followed); move it away, or choose other trees with --tree`,
      );
    this.abilities = abilitiesOf(root);
    this.#leftOut = leftOut;
    if (this.#isAlias(root))
      throw new ExportError(
        "NAMES_COLLIDE",
        `this file system does not distinguish ${JSON.stringify(root)} from a directory with another spelling; move that away, or choose other trees with --tree`,
      );
  }

  /** Returns why a leaf cannot be written safely, or `undefined` if it can. */
  refusal(path: string, leaf: Leaf): string | undefined {
    if (Buffer.byteLength(this.pathOf(path)) > pathBytesMax)
      return "its path is too long for this system";
    if (leaf.kind === "file") return undefined;
    if (!this.abilities.has("links")) return "this file system has no symbolic links";
    if (Buffer.byteLength(leaf.target) > pathBytesMax)
      return "its target is too long for this system";
    return staysInside(path, leaf.target) ? undefined : "the link may lead out of the tree";
  }

  /** Sets the time of the file or link that is or becomes a path, POSIX seconds. */
  setTime(path: string, timeS: number, file: string = this.pathOf(path)): void {
    if (this.abilities.has("times")) lutimesSync(file, timeS, timeS);
    else this.#leftOut.add("times", join(basename(this.root), path));
  }

  /** Whether a file is executable, as far as the file system can tell. */
  isExecutable({ mode }: Stats, wanted: boolean): boolean {
    const isSet = (mode & 0o111) !== 0;
    return isSet === wanted || this.abilities.has("modes") ? isSet : wanted;
  }

  /** Notes that a file should be executable, if it is not. */
  expectExecutable(path: string, { mode }: Stats): void {
    if ((mode & 0o111) === 0) this.#leftOut.add("modes", join(basename(this.root), path));
  }

  protected override lstat(path: string): Stats | undefined {
    const stat = super.lstat(path);
    return stat && this.#isAlias(this.pathOf(path)) ? undefined : stat;
  }

  protected override beforeNaming(path: string): void {
    if (this.abilities.has("names")) return;
    const file = this.pathOf(path);
    if (super.lstat(path) && this.#isAlias(file)) rmSync(file, { recursive: true });
    this.#spellings.note(file);
  }

  /** Whether an existing file has another spelling. */
  #isAlias(file: string): boolean {
    return !this.abilities.has("names") && this.#spellings.isAlias(file);
  }
}

/** Whether a link stays in its tree, if all others do. `..` after a name could leave it, since that may be a link. */
function staysInside(path: string, target: string): boolean {
  if (target.startsWith("/")) return false;
  const names = target.split("/").filter((name) => name !== "" && name !== ".");
  const climb = names.slice(0, names.lastIndexOf("..") + 1);
  return climb.every((name) => name === "..") && climb.length < path.split("/").length;
}
