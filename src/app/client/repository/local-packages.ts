// Reads the package files of a publisher.

import { stat } from "node:fs/promises";
import { basename, dirname, join, resolve } from "node:path";
import { CodedError } from "../../../core/base/index.ts";
import { type AptPlace, formatOfIndex, inspectPackage } from "../../shared/packages/index.ts";
import { isAptName } from "../../shared/repository-layout/index.ts";
import { fileChangedError, resolveFile, scanFile } from "../local/index.ts";
import type { Candidate } from "./admission.ts";
import type { PackageContent } from "./repository-edit.ts";

/** Where Debian packages are added. */
export interface PlaceOptions {
  /** Default: `stable`. */
  readonly suite?: string | undefined;
  /** Default: `main`. */
  readonly component?: string | undefined;
}

/** A package file that has been read. */
export interface LocalPackage extends Candidate {
  /** The other files of a source package, as they are named beside it. */
  readonly companions: readonly string[];
}

/** Throws USAGE for an invalid name. */
export function aptPlace({ suite = "stable", component = "main" }: PlaceOptions): AptPlace {
  const invalid = [suite, component].find((one) => !isAptName(one));
  if (invalid === undefined) return { suite, component };
  throw new CodedError(
    "USAGE",
    `${JSON.stringify(invalid)} cannot name a suite or component; use letters, digits and . _ + -`,
  );
}

/** Hashes a file, and then runs `read` on it. Throws BAD_LOCAL_TREE, LOCAL_CHANGED. */
export async function withContent<T>(
  name: string,
  read: (content: PackageContent & { readonly file: string }) => Promise<T> | T,
): Promise<T> {
  const file = await resolveFile(name);
  const version = (): Promise<string> =>
    stat(file, { bigint: true }).then(({ ino, size, ctimeNs }) => `${ino} ${size} ${ctimeNs}`);
  const before = await version();
  const { leaf } = await scanFile(file);
  if (leaf.kind !== "file") throw fileChangedError(file);
  const result = await read({ leaf, file });
  // The digest of half a file must not become permanent with the metadata of the whole.
  if ((await version()) !== before) throw fileChangedError(file);
  return result;
}

/** Returns `undefined` if there is no such file. Throws BAD_PACKAGE if it has another digest. */
export async function readCompanion(
  name: string,
  digest: string | undefined,
): Promise<PackageContent | undefined> {
  if ((await stat(name).catch(() => undefined)) === undefined) return undefined;
  const content = await withContent(name, (one) => one);
  if (content.leaf.digest === digest) return content;
  throw new CodedError(
    "BAD_PACKAGE",
    `${JSON.stringify(name)} does not have the SHA-256 that its .dsc gives; build or copy it again`,
  );
}

/** Returns `undefined` for a file of another type. Throws USAGE, BAD_PACKAGE, BAD_LOCAL_TREE, LOCAL_CHANGED. */
export function readPackage(
  name: string,
  place: AptPlace,
  inspect: typeof inspectPackage = inspectPackage,
): Promise<LocalPackage | undefined> {
  return withContent(name, async ({ leaf, file }) => {
    const found = await inspect(
      { file, name: basename(name), size: leaf.size, digest: leaf.digest },
      place,
    );
    if (found === undefined) return undefined;
    const others = formatOfIndex(found.index).describe(found.path, found.text).files.slice(1);
    const companions = others.map(({ path }) => join(dirname(name), basename(path)));
    const contents: (PackageContent | undefined)[] = [{ leaf, file }];
    for (const [i, one] of companions.entries())
      contents.push(await readCompanion(one, others[i]?.digest));
    return { ...found, contents, companions };
  });
}

/** Reads files that must all be packages, or belong to a source package among them. */
export async function readPackages(
  names: readonly string[],
  options: PlaceOptions,
): Promise<readonly LocalPackage[]> {
  const place = aptPlace(options);
  const packages: LocalPackage[] = [];
  const companions = new Set<string>();
  for (const name of sourcesFirst(names)) {
    if (companions.has(resolve(name))) continue;
    const found = await readPackage(name, place);
    if (found === undefined)
      throw new CodedError(
        "BAD_PACKAGE",
        `${JSON.stringify(name)} is no .deb, .ddeb, .udeb, .dsc, .rpm, npm .tgz, .whl or Python source distribution; for other files, use: smalti publish FILE TREE`,
      );
    packages.push(found);
    for (const one of found.companions) companions.add(resolve(one));
  }
  return packages;
}

/** A source package tells which tarballs belong to it. */
export const sourcesFirst = (names: readonly string[]): readonly string[] =>
  names.toSorted((a, b) => Number(b.endsWith(".dsc")) - Number(a.endsWith(".dsc")));
