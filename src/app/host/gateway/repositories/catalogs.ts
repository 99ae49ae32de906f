import { LRUCache } from "lru-cache";
import type { Steps } from "../../../../core/base/index.ts";
import { FairLimiter, runInSlices, yieldIfDue } from "../../../shared/async/index.ts";
import type { Catalog } from "../../../shared/packages/index.ts";
import type { FormatName } from "../../../shared/repository-layout/index.ts";
import type { File } from "../files/file-headers.ts";
import type { ServedRepository } from "./served-repository.ts";

/** An index of a repository. */
export interface IndexFile {
  readonly format: FormatName;
  readonly index: string;
  readonly file: File;
}

/** An index, and its packages. */
export interface ReadIndex extends IndexFile {
  readonly catalog: Catalog;
}

/** The names in a repository, and the indices that list many. */
export interface Overview {
  /** Sorted. */
  readonly names: readonly string[];
  readonly tables: readonly ReadIndex[];
  /** Whether some index is too large, or invalid. */
  readonly isPartial: boolean;
}

const pageMax = {
  tables: 256,
  indexBytes: 2 ** 26,
  jsonBytes: 2 ** 23,
  names: 250_000,
  cachedCharacters: 2 ** 27,
};
const retryMs = 600_000;
const unreadable: Catalog = { packages: new Map(), characters: 0 };

/** The index of one name, for npm and for pip. */
export function indicesOfName(repository: ServedRepository, name: string): readonly IndexFile[] {
  const all = [
    ["npm", `${name}/index.json`],
    ["python", `simple/${name}/index.json`],
  ] as const;
  return all.flatMap(([format, index]) => {
    const file = repository.uses(format) && repository.file(index);
    // Nothing can interrupt the parsing of JSON.
    return file && file.size <= pageMax.jsonBytes ? { format, index, file } : [];
  });
}

async function directoriesBelow(
  repository: ServedRepository,
  paths: readonly string[],
): Promise<readonly string[]> {
  const found: string[] = [];
  for (const path of paths) {
    for (const { name, entry } of found.length < pageMax.tables ? repository.list(path) : [])
      if (entry.kind === "directory") found.push(`${path}/${name}`);
    await yieldIfDue();
  }
  return found;
}

async function aptTables(repository: ServedRepository): Promise<readonly IndexFile[]> {
  const below = (paths: readonly string[]): Promise<readonly string[]> =>
    directoriesBelow(repository, paths);
  const directories = await below(await below(await below(["dists"])));
  const installer = await below(directories.filter((path) => path.endsWith("/debian-installer")));
  return [...directories, ...installer].slice(0, pageMax.tables).flatMap((directory) => {
    const index = `${directory}/${directory.endsWith("/source") ? "Sources" : "Packages"}.gz`;
    const file = repository.file(index);
    return file ? { format: "apt" as const, index, file } : [];
  });
}

async function rpmTables(repository: ServedRepository): Promise<readonly IndexFile[]> {
  const index = "repodata/repomd.xml";
  const [path] =
    /repodata\/\w{64}-primary\.xml\.gz/.exec(await repository.text(index, 65_536)) ?? [];
  const file = path && repository.file(path);
  return file ? [{ format: "rpm", index, file }] : [];
}

/** Collects the directories whose shape is that of an index of npm or pip: two entries. */
function* collectNames(
  repository: ServedRepository,
  path: string,
  names: Set<string>,
): Steps<void> {
  const directory = repository.entry(path);
  if (directory?.kind !== "directory" || names.size + directory.count > pageMax.names) return;
  const prefix = path.startsWith("@") ? `${path}/` : "";
  const scopes: string[] = [];
  yield* repository.host.archive.directories.visiting(directory.root, ({ name, entry }) => {
    if (path === "" && name.startsWith("@")) scopes.push(name);
    else if (
      entry.kind === "directory" &&
      entry.count === 2 &&
      (path !== "" || isNpmName(repository, name))
    )
      names.add(prefix + name);
  });
  for (const scope of scopes) yield* collectNames(repository, scope, names);
}

const isNpmName = (repository: ServedRepository, name: string): boolean =>
  !/^(\.|(dists|pool|repodata|packages|simple|files)$)/.test(name) ||
  repository.entry(`${name}/-`) !== undefined;

function* namesIn(
  repository: ServedRepository,
  tables: readonly ReadIndex[],
): Steps<readonly string[]> {
  const names = new Set<string>();
  for (const catalog of new Set(tables.map((one) => one.catalog))) {
    for (const name of catalog.packages.keys()) if (names.size < pageMax.names) names.add(name);
    yield catalog.packages.size / 100;
  }
  if (repository.uses("npm")) yield* collectNames(repository, "", names);
  if (repository.uses("python")) yield* collectNames(repository, "simple", names);
  return [...names].filter((name) => /^[!-~]{1,214}$/.test(name)).sort();
}

