// Finds entries in the indices of a repository.

import { CodedError } from "../../../core/base/index.ts";
import { normaliseName } from "../../shared/import/index.ts";
import {
  aptPlaceOf,
  formatOfAdoptedPath,
  formatOfPath,
  type IndexEntry,
  type PackageFacts,
  type PackageFormat,
  packageFormats,
  type RepositoryView,
} from "../../shared/packages/index.ts";
import { markerDirectory } from "../../shared/repository-layout/index.ts";
import { batchesOf } from "../local/index.ts";
import type { RepositoryFiles } from "./repository-files.ts";

/** An entry, and what it says. */
export interface Listing extends IndexEntry {
  readonly format: PackageFormat;
  readonly facts: PackageFacts;
}

/** Indices that are fetched together. */
const indicesAtOnce = 16;

/** A slice would keep the text of a whole index in memory. */
export const detached = (text: string): string => Buffer.from(text).toString();

/** Returns those entries of an index that `selects` takes; with `names`, it may skip other packages. */
export async function readListings(
  view: RepositoryView,
  {
    format,
    index,
    names,
  }: Pick<Listing, "format" | "index"> & { readonly names?: ReadonlySet<string> | undefined },
  selects: (facts: PackageFacts) => boolean = ({ name }) => names?.has(name) ?? true,
): Promise<readonly Listing[]> {
  const listings: Listing[] = [];
  for (const [slice, whole] of await format.read(index, view, names)) {
    if (!selects(format.describe(slice, whole))) continue;
    const [path, text] = [detached(slice), detached(whole)];
    listings.push({ format, index, path, text, facts: format.describe(path, text) });
  }
  return listings;
}

/** The formats that a repository uses. */
export async function formatsIn(view: RepositoryView): Promise<readonly PackageFormat[]> {
  const formats: PackageFormat[] = [];
  for (const format of packageFormats)
    if (await view.entry(`${markerDirectory}/${format.name}`)) formats.push(format);
  return formats;
}

/** Returns the entries that name some files, by the path of each. */
export async function findHolders(
  view: RepositoryView,
  paths: ReadonlySet<string>,
): Promise<ReadonlyMap<string, readonly Listing[]>> {
  const holders = new Map<string, Listing[]>();
  const selects = ({ files }: PackageFacts): boolean => files.some(({ path }) => paths.has(path));
  for (const [index, { format, names }] of await searchesFor(view, paths)) {
    const search = { format, index, names: names.has("") ? undefined : names };
    for (const listing of await readListings(view, search, selects))
      for (const { path } of listing.facts.files)
        if (holders.get(path)?.push(listing) === undefined) holders.set(path, [listing]);
  }
  return holders;
}

/** Returns the names to look for in each index. That of an adopted path is unknown, and empty here. */
async function searchesFor(
  view: RepositoryView,
  paths: Iterable<string>,
): Promise<ReadonlyMap<string, { readonly format: PackageFormat; readonly names: Set<string> }>> {
  const searches = new Map<
    string,
    { readonly format: PackageFormat; readonly names: Set<string> }
  >();
  for (const path of paths) {
    const format = formatOfPath(path) ?? formatOfAdoptedPath(path);
    if (format === undefined || !(await view.entry(`${markerDirectory}/${format.name}`))) continue;
    for (const index of await format.indicesOf(path, view)) {
      const names = searches.get(index)?.names ?? new Set();
      searches.set(index, { format, names: names.add(format.packagePath.exec(path)?.[1] ?? "") });
    }
  }
  return searches;
}

/** Some packages of a repository. */
export interface PackageSelection {
  /** Each is `NAME`, or `NAME=VERSION`; also with `==` or `@`. Default: all. */
  readonly packages?: readonly string[] | undefined;
  /** Only the Debian packages of this suite. */
  readonly suite?: string | undefined;
}

interface Selector {
  readonly text: string;
  readonly name: string;
  readonly version: string | undefined;
}

