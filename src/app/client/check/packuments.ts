// Hosts and exports adapt npm's page of a package, so its bytes cannot be compared. Its versions and tags can.

import { isDeepStrictEqual } from "node:util";
import { parseLeniently, tarballName } from "../../shared/repository-layout/index.ts";
import { fetchWhole } from "../verify/index.ts";
import type { Certified } from "./certified.ts";
import { type File, servedFile } from "./targets.ts";

/** A page that lacks more versions than this is not examined further. */
const omittedMax = 1000;

const versionsOf = ({
  versions,
}: Readonly<Record<string, unknown>>): ReadonlyMap<string, unknown> =>
  new Map(Object.entries(Object(versions)));

/** Returns how a served page differs from the certified one, which is `file` in the directory `path`. */
export async function packumentDifference(
  state: Certified,
  { path, file }: { readonly path: string; readonly file: File },
  page: Buffer,
): Promise<string | undefined> {
  const certified = parseLeniently(String(await fetchWhole(state.client, file)));
  const served = parseLeniently(String(page));
  const [wanted, listed] = [versionsOf(certified), versionsOf(served)];
  const extra = listed.keys().find((version) => !wanted.has(version));
  if (extra !== undefined) return `it still lists version ${extra}`;
  const [changed] =
    listed.entries().find(([version, one]) => !isSameVersion(one, wanted.get(version))) ?? [];
  if (changed !== undefined)
    return `it describes version ${changed} otherwise than the published page`;
  const omitted = [...wanted].filter(([version]) => !listed.has(version));
  for (const [version, manifest] of omitted.slice(0, omittedMax))
    if (await isServed(state, path, manifest)) return `it does not list version ${version}`;
  // A tag moves if its version is omitted.
  const hasTags =
    omitted.length > 0 || isDeepStrictEqual(served["dist-tags"], certified["dist-tags"]);
  return hasTags ? undefined : "it has other tags than the published page";
}

function isSameVersion(...manifests: readonly [unknown, unknown]): boolean {
  const [one, other] = manifests.map((manifest) => ({
    ...Object(manifest),
    dist: { ...Object(Object(manifest).dist), tarball: undefined },
  }));
  return isDeepStrictEqual(one, other);
}

/** An export omits a version whose tarball is not in the tree, or is taken down. */
async function isServed(state: Certified, directory: string, manifest: unknown): Promise<boolean> {
  const path = `${directory}/-/${tarballName(Object(Object(manifest).dist).tarball)}`;
  return (await servedFile(state, path)) !== undefined;
}