/** What a page is built from. */
export interface CatalogReader {
  overview(repository: ServedRepository): Promise<Overview>;
  /** Leaves out what it cannot read. */
  read(repository: ServedRepository, files: readonly IndexFile[]): Promise<readonly ReadIndex[]>;
  /** Whether other pages may be waiting for this one. */
  readonly isExclusive: boolean;
}

class NotCached extends Error {}

/** Reads and caches what the pages of repositories show. */
export class Catalogs {
  /** By tree, kind of index and digest, so that no tree can make the index of another fail. */
  readonly #catalogs = new LRUCache<string, Catalog>({
    maxSize: pageMax.cachedCharacters,
    sizeCalculation: ({ characters }) => characters + 1024,
  });
  /** By the root of a repository, and its readable indices. */
  readonly #names = new LRUCache<string, readonly string[]>({
    maxSize: 2 * pageMax.names,
    sizeCalculation: (names) => names.length + 1000,
  });
  readonly #exclusive = new FairLimiter(1);

  /**
   * Builds a page from the cache. If that lacks something, the page waits for its tree's turn, and starts again. So a
   * waiting page holds no catalog, and only one page at a time has catalogs outside the cache. One whose visitor has
   * left gives up its turn.
   */
  async build<T>(
    { tree, hasLeft }: { readonly tree: string; readonly hasLeft: () => boolean },
    page: (reader: CatalogReader) => Promise<T>,
  ): Promise<T | undefined> {
    const attempt = (isExclusive: boolean): Promise<T> =>
      page({
        isExclusive,
        overview: (repository) => this.#overview(repository, isExclusive),
        read: (repository, files) => this.#read(repository, files, isExclusive),
      });
    try {
      return await attempt(false);
    } catch (error) {
      if (!(error instanceof NotCached)) throw error;
    }
    return this.#exclusive.run(tree, async () => (hasLeft() ? undefined : attempt(true)));
  }

  async #overview(repository: ServedRepository, isExclusive: boolean): Promise<Overview> {
    const files = [
      ...(repository.uses("apt") ? await aptTables(repository) : []),
      ...(repository.uses("rpm") ? await rpmTables(repository) : []),
    ];
    const tables = await this.#read(repository, files, isExclusive);
    const directory = repository.entry("");
    const key = `${directory?.kind === "directory" && directory.root} ${tables.map(({ index }) => index)}`;
    if (!isExclusive && !this.#names.has(key)) throw new NotCached();
    const names = this.#names.get(key) ?? (await runInSlices(namesIn(repository, tables)));
    this.#names.set(key, names);
    return { names, tables, isPartial: tables.length < files.length };
  }

  async #read(
    repository: ServedRepository,
    files: readonly IndexFile[],
    isExclusive: boolean,
  ): Promise<readonly ReadIndex[]> {
    const keyOf = ({ format, index, file }: IndexFile): string =>
      `${repository.place.tree} ${format === "apt" ? "" : index} ${file.digest}`;
    const wanted = withinBudget(new Map(files.map((one) => [keyOf(one), one])).values());
    const found = new Map(wanted.map(keyOf).map((key) => [key, this.#catalogs.get(key)]));
    const missing = wanted.filter((one) => found.get(keyOf(one)) === undefined);
    if (!isExclusive && missing.length > 0) throw new NotCached();
    for (const [one, catalog] of await parse(repository, missing)) {
      found.set(keyOf(one), catalog);
      // The cause may be another index, or a busy machine.
      this.#catalogs.set(keyOf(one), catalog, catalog === unreadable ? { ttl: retryMs } : {});
    }
    return files.flatMap((one) => {
      const catalog = found.get(keyOf(one)) ?? unreadable;
      return catalog === unreadable ? [] : { ...one, catalog };
    });
  }
}

function withinBudget(files: Iterable<IndexFile>): readonly IndexFile[] {
  const chosen: IndexFile[] = [];
  let bytes = 0;
  for (const one of files) {
    if (bytes + one.file.size > pageMax.indexBytes) continue;
    bytes += one.file.size;
    chosen.push(one);
  }
  return chosen;
}

async function parse(
  repository: ServedRepository,
  files: readonly IndexFile[],
): Promise<readonly (readonly [IndexFile, Catalog])[]> {
  if (files.length === 0) return [];
  const sources: { index: string; bytes: Buffer }[] = [];
  for (const { index, file } of files) sources.push({ index, bytes: await repository.read(file) });
  // Imported lazily: most hosts never need the formats of packages.
  const { catalogInChild } = await import("../../../shared/packages/index.ts");
  const catalogs = await catalogInChild(sources);
  return files.map((one, i) => [one, catalogs[i] ?? unreadable]);
}
