// Checks what `publish`, `cp`, `import` or `serve` would do to a repository, since they do not write its indices.

import { posix } from "node:path";
import { CodedError, hasCode, messageOf, shellQuote } from "../../../core/base/index.ts";
import type { Leaf } from "../../../core/mirror/index.ts";
import {
  aptPlaceOf,
  describeUpstream,
  formatOfAdoptedPath,
  formatOfPath,
  furtherLists,
  type PackageFormat,
  Permanence,
  type RepositoryDraft,
  readSuites,
  versionExistsError,
} from "../../shared/packages/index.ts";
import { removedDirectory, removedPath } from "../../shared/repository-layout/index.ts";
import type { PlannedChange } from "../publish/index.ts";
import { NoticeBoard } from "../verify/index.ts";
import { compareVersions } from "./check-versions.ts";
import { mainSignaturePath, signedPath } from "./index-signing.ts";
import { findHolders, formatsIn, type Listing, readListings } from "./listings.ts";
import { PlannedRepository } from "./planned-repository.ts";
import { indexBytesMax, RepositoryFiles, type RepositoryPlace } from "./repository-files.ts";
import { readSettings } from "./settings.ts";

/** A fault of the planned state. */
class Damage extends CodedError {
  constructor(what: string) {
    super("FOREIGN_INDEX", what);
  }
}

/**
 * Throws USAGE unless each index that some changes touch is one that smalti reads back, and lists only files that are
 * served. Throws VERSION_EXISTS if a package gets other bytes. `changes` have their paths in the repository as keys.
 */
export async function checkPlan(
  place: RepositoryPlace,
  changes: ReadonlyMap<string, PlannedChange>,
  { mayEnd, mayDelist }: Readonly<Record<"mayEnd" | "mayDelist", boolean>>,
): Promise<void> {
  const planned = new PlannedRepository(new RepositoryFiles(place), changes);
  const address = shellQuote(planned.before.address);
  const [old, formats] = [await formatsIn(planned.before), await formatsIn(planned)];
  if (!mayEnd && old.some((format) => !formats.includes(format)))
    throw new CodedError(
      "USAGE",
      `${address} is a package repository, which this would delete; nothing was changed. With import, add --add; with serve, add --packages. To delete it, run: smalti rm ${address} --max-delete 100%`,
    );
  if (formats.length === 0) return;
  try {
    await checkSignatures(planned);
    await checkInlineCopies(planned);
    if (!mayDelist) await checkRecords(planned);
    const listings = await changedPackages(planned, old);
    for (const format of formats)
      await checkIndices(planned, format, { isNew: !old.includes(format), mayDelist });
    await checkListings(planned, listings);
  } catch (error) {
    if (!hasCode(error, "FOREIGN_INDEX")) throw error;
    const what =
      error instanceof Damage
        ? error.message
        : messageOf(error).replace(/ belongs to.*/s, " would be the index of another tool");
    throw new CodedError(
      "USAGE",
      `this would damage the package repository ${address}: ${what}; nothing was changed. Use add, rm, rollback or import --add; to copy packages between suites, see: smalti repo promote --help`,
    );
  }
}

async function checkIndices(
  planned: PlannedRepository,
  format: PackageFormat,
  { isNew, mayDelist }: Readonly<Record<"isNew" | "mayDelist", boolean>>,
): Promise<void> {
  const indices = await touchedIndices(planned, format, isNew);
  const all: (readonly Listing[])[] = [];
  for (const index of indices) all.push(await readListings(planned, { format, index }));
  await checkListings(planned, all.flat());
  if (isNew || indices.length === 0) return;
  const [lost] = await compareVersions(planned, { format, indices }, all.flat());
  if (lost !== undefined && !mayDelist)
    throw new Damage(
      `${lost.index} would no longer list ${JSON.stringify(lost.path)} as it does now, and you have not asked for deletions`,
    );
}

