import { limits } from "../../../core/base/index.ts";
// The indices of apt.

import { posix } from "node:path";
import { sha256 } from "../../../core/crypto/index.ts";
import { compareDebianVersions } from "../repository-layout/index.ts";
import {
  architecturesOf,
  componentsOf,
  continuedSuite,
  newSuite,
  readSuites,
  releaseText,
  type Suite,
} from "./apt-release.ts";
import { describeStanza } from "./apt-stanza.ts";
import { AptTable, poolPath } from "./apt-table.ts";
import { BlockGzip } from "./block-gzip.ts";
import { inspectDeb } from "./deb-package.ts";
import { inspectDsc } from "./deb-source.ts";
import {
  foreignIndexError,
  type IndexEdit,
  type PackageFormat,
  type RepositoryDraft,
  type RepositoryView,
} from "./package-format.ts";
import { recordVersions } from "./superseded.ts";

const signatureNames = ["InRelease", "Release.gpg"];
/** The packages that version 1 of a suite can have. */
const firstVersionPath = /^pool\/([^/]+)\/\1_[^/_]+_[^/_]+\.deb$/;

/** The parts of the path of an index. `table` is the rest, such as `binary-all/Packages.gz`. */
export function aptPlaceOf(
  index: string,
): Readonly<Record<"suite" | "component" | "table", string>> {
  const [, suite = "", component = "", ...table] = index.split("/");
  return { suite, component, table: table.join("/") };
}

/** An index that does not match its `Release` must not pass for an empty one. */
async function openTable(
  index: string,
  suite: Suite | undefined,
  view: RepositoryView,
): Promise<AptTable> {
  const listed = suite?.files.get(index.split("/").slice(2).join("/"));
  const entry = await view.entry(index);
  if (
    listed !== undefined &&
    (entry?.kind !== "file" || listed !== `${entry.digest} ${entry.size}`)
  )
    throw foreignIndexError(index);
  return new AptTable(new BlockGzip(index, await view.read(index)));
}

/** apt expects every architecture in every component, and so it does sources. */
function expectedIndices(suite: Suite, edited: Iterable<string>): ReadonlySet<string> {
  const paths = [...suite.files.keys(), ...edited].filter((path) => path.endsWith(".gz"));
  const tables = [
    ...architecturesOf(paths).map((one) => `binary-${one}/Packages.gz`),
    ...(paths.some((path) => path.endsWith("/Sources.gz")) ? ["source/Sources.gz"] : []),
  ];
  const components = [...suite.components, ...componentsOf(paths)];
  return new Set([
    ...paths,
    ...components.flatMap((one) => tables.map((table) => `${one}/${table}`)),
  ]);
}

/** Returns the new files that are named by their hash. `edits` has paths below the suite. */
async function writeSuite(
  name: string,
  suite: Suite,
  edits: ReadonlyMap<string, IndexEdit>,
  draft: RepositoryDraft,
): Promise<readonly string[]> {
  const files = new Map(suite.files);
  const hashed: string[] = [];
  for (const path of expectedIndices(suite, edits.keys())) {
    if (files.has(path) && !edits.has(path)) continue;
    const [index, plain] = [`dists/${name}/${path}`, path.slice(0, -".gz".length)];
    const { bytes, open } = await (await openTable(index, suite, draft)).apply(
      edits.get(path) ?? new Map(),
    );
    const [digest, sum] = [sha256(bytes), `${open.digest} ${open.size}`];
    if (files.get(plain) === sum) continue;
    files.set(plain, sum).set(path, `${digest} ${bytes.length}`);
    const copy = `${posix.dirname(index)}/by-hash/SHA256/${digest}`;
    await draft.write(copy, bytes);
    await draft.write(index, bytes);
    hashed.push(copy);
  }
  const hasNewKind = [...edits.values()].some((edit) =>
    [...edit.keys()].some((path) => !firstVersionPath.test(path)),
  );
  if (
    hashed.length > 0 ||
    isFromFuture(suite.dateS, draft) ||
    !(await draft.entry(`dists/${name}/Release`))
  )
    await writeRelease(name, { ...suite, files, version: hasNewKind ? 2 : suite.version }, draft);
  return hashed;
}

