import * as v from "valibot";
import { compareText } from "../../../core/base/index.ts";
import { yieldIfDue } from "../../shared/async/index.ts";
import { aptPlaceOf, foreignIndexError } from "../../shared/packages/index.ts";
import { markerDirectory } from "../../shared/repository-layout/index.ts";
import { detached } from "./listings.ts";
import { ManagedPaths } from "./managed-paths.ts";
import type { RepositoryEdit } from "./repository-edit.ts";
import type { FileLeaf, RepositoryFiles } from "./repository-files.ts";

const sourcesPath = `${markerDirectory}/sources.json`;
const noSources = '{"packages":[],"files":[]}';
const sourcesSchema = v.pipe(
  v.string(),
  v.parseJson(),
  v.object({
    packages: v.array(v.tuple([v.string(), v.string(), v.optional(v.string(), "stable")])),
    files: v.array(v.string()),
  }),
);

/** A package that a folder has supplied. */
export interface Supplied {
  readonly path: string;
  /** The path of its file in the folder. */
  readonly source: string;
  /** `stable` for all but Debian packages. */
  readonly suite: string;
}

/** Identifies a supplied package. */
export const suppliedKey = ({ suite, path }: Omit<Supplied, "source">): string =>
  `${path} ${suite}`;

/** What a folder has supplied. Only that is deleted when the folder lacks it. */
export interface FolderSources {
  /** By {@link suppliedKey}. */
  readonly packages: ReadonlyMap<string, Supplied>;
  readonly files: ReadonlySet<string>;
}

/** Throws FOREIGN_INDEX. */
export async function readSources(edit: RepositoryEdit): Promise<FolderSources> {
  const parsed = v.safeParse(
    sourcesSchema,
    (await edit.read(sourcesPath))?.toString() ?? noSources,
  );
  if (!parsed.success) throw foreignIndexError(sourcesPath);
  const all = parsed.output.packages.map(([path, source, suite]) => ({ path, source, suite }));
  return {
    packages: new Map(all.map((one) => [suppliedKey(one), one])),
    files: new Set(parsed.output.files),
  };
}

/** The reverse of {@link readSources}. */
export function writeSources(
  edit: RepositoryEdit,
  { packages, files }: FolderSources,
): Promise<void> {
  const text = JSON.stringify({
    packages: [...packages]
      .sort(([a], [b]) => compareText(a, b))
      .map(([, { path, source, suite }]) => [path, source, ...(suite === "stable" ? [] : [suite])]),
    files: [...files].sort(),
  });
  return edit.write(sourcesPath, text === noSources ? undefined : Buffer.from(text));
}

const folderIndex = /^dists\/.*\/(Packages|Sources)\.gz$|\/(repomd\.xml|index\.json)$/;

/** The suite of an index, as {@link Supplied} has it. */
export const suiteOf = (index: string): string =>
  index.endsWith(".gz") ? aptPlaceOf(index).suite : "stable";

/** A file that an index names. */
export interface ListedFile extends Omit<Supplied, "source"> {
  readonly leaf: FileLeaf;
}

/** Finds the files in the indices that a folder writes. It reads only the indices that have changed since the last time. */
export class ListedFileCache {
  /** By the path and hash of an index. Bound: one state of the repository. */
  #known: ReadonlyMap<string, readonly string[]> = new Map();

  /** Throws FOREIGN_INDEX. */
  async read(
    files: RepositoryFiles,
    hasSuite: (suite: string) => boolean,
  ): Promise<readonly ListedFile[]> {
    const leaves = await files.leaves("");
    const paths = new ManagedPaths(files);
    const known = new Map<string, readonly string[]>();
    const listed: ListedFile[] = [];
    for (const [index, leaf] of leaves) {
      const suite = suiteOf(index);
      if (leaf.kind !== "file" || !folderIndex.test(index) || !hasSuite(suite)) continue;
      const key = `${leaf.digest} ${index}`;
      const own = this.#known.get(key) ?? (await listedIn(index, files, paths));
      known.set(key, own);
      for (const path of own) {
        const file = leaves.get(path);
        if (file?.kind === "file") listed.push({ suite, path, leaf: file });
      }
    }
    this.#known = known;
    return listed;
  }
}

async function listedIn(
  index: string,
  files: RepositoryFiles,
  paths: ManagedPaths,
): Promise<readonly string[]> {
  const format = await paths.generatorOf(index);
  const listed: string[] = [];
  for (const [path, text] of (await format?.read(index, files)) ?? []) {
    const own = path.endsWith(".dsc") ? (format?.describe(path, text).files ?? []) : [{ path }];
    listed.push(...own.map((file) => detached(file.path)));
    await yieldIfDue();
  }
  return listed;
}
