// Finds entries in the indices of a repository.

import { CodedError } from "../../../core/base/index.ts";
import { yieldIfDue } from "../../shared/async/index.ts";
import {
  formatOfAdoptedPath,
  formatOfPath,
  type IndexEntry,
  type PackageFacts,
  type PackageFormat,
  packageFormats,
  type RepositoryView,
  readSuites,
  type Suite,
} from "../../shared/packages/index.ts";
import { markerDirectory } from "../../shared/repository-layout/index.ts";

/** An entry, and what it says. */
export interface Listing extends IndexEntry {
  readonly format: PackageFormat;
  readonly facts: PackageFacts;
}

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
    await yieldIfDue();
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

/** Returns the directory of a suite, which a link or its `Release` may give another name. Throws USAGE for another link. */
export async function resolveSuite(view: RepositoryView, name: string): Promise<string> {
  const entry = await view.entry(`dists/${name}`);
  if (entry === undefined) {
    const isNamed = ({ fields }: Suite): boolean =>
      [fields.get("Suite"), fields.get("Codename")].includes(name);
    return [...(await readSuites(view))].find(([, suite]) => isNamed(suite))?.[0] ?? name;
  }
  if (entry.kind !== "link") return name;
  if (/^\w[\w.+-]*$/.test(entry.target)) return entry.target;
  throw new CodedError(
    "USAGE",
    `dists/${name} is a link that leads to no suite; name another suite`,
  );
}