/** Whether a wrong clock has dated an index, so that clients have refused it. */
export const isFromFuture = (dateS: number, { timeS }: Pick<RepositoryDraft, "timeS">): boolean =>
  1000 * (dateS - timeS) > limits.clockAheadMs;

/** Writes a `Release`, and deletes the signatures of the last one. */
async function writeRelease(name: string, suite: Suite, draft: RepositoryDraft): Promise<void> {
  // apt ignores a Release with an earlier date than the one that it has.
  const dateS = Math.max(draft.timeS, isFromFuture(suite.dateS, draft) ? 0 : suite.dateS);
  const text = releaseText({ ...suite, dateS });
  await draft.write(`dists/${name}/Release`, Buffer.from(text));
  for (const path of signatureNames.map((one) => `dists/${name}/${one}`))
    if (await draft.entry(path)) await draft.write(path, undefined);
}

/** Applies edits to all suites. `replaced` are the suites that this edit gives other fields. */
export async function writeSuites(
  edits: ReadonlyMap<string, IndexEdit>,
  draft: RepositoryDraft,
  replaced: ReadonlyMap<string, Suite> = new Map(),
): Promise<void> {
  const suites = await readSuites(draft);
  const hashed: string[] = [];
  const edited = [...edits.keys()].map((index) => aptPlaceOf(index).suite);
  for (const name of new Set([...edited, ...replaced.keys()].sort())) {
    const [prefix, old] = [`dists/${name}/`, suites.get(name)];
    const own = [...edits].flatMap(([index, edit]) =>
      index.startsWith(prefix) ? [[index.slice(prefix.length), edit] as const] : [],
    );
    const suite =
      replaced.get(name) ?? (old ? continuedSuite(name, old) : newSuite(name, draft.settings));
    if (old && replaced.has(name)) await writeRelease(name, suite, draft);
    hashed.push(...(await writeSuite(name, suite, new Map(own), draft)));
  }
  await recordVersions("dists/superseded", hashed, draft);
}

async function allIndices(view: RepositoryView): Promise<readonly string[]> {
  return [...(await readSuites(view))].flatMap(([name, { files }]) =>
    [...files.keys()].flatMap((file) => (file.endsWith(".gz") ? `dists/${name}/${file}` : [])),
  );
}

/** Debian packages. */
export const aptFormat: PackageFormat = {
  name: "apt",
  extension: /\.([du]?deb|dsc)$/,
  packagePath: poolPath,
  adoptedPath: /^pool\/[!-~]+\.([du]?deb|dsc|tar\.\w+(\.asc)?|diff\.gz)$/,
  indexPath: /^dists\/.*\/(Packages|Sources)\.gz$/,
  inspect: (file, place) => (file.name.endsWith(".dsc") ? inspectDsc : inspectDeb)(file, place),
  identityOf: (path) => path.replace(/(?<!\d)0+(?=\d)/g, "").replace(/-0(?=_[^_]+$|\.dsc$)/, ""),
  compareVersions: compareDebianVersions,
  describe: describeStanza,
  async entryPointOf(path) {
    const generated =
      /^dists\/[^/]+(?=\/((In)?Release(\.gpg)?$|[^/]+\/(binary-|source\/|debian-installer\/binary-)))/;
    const suite = generated.exec(path)?.[0];
    return path === "dists/superseded" ? path : suite && `${suite}/Release`;
  },
  async indicesOf(path, view) {
    const all = await allIndices(view);
    if (!path.startsWith("pool/")) return this.indexPath.test(path) ? [path] : [];
    if (!path.endsWith("deb")) return all.filter((index) => index.endsWith("/Sources.gz"));
    const architecture = poolPath.test(path) ? `${/_([^_]+)\.\w+$/.exec(path)?.[1]}/` : "";
    return all.filter((index) => index.includes(`/binary-${architecture}`));
  },
  allIndices,
  async read(index, view, names) {
    const suite = (await readSuites(view)).get(aptPlaceOf(index).suite);
    return (await openTable(index, suite, view)).entries(names);
  },
  write: writeSuites,
};