function parseSelector(text: string): Selector {
  const [, name, version] =
    /^((?:@[\w.~-]+\/)?[\w~-][\w.+~-]*)(?:(?:==?|@)([\w.+~^:!-]+))?$/.exec(text) ?? [];
  if (name !== undefined && name.length <= 214) return { text, name, version };
  throw new CodedError(
    "USAGE",
    `${JSON.stringify(text)} is no package; expected NAME or NAME=VERSION`,
  );
}

function isSelected({ name, version }: Selector, { format, facts }: Listing): boolean {
  if (facts.name !== (format.name === "python" ? normaliseName(name) : name)) return false;
  return version === undefined || format.compareVersions(facts.version, version) === 0;
}

/** Returns the directory of a suite, which a link may name. Throws USAGE for another link. */
export async function resolveSuite(view: RepositoryView, name: string): Promise<string> {
  const entry = await view.entry(`dists/${name}`);
  if (entry?.kind !== "link") return name;
  if (/^\w[\w.+-]*$/.test(entry.target)) return entry.target;
  throw new CodedError(
    "USAGE",
    `dists/${name} is a link that leads to no suite; name another suite`,
  );
}

async function selectedIndices(
  files: RepositoryFiles,
  format: PackageFormat,
  {
    names,
    suite,
  }: { readonly names: ReadonlySet<string> | undefined; readonly suite: string | undefined },
): Promise<readonly string[]> {
  if (suite !== undefined && format.name !== "apt") return [];
  const all = await format.allIndices(files, names);
  await files.prefetch(
    format.name === "npm"
      ? all.flatMap((index) => [index, index.replace(/index\.json$/, "-")])
      : all,
  );
  const indices: string[] = [];
  for (const index of all)
    if (
      (suite ?? aptPlaceOf(index).suite) === aptPlaceOf(index).suite &&
      (await format.entryPointOf(index, files))
    )
      indices.push(index);
  return indices;
}

/** Returns the selected entries. Throws NOT_FOUND if there is no such repository, suite or package. */
export async function selectListings(
  files: RepositoryFiles,
  { packages = [], suite: named }: PackageSelection,
): Promise<readonly Listing[]> {
  const selectors = packages.map(parseSelector);
  const spellings = selectors.flatMap(({ name }) => [name, normaliseName(name)]);
  const names = selectors.length === 0 ? undefined : new Set(spellings);
  const suite = await requireSuite(files, named);
  const found: (readonly Listing[])[] = [];
  for (const format of await formatsIn(files))
    for (const batch of batchesOf(
      await selectedIndices(files, format, { names, suite }),
      indicesAtOnce,
    ))
      found.push(
        ...(await Promise.all(batch.map((index) => readListings(files, { format, index, names })))),
      );
  const all = found.flat();
  const absent = selectors.find((selector) => !all.some((one) => isSelected(selector, one)));
  if (absent !== undefined)
    throw new CodedError(
      "NOT_FOUND",
      `${named === undefined ? "the repository" : `the suite ${named}`} has no package ${absent.text}; see: smalti repo ls ${files.address}`,
    );
  return names ? all.filter((one) => selectors.some((selector) => isSelected(selector, one))) : all;
}

async function requireSuite(
  files: RepositoryFiles,
  name: string | undefined,
): Promise<string | undefined> {
  await files.prefetch([
    markerDirectory,
    "dists",
    ...packageFormats.map((one) => `${markerDirectory}/${one.name}`),
  ]);
  if (!(await files.entry(markerDirectory)))
    throw new CodedError(
      "NOT_FOUND",
      `${files.address} is no package repository; to create one, see: smalti add --help`,
    );
  const suites = (await files.list("dists")).filter((one) => one !== "superseded");
  if (name === undefined || suites.includes(name)) return name && resolveSuite(files, name);
  throw new CodedError(
    "NOT_FOUND",
    `there is no suite ${JSON.stringify(name)}; the repository has: ${suites.join(", ") || "none"}`,
  );
}