/** The writers would not renew a job's own signature. Only `repo set` changes its key. */
async function checkSignatures(planned: PlannedRepository): Promise<void> {
  const { gpgKey } = await readSettings(planned);
  const earlier = (await readSettings(planned.before)).gpgKey ?? gpgKey;
  if (earlier !== gpgKey) throw new Damage(`its users would lose the GnuPG key ${earlier}`);
  for (const [path, { leaf }] of gpgKey === undefined ? [] : planned.changes)
    if (leaf && signedPath.test(path) && !planned.changes.get(mainSignaturePath(path))?.leaf)
      throw new Damage(`${path} would change without its signature`);
}

/** apt reads only `InRelease` if there is one. */
async function checkInlineCopies(planned: PlannedRepository): Promise<void> {
  for (const [path, { leaf }] of planned.changes) {
    if (leaf === undefined || !/^dists\/[^/]+\/InRelease$/.test(path)) continue;
    const release = await planned.read(path.replace(/In(Release)$/, "$1"));
    if (release && !(await planned.read(path))?.includes(String(release).trimEnd()))
      throw new Damage(`${path} would not match the Release beside it`);
  }
}

async function checkRecords({ before, changes }: PlannedRepository): Promise<void> {
  const records = [...changes.keys()].filter((path) => path.startsWith(`${removedDirectory}/`));
  await before.prefetch(records);
  for (const path of records)
    if (await before.file(path))
      throw new Damage(`${JSON.stringify(path)} would no longer record the removed version`);
}

/** Returns the entries that name a changed file afterwards. Lock files also name versions that no index lists. */
async function changedPackages(
  planned: PlannedRepository,
  inUse: readonly PackageFormat[],
): Promise<readonly Listing[]> {
  const paths = [...planned.changes.keys()].map((path) => path.replace(/\.metadata$/, ""));
  const packages = new Set(paths.filter((path) => formatOfPath(path) ?? formatOfAdoptedPath(path)));
  await planned.before.prefetch([...packages].flatMap((path) => [path, removedPath(path)]));
  const holders = await findHolders(planned, packages);
  for (const path of holders.keys()) {
    const [before, after] = [await planned.before.file(path), await planned.entry(path)];
    if (before !== undefined && after?.kind === "file" && before.digest !== after.digest)
      throw versionExistsError(path, "exists");
  }
  const permanence = new Permanence(planned.before);
  for (const path of packages) {
    const { leaf } = planned.changes.get(path) ?? {};
    if (leaf?.kind === "file" && inUse.some((format) => format === formatOfPath(path)))
      await permanence.refuseOtherBytes(path, leaf.digest);
  }
  return [...new Set([...holders.values()].flat())];
}

async function touchedIndices(
  planned: PlannedRepository,
  format: PackageFormat,
  isNew: boolean,
): Promise<readonly string[]> {
  const entryPoints = new Set<string>();
  for (const path of planned.changes.keys()) {
    const entryPoint = await format.entryPointOf(path, planned);
    if (entryPoint !== undefined) entryPoints.add(entryPoint.replace(/index\.html$/, "index.json"));
  }
  if (format.name === "python" && planned.changes.get("simple/index.html")?.leaf)
    throw new Damage("simple/index.html would make it an index of another tool");
  if (entryPoints.size === 0 && !isNew) return [];
  if (format.merge !== undefined && isNew) return presentIndices(planned, format);
  if (format.merge !== undefined)
    return [...entryPoints].filter((path) => format.indexPath.test(path));
  // This reads the list of superseded files.
  await format.write(new Map(), readOnly(planned));
  const indices = await format.allIndices(planned);
  await (format.name === "apt" ? checkSuites(planned, entryPoints) : checkRepodata(planned));
  return indices.filter(
    (index) =>
      isNew || format.name === "rpm" || entryPoints.has(`dists/${aptPlaceOf(index).suite}/Release`),
  );
}

async function presentIndices(
  planned: PlannedRepository,
  format: PackageFormat,
): Promise<readonly string[]> {
  const present: string[] = [];
  for (const index of await format.allIndices(planned))
    if (await format.entryPointOf(index, planned)) present.push(index);
  return present;
}

