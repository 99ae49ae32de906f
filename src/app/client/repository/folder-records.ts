import * as v from "valibot";
import { compareText } from "../../../core/base/index.ts";
import { foreignIndexError } from "../../shared/packages/index.ts";
import { markerDirectory } from "../../shared/repository-layout/index.ts";
import { ManagedPaths } from "./managed-paths.ts";
import type { RepositoryEdit } from "./repository-edit.ts";
import type { FileLeaf, RepositoryFiles } from "./repository-files.ts";

const sourcesPath = `${markerDirectory}/sources.json`;
const sourcesSchema = v.pipe(v.string(), v.parseJson(), v.array(v.tuple([v.string(), v.string()])));

/** Returns, for each package that came from a folder, its path there. */
export async function readSources(edit: RepositoryEdit): Promise<Map<string, string>> {
  const parsed = v.safeParse(sourcesSchema, (await edit.read(sourcesPath))?.toString() ?? "[]");
  if (!parsed.success) throw foreignIndexError(sourcesPath);
  return new Map(parsed.output);
}

/** The reverse of {@link readSources}. */
export function writeSources(
  edit: RepositoryEdit,
  sources: ReadonlyMap<string, string>,
): Promise<void> {
  const sorted = [...sources].sort(([a], [b]) => compareText(a, b));
  return edit.write(
    sourcesPath,
    sources.size === 0 ? undefined : Buffer.from(JSON.stringify(sorted)),
  );
}

/** Finds all packages of a repository. It reads only the indices that have changed since the last time. */
export class ListedPackages {
  /** By the path and hash of an index. Bound: one state of the repository. */
  #known: ReadonlyMap<string, readonly string[]> = new Map();

  /** Throws FOREIGN_INDEX. */
  async read(files: RepositoryFiles): Promise<ReadonlyMap<string, FileLeaf>> {
    const leaves = await files.leaves("");
    const paths = new ManagedPaths(files);
    const known = new Map<string, readonly string[]>();
    for (const [index, leaf] of leaves) {
      if (leaf.kind !== "file" || !/\/(Packages\.gz|repomd\.xml|index\.json)$/.test(index))
        continue;
      const key = `${leaf.digest} ${index}`;
      known.set(key, this.#known.get(key) ?? (await listedIn(index, files, paths)));
    }
    this.#known = known;
    return new Map(
      [...known.values()].flat().flatMap((path) => {
        const leaf = leaves.get(path);
        return leaf?.kind === "file" ? [[path, leaf] as const] : [];
      }),
    );
  }
}

async function listedIn(
  index: string,
  files: RepositoryFiles,
  paths: ManagedPaths,
): Promise<readonly string[]> {
  const entries = await (await paths.generatorOf(index))?.read(index, files);
  // A slice would keep the text of the index in memory.
  return Array.from(entries ?? [], ([path]) => Buffer.from(path).toString());
}
