import { assert, fail, isLongerThan, limits, ok, type Result } from "../../base/index.ts";

assert(limits.treeNameBytesMax <= limits.nameBytesMax, "a tree is an entry of a directory");
assert(2 * limits.pathDepthMax <= limits.pathBytesMax, "the deepest path is not too long");

const treeName = /^[A-Za-z0-9][A-Za-z0-9._+-]*(~[0-9a-fs][0-9a-f]{7})?$/;

/**
 * Whether a tree may have this name: at most 64 letters, digits, `.`, `_`, `+` and `-`, a letter or digit first. The name of
 * a sealed tree ends in `~` and eight digits, and that of a staging tree in `~s` and seven.
 */
export function isTreeName(name: string): boolean {
  return name.length <= limits.treeNameBytesMax && treeName.test(name);
}

/** Whether a name is valid for a tree that is neither sealed nor staging. */
export function isPlainTreeName(name: string): boolean {
  return isTreeName(name) && !name.includes("~");
}

/** The name of the sealed tree that holds embargoed content for `tree`. `random` is four bytes in hexadecimal. */
export function sealedTreeName(tree: string, random: string): string {
  return `${tree}~${random}`;
}

/** The name of a staging tree for a large update of `tree`. `random` is seven hexadecimal digits. */
export function stagingTreeName(tree: string, random: string): string {
  return `${tree}~s${random}`;
}

/** Whether a valid name is that of a staging tree. */
export function isStagingTreeName(name: string): boolean {
  return name.includes("~s");
}

/** Whether a valid name is that of a sealed tree. */
export function isSealedTreeName(name: string): boolean {
  return name.includes("~") && !isStagingTreeName(name);
}

/** The name of the tree that a sealed or staging tree targets. Any other name is returned unchanged. */
export function releasedTreeName(tree: string): string {
  const end = tree.indexOf("~");
  return end < 0 ? tree : tree.slice(0, end);
}

/** C0 and C1 control characters and DEL. They can forge terminal output and log lines. */
// biome-ignore lint/suspicious/noControlCharactersInRegex: refusing control characters is what this is for
const control = /[\u0000-\u001f\u007f-\u009f]/;
const loneSurrogate = /[\uD800-\uDBFF](?![\uDC00-\uDFFF])|(?<![\uD800-\uDBFF])[\uDC00-\uDFFF]/;

/** Why a component of a path is refused, or `undefined` if it is valid. */
export function nameFault(name: string): string | undefined {
  if (name === "") return "an empty name (a leading, trailing or double slash)";
  if (name === "." || name === "..") return `the name "${name}"`;
  if (name.includes("/")) return "a slash inside a name";
  if (control.test(name)) return "a control character";
  if (loneSurrogate.test(name)) return "text that is not Unicode";
  if (isLongerThan(name, limits.nameBytesMax)) return `a name over ${limits.nameBytesMax} bytes`;
  return undefined;
}

/** Splits a path inside a tree into its components. Error code: BAD_PATH, with the reason. */
export function parsePath(path: string): Result<readonly string[]> {
  const names = path.split("/");
  if (names.length > limits.pathDepthMax)
    return fail("BAD_PATH", `more than ${limits.pathDepthMax} directories deep`);
  if (isLongerThan(path, limits.pathBytesMax)) {
    return fail("BAD_PATH", `a path over ${limits.pathBytesMax} bytes`);
  }
  for (const name of names) {
    const fault = nameFault(name);
    if (fault !== undefined) return fail("BAD_PATH", `${JSON.stringify(path)} has ${fault}`);
  }
  return ok(names);
}

/** Like {@link parsePath}, for a path that begins with the name of its tree. That name does not count for the limits. */
export function parseTreePath(path: string): Result<readonly string[]> {
  const end = path.indexOf("/");
  const tree = path.slice(0, end);
  if (end < 0 || !isTreeName(tree)) return parsePath(path);
  const names = parsePath(path.slice(end + 1));
  return names.ok ? ok([tree, ...names.value]) : names;
}

/** Folds case, normalises Unicode and drops invisible characters, as file systems do when they compare names. */
export function foldName(path: string): string {
  const visible = path.normalize("NFKD").replace(/\p{Default_Ignorable_Code_Point}/gu, "");
  return visible.toUpperCase().toLowerCase().toUpperCase().normalize("NFKD");
}

/**
 * Groups of paths that would overwrite one another on a file system that folds case or normalises Unicode. Each group
 * holds two or more paths, or parent directories of paths, that differ only in that respect.
 */
export function exportCollisions(paths: Iterable<string>): readonly (readonly string[])[] {
  const groups = new Map<string, Set<string>>();
  for (const path of paths) {
    for (let end = path.length; end > 0; end = path.lastIndexOf("/", end - 1)) {
      const prefix = path.slice(0, end);
      const folded = foldName(prefix);
      const group = groups.get(folded);
      if (group === undefined) groups.set(folded, new Set([prefix]));
      else if (group.has(prefix)) break;
      else group.add(prefix);
    }
  }
  return [...groups.values()].filter((group) => group.size > 1).map((group) => [...group]);
}