const readOnly = (view: PlannedRepository): RepositoryDraft => ({
  timeS: 0,
  settings: {},
  entry: (path: string) => view.entry(path),
  list: (path: string) => view.list(path),
  read: (path: string) => view.read(path),
  write: async () => undefined,
  isDeleted: () => false,
});

async function requireFile(
  planned: PlannedRepository,
  { path, digest }: { readonly path: string; readonly digest?: string },
  index: string,
): Promise<void> {
  const leaf = await planned.entry(path);
  if (leaf?.kind !== "file" || (digest ?? leaf.digest) !== leaf.digest)
    throw new Damage(
      `${index} would list ${JSON.stringify(path)}, which is not there with that hash`,
    );
}

async function checkSuites(
  planned: PlannedRepository,
  touched: ReadonlySet<string>,
): Promise<void> {
  for (const [name, { fields, files }] of await readSuites(planned)) {
    const release = `dists/${name}/Release`;
    if (!touched.has(release)) continue;
    if (fields.get("Suite") !== name && fields.get("Codename") !== name)
      throw new Damage(`${release} would name another suite`);
    for (const [list, sum] of [...files].filter(([one]) => one.endsWith(".gz"))) {
      const digest = sum.slice(0, 64);
      const path = `dists/${name}/${posix.dirname(list)}/by-hash/SHA256/${digest}`;
      await requireFile(planned, { path, digest }, release);
    }
  }
}

async function checkRepodata(planned: PlannedRepository): Promise<void> {
  const lists = furtherLists(String(await planned.read("repodata/repomd.xml"))).join("");
  for (const [, path = ""] of lists.matchAll(/href="([^"]+)"/g))
    await requireFile(planned, { path }, "repomd.xml");
}

async function checkListings(
  planned: PlannedRepository,
  listings: readonly Listing[],
): Promise<void> {
  if (listings.length === 0) return;
  const { client, head, tree } = planned.before.place;
  const takedowns = await (await NoticeBoard.open(client, head)).lookupBelow(tree);
  await planned.prefetch(listings.flatMap(({ facts }) => facts.files.map(({ path }) => path)));
  const isServed = async (path: string, leaf: Leaf): Promise<boolean> => {
    await takedowns?.load([leaf]);
    return takedowns?.find(planned.before.inTree(path), leaf) === undefined;
  };
  for (const listing of listings) await checkListing(planned, listing, isServed);
}

async function checkListing(
  planned: PlannedRepository,
  listing: Listing,
  isServed: (path: string, leaf: Leaf) => Promise<boolean>,
): Promise<void> {
  const { format, index, text, facts } = listing;
  const metadata = format.name === "python" && JSON.parse(text).metadata;
  if (metadata)
    await requireFile(
      planned,
      { path: `${listing.path}.metadata`, digest: metadata.sha256 },
      index,
    );
  for (const { path, digest } of facts.files) {
    const leaf = await planned.entry(path);
    const isRight =
      leaf?.kind === "file" &&
      (await isServed(path, leaf)) &&
      (digest === undefined ? await hasNpmHash(planned, listing) : digest === leaf.digest);
    if (!isRight)
      throw new Damage(
        `${index} would list ${JSON.stringify(path)}, which is not served with that hash`,
      );
  }
}

/** npm states no SHA-256. Only a new entry for an old file is worth a download; a copy within the network is not. */
async function hasNpmHash(
  planned: PlannedRepository,
  { format, index, path, text, facts }: Listing,
): Promise<boolean> {
  const [change, leaf] = [planned.changes.get(path), await planned.entry(path)];
  if (format.name !== "npm" || leaf?.kind !== "file" || leaf.size > indexBytesMax) return true;
  const { integrity, shasum } = JSON.parse(text).manifest.dist;
  const isKnown = change
    ? !change.local
    : String(await planned.before.read(index)).includes(integrity ?? shasum);
  const { describes } = describeUpstream({ kind: "npm", name: facts.name, packument: undefined });
  return isKnown || describes(text, leaf.digest, () => planned.read(path));
}
