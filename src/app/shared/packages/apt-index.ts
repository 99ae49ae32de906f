// The indices of apt, as the Debian wiki's DebianRepository/Format describes them.

import { sha256 } from "../../../core/crypto/index.ts";
import { releaseDateS } from "../repository-layout/index.ts";
import { BlockGzip } from "./block-gzip.ts";
import { inspectDeb } from "./deb-package.ts";
import {
  applyEdit,
  foreignIndexError,
  type IndexEdit,
  type PackageFormat,
  type RepositoryDraft,
  type RepositoryView,
} from "./package-format.ts";
import { recordVersions } from "./superseded.ts";

const signatureNames = ["InRelease", "Release.gpg"];

/** A `Release` file. */
interface Suite {
  readonly dateS: number;
  /** Path below the suite → its hash and size. */
  readonly files: ReadonlyMap<string, string>;
}

async function readSuites(view: RepositoryView): Promise<ReadonlyMap<string, Suite>> {
  const suites = new Map<string, Suite>();
  for (const name of await view.list("dists")) {
    const text = (await view.read(`dists/${name}/Release`))?.toString();
    if (text === undefined && (await view.entry(`dists/${name}/InRelease`)) === undefined) continue;
    if (!text?.includes("\nX-Smalti: 1\n")) throw foreignIndexError(`dists/${name}/Release`);
    const rows = text.matchAll(/^ (\w{64} \d+) (\w[\w.+-]*\/binary-[\w-]+\/Packages(?:\.gz)?)$/gm);
    const files = new Map(Array.from(rows, ([, sum = "", path = ""]) => [path, sum]));
    suites.set(name, { dateS: releaseDateS(text) ?? 0, files });
  }
  return suites;
}

function* entriesOf(file: BlockGzip): Generator<readonly [string, string]> {
  for (const text of file.entries("\n\n")) {
    const start = text.lastIndexOf("\nFilename: ") + "\nFilename: ".length;
    yield [text.slice(start, text.indexOf("\n", start)), text];
  }
}

/** An index that does not match its `Release` must not pass for an empty one. */
async function openIndex(
  index: string,
  suite: Suite | undefined,
  view: RepositoryView,
): Promise<BlockGzip> {
  const listed = suite?.files.get(index.split("/").slice(2).join("/"));
  const bytes = await view.read(index);
  if (listed !== undefined && listed !== (bytes && `${sha256(bytes)} ${bytes.length}`))
    throw foreignIndexError(index);
  return new BlockGzip(index, bytes);
}

const namesAt = (paths: readonly string[], depth: number): readonly string[] =>
  [...new Set(paths.map((path) => path.split("/")[depth] ?? ""))].sort();

/** Returns the new files that are named by their hash. `edits` has paths below the suite. */
async function writeSuite(
  name: string,
  suite: Suite | undefined,
  edits: ReadonlyMap<string, IndexEdit>,
  draft: RepositoryDraft,
): Promise<readonly string[]> {
  const files = new Map(suite?.files);
  const paths = [...files.keys(), ...edits.keys()];
  const hashed: string[] = [];
  // apt expects every architecture in every component.
  for (const directory of namesAt(paths, 0).flatMap((component) =>
    namesAt(paths, 1).map((one) => `${component}/${one}`),
  )) {
    const path = `${directory}/Packages.gz`;
    if (files.has(path) && !edits.has(path)) continue;
    const file = await openIndex(`dists/${name}/${path}`, suite, draft);
    for (const entry of applyEdit(entriesOf(file), edits.get(path) ?? new Map()))
      file.append(...entry);
    const { bytes, open } = file.finish();
    const [digest, sum] = [sha256(bytes), `${open.digest} ${open.size}`];
    if (files.get(`${directory}/Packages`) === sum) continue;
    files.set(`${directory}/Packages`, sum).set(path, `${digest} ${bytes.length}`);
    const copy = `dists/${name}/${directory}/by-hash/SHA256/${digest}`;
    await draft.write(copy, bytes);
    await draft.write(`dists/${name}/${path}`, bytes);
    hashed.push(copy);
  }
  // apt ignores a Release with an earlier date than the one that it has.
  if (hashed.length > 0)
    await writeRelease(name, { files, dateS: Math.max(draft.timeS, suite?.dateS ?? 0) }, draft);
  return hashed;
}

async function writeRelease(
  name: string,
  { dateS, files }: Suite,
  draft: RepositoryDraft,
): Promise<void> {
  const paths = [...files.keys()].sort();
  const lines = [
    `Suite: ${name}`,
    `Codename: ${name}`,
    `Date: ${new Date(dateS * 1000).toUTCString().replace("GMT", "UTC")}`,
    `Architectures: ${namesAt(paths, 1)
      .map((one) => one.slice("binary-".length))
      .join(" ")}`,
    `Components: ${namesAt(paths, 0).join(" ")}`,
    "Acquire-By-Hash: yes",
    "X-Smalti: 1",
    "SHA256:",
    ...paths.map((path) => ` ${files.get(path)} ${path}`),
  ];
  await draft.write(`dists/${name}/Release`, Buffer.from(`${lines.join("\n")}\n`));
  for (const path of signatureNames.map((one) => `dists/${name}/${one}`))
    if (await draft.entry(path)) await draft.write(path, undefined);
}

/** Debian packages. */
export const aptFormat: PackageFormat = {
  name: "apt",
  extension: /\.deb$/,
  packagePath: /^pool\/([^/]+)\/\1_[^/_]+_[^/_]+\.deb$/,
  inspect: inspectDeb,
  identityOf: (path) => path.replace(/(?<!\d)0+(?=\d)/g, "").replace(/-0(?=_[^_]+$)/, ""),
  async entryPointOf(path) {
    const suite = /^dists\/[^/]+(?=\/((In)?Release(\.gpg)?$|[^/]+\/binary-))/.exec(path)?.[0];
    return path === "dists/superseded" ? path : suite && `${suite}/Release`;
  },
  async indicesOf(path, view) {
    const suites = await readSuites(view);
    const architecture = /_([^_]+)\.deb$/.exec(path)?.[1];
    if (architecture === undefined) return path.endsWith("/Packages.gz") ? [path] : [];
    return [...suites].flatMap(([name, { files }]) =>
      [...files.keys()].flatMap((file) =>
        file.endsWith(`/binary-${architecture}/Packages.gz`) ? `dists/${name}/${file}` : [],
      ),
    );
  },
  async read(index, view) {
    return entriesOf(
      await openIndex(index, (await readSuites(view)).get(index.split("/")[1] ?? ""), view),
    );
  },
  async write(edits, draft) {
    const suites = await readSuites(draft);
    const hashed: string[] = [];
    for (const name of namesAt([...edits.keys()], 1)) {
      const prefix = `dists/${name}/`;
      const own = [...edits].flatMap(([index, edit]) =>
        index.startsWith(prefix) ? [[index.slice(prefix.length), edit] as const] : [],
      );
      hashed.push(...(await writeSuite(name, suites.get(name), new Map(own), draft)));
    }
    await recordVersions("dists/superseded", hashed, draft);
  },
};
