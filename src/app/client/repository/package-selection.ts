// Finds the packages that a user has named.

import { CodedError } from "../../../core/base/index.ts";
import { normaliseName } from "../../shared/import/index.ts";
import { aptPlaceOf, type PackageFormat, packageFormats } from "../../shared/packages/index.ts";
import { markerDirectory } from "../../shared/repository-layout/index.ts";
import { batchesOf } from "../local/index.ts";
import { formatsIn, type Listing, readListings, resolveSuite } from "./listings.ts";
import type { RepositoryFiles } from "./repository-files.ts";

/** Indices that are fetched together. */
const indicesAtOnce = 16;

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

/** Whether a name has a version. Throws USAGE. */
export const hasVersion = (text: string): boolean => parseSelector(text).version !== undefined;

function isSelected({ name, version }: Selector, { format, facts }: Listing): boolean {
  if (facts.name !== (format.name === "python" ? normaliseName(name) : name)) return false;
  return version === undefined || format.compareVersions(facts.version, version) === 0;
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
  const directory = name && (await resolveSuite(files, name));
  if (directory === undefined || suites.includes(directory)) return directory;
  throw new CodedError(
    "NOT_FOUND",
    `there is no suite ${JSON.stringify(name)}; the repository has: ${suites.join(", ") || "none"}`,
  );
}
