import { assert, type Digest, defined, type Prng } from "../base/index.ts";
import {
  type DirectoryStore,
  type Entry,
  type Leaf,
  lookup,
  MirroredSet,
} from "../mirror/index.ts";

/** A file that an audit requests, and its location. */
export interface DrawnFile {
  readonly tree: string;
  readonly path: string;
  readonly file: Extract<Leaf, { kind: "file" }>;
}

/** Draws after which {@link drawFile} gives up finding a non-empty file. */
const triesMax = 16;

/** A path in the trees, and the entry there. */
interface TreeLocation {
  readonly names: readonly string[];
  readonly entry: Entry;
}

/**
 * Draws a random file among those that a mirror claims to hold. On the way down, every entry of a directory is equally
 * likely. Returns `undefined` if it finds none. Throws MissingNodeError.
 */
export function drawFile(
  directories: DirectoryStore,
  trees: Digest | undefined,
  { holding, random }: { readonly holding: MirroredSet; readonly random: Prng },
): DrawnFile | undefined {
  if (trees === undefined) return undefined;
  for (let tries = 0; tries < triesMax; tries++) {
    let location: TreeLocation | undefined = {
      names: [],
      entry: { kind: "directory", root: trees, count: 0 },
    };
    if (!holding.isAll)
      location = startLocation(directories, trees, {
        pattern: defined(holding.patterns[random.below(holding.patterns.length)], "a pattern"),
        random,
      });
    while (location?.entry.kind === "directory") {
      const { root } = location.entry;
      const drawn = directories.nth(root, random.below(directories.count(root)));
      location = drawn && { names: [...location.names, drawn.name], entry: drawn.entry };
    }
    // An empty file proves nothing: any host can produce it.
    if (location?.entry.kind !== "file" || location.entry.size === 0) continue;
    assert(location.names.length > 0, "a file has a name");
    const [tree = "", ...path] = location.names;
    return { tree, path: path.join("/"), file: location.entry };
  }
  return undefined;
}

/** The location that a pattern names: a tree, a path in one, or a random one of the trees whose names match. */
function startLocation(
  directories: DirectoryStore,
  trees: Digest,
  { pattern, random }: { readonly pattern: string; readonly random: Prng },
): TreeLocation | undefined {
  const [tree = "", ...path] = pattern.split("/");
  const matcher = new MirroredSet([pattern]);
  const names = tree.endsWith("*")
    ? directories
        .list(trees)
        .flatMap(({ name }) => (matcher.coverage(name, "") === "none" ? [] : [name]))
    : [tree];
  const chosen = names[random.below(names.length)];
  if (chosen === undefined) return undefined;
  const entry = lookup(directories, trees, [chosen, ...path]);
  return entry && { names: [chosen, ...path], entry };
}
