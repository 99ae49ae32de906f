import * as v from "valibot";
import { compareText } from "../../../core/base/index.ts";
import { foreignIndexError } from "../../shared/packages/index.ts";
import { markerDirectory } from "../../shared/repository-layout/index.ts";
import { ManagedPaths } from "./managed-paths.ts";
import type { RepositoryEdit } from "./repository-edit.ts";
import type { FileLeaf, RepositoryFiles } from "./repository-files.ts";

const sourcesPath = `${markerDirectory}/sources.json`;
const noSources = '{"packages":[],"files":[]}';
const sourcesSchema = v.pipe(
  v.string(),
  v.parseJson(),
  v.object({ packages: v.array(v.tuple([v.string(), v.string()])), files: v.array(v.string()) }),
);

/** What a folder has supplied. Only that is deleted when the folder lacks it. */
export interface FolderSources {
  /** The path of a package → that of its file in the folder. */
  readonly packages: ReadonlyMap<string, string>;
  readonly files: ReadonlySet<string>;
}

/** Throws FOREIGN_INDEX. */
export async function readSources(edit: RepositoryEdit): Promise<FolderSources> {
  const parsed = v.safeParse(
    sourcesSchema,
    (await edit.read(sourcesPath))?.toString() ?? noSources,
  );
  if (!parsed.success) throw foreignIndexError(sourcesPath);
  return { packages: new Map(parsed.output.packages), files: new Set(parsed.output.files) };
}

/** The reverse of {@link readSources}. */
export function writeSources(
  edit: RepositoryEdit,
  { packages, files }: FolderSources,
): Promise<void> {
  const text = JSON.stringify({
    packages: [...packages].sort(([a], [b]) => compareText(a, b)),
    files: [...files].sort(),
  });
  return edit.write(sourcesPath, text === noSources ? undefined : Buffer.from(text));
}

/** The indices that a folder writes. */
const folderIndex = /^dists\/stable\/.*\/Packages\.gz$|\/(repomd\.xml|index\.json)$/;

/** Finds the packages in those indices. It reads only the indices that have changed since the last time. */
export class ListedPackages {
  /** By the path and hash of an index. Bound: one state of the repository. */
  #known: ReadonlyMap<string, readonly string[]> = new Map();

  /** Throws FOREIGN_INDEX. */
  async read(files: RepositoryFiles): Promise<ReadonlyMap<string, FileLeaf>> {
    const leaves = await files.leaves("");
    const paths = new ManagedPaths(files);
    const known = new Map<string, readonly string[]>();
    for (const [index, leaf] of leaves) {
      if (leaf.kind !== "file" || !folderIndex.test(index)) continue;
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
