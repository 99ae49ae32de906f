// The index of pip: one page for each project, as HTML and as JSON.

import type { Project, ProjectFile } from "../import/index.ts";
import {
  canonicalVersion,
  comparePythonVersions,
  normaliseName,
  pageKinds,
  tryReadPage,
  versionOf,
  writePage,
} from "../import/index.ts";
import { parseLeniently } from "../repository-layout/index.ts";
import {
  applyEdit,
  foreignIndexError,
  type ListedEntry,
  type PackageFacts,
  type PackageFormat,
  type RepositoryView,
} from "./package-format.ts";
import { inspectPython, type PythonEntry, pythonEntry } from "./python-package.ts";

const nameOf = (path: string): string => path.split("/")[1] ?? "";

/** Returns the entries of a page, by their paths in a repository. `added` are the files that no import brought. */
export function pythonEntries(
  name: string,
  { files }: Project,
  added: ReadonlySet<unknown> = new Set(),
): readonly ListedEntry[] {
  return files.map((file) => [
    `files/${name}/${file.filename}`,
    pythonEntry({ ...file, isAdded: added.has(file.filename) || undefined }),
  ]);
}

/** Releases up to 0.4.0 refuse a page with the field `_added`, and so cannot delist those files. */
function pageText(
  kind: (typeof pageKinds)[number],
  name: string,
  texts: readonly string[],
): string {
  const files = texts.map((text) => JSON.parse(text) as PythonEntry);
  const page = writePage(kind, name, pageOf(name, files));
  const added = files.flatMap(({ filename, isAdded }) => (isAdded ? filename : []));
  if (kind === "html" || added.length === 0) return page;
  return `${JSON.stringify({ ...JSON.parse(page), _added: added }, null, 1)}\n`;
}

function pageOf(name: string, files: readonly ProjectFile[]): Project {
  // A page with versions must have all sizes (PEP 700).
  const versions = files.every(({ size }) => size !== undefined)
    ? [...new Set(files.map(({ filename }) => versionOf(filename, name)))]
    : undefined;
  return { files, versions, status: undefined, invalid: [] };
}

async function read(
  index: string,
  view: RepositoryView,
): Promise<readonly (readonly [string, string])[]> {
  const name = nameOf(index);
  const [json, html] = await Promise.all(
    pageKinds.map(async (kind) => (await view.read(`simple/${name}/index.${kind}`))?.toString()),
  );
  if (await view.entry("simple/index.html")) throw foreignIndexError("simple/index.html");
  if (json === undefined && html === undefined) return [];
  const [page, { _added: added }] = [tryReadPage("json", json ?? ""), parseLeniently(json ?? "")];
  const entries = page ? pythonEntries(name, page, new Set([added].flat())) : [];
  const texts = entries.map(([, text]) => text);
  if (pageText("json", name, texts) !== json || pageText("html", name, texts) !== html)
    throw foreignIndexError(`simple/${name}/index.html`);
  return entries;
}

function describe(path: string, text: string): PackageFacts {
  const { filename, hashes, uploadTime, yanked, size, isAdded } = JSON.parse(text) as PythonEntry;
  return {
    name: nameOf(path),
    version: versionOf(filename, nameOf(path)),
    architecture: "",
    summary: "",
    timeMs: Date.parse(uploadTime ?? "") || undefined,
    defaultPath: path,
    files: [{ path, digest: hashes["sha256"] }],
    marks: yanked === undefined ? [] : ["yanked"],
    // Releases up to 0.4.0 marked no addition. Theirs have a size without a time, which indices rarely give.
    isAdded: isAdded ?? (uploadTime === undefined && size !== undefined),
  };
}

const changed = (text: string, change: Partial<PythonEntry>): string =>
  pythonEntry({ ...(JSON.parse(text) as PythonEntry), ...change });

/** Returns an entry that is yanked, with a reason if there is one, or no longer. */
export const withYank = (text: string, yanked: PythonEntry["yanked"]): string =>
  changed(text, { yanked, isAdded: true });

/** Wheels and source distributions. */
export const pythonFormat: PackageFormat = {
  name: "python",
  extension: /\.(whl|zip|tar\.gz)$/,
  packagePath: /^files\/([a-z0-9][a-z0-9-]*)\/[^/]+-[^/]+\.(whl|zip|egg|tgz|tar\.(gz|bz2|xz))$/,
  indexPath: /^simple\/[^/]+\/index\.json$/,
  inspect: inspectPython,
  compareVersions: comparePythonVersions,
  describe,
  identityOf(path) {
    const file = path.slice(path.lastIndexOf("/") + 1);
    const version = versionOf(file, nameOf(path));
    const kind = file.slice(file.indexOf(version, nameOf(path).length) + version.length);
    return `${canonicalVersion(version)} ${kind.toLowerCase()}`;
  },
  async entryPointOf(path) {
    if (path.endsWith(".metadata") && this.packagePath.test(path.slice(0, -9)))
      return path.slice(0, -9);
    // Each page needs the other.
    const kind = /^simple\/[a-z0-9-]+\/index\.(html|json)$/.exec(path)?.[1];
    return kind && `simple/${nameOf(path)}/index.${kind === "html" ? "json" : "html"}`;
  },
  indicesOf: async (path) => [`simple/${nameOf(path)}/index.json`],
  allIndices: async (view, names) =>
    [...(names ?? (await view.list("simple")))].flatMap((name) =>
      /^[\w.-]+$/.test(name) ? `simple/${normaliseName(name)}/index.json` : [],
    ),
  read,
  merge(listed, added, timeMs) {
    const uploadTime = new Date(timeMs).toISOString();
    const undated = [...new Map([...added, ...listed])].filter(([path, text]) => {
      const { isAdded, timeMs: known } = describe(path, text);
      return isAdded && known === undefined;
    });
    const known = Array.from(listed, ([path, text]) => ({
      ...(JSON.parse(text) as PythonEntry),
      release: canonicalVersion(describe(path, text).version),
    }));
    // A further file of a yanked release is yanked too.
    const yankOf = (path: string, text: string): PythonEntry["yanked"] =>
      listed.has(path)
        ? (JSON.parse(text) as PythonEntry).yanked
        : known.find(({ release }) => release === canonicalVersion(describe(path, text).version))
            ?.yanked;
    return new Map(
      undated.map(([path, text]) => [
        path,
        changed(text, { uploadTime, isAdded: true, yanked: yankOf(path, text) }),
      ]),
    );
  },
  async write(edits, draft) {
    for (const [index, edit] of edits) {
      const name = nameOf(index);
      const texts = Array.from(applyEdit(await read(index, draft), edit), ([, text]) => text);
      for (const kind of pageKinds)
        await draft.write(
          `simple/${name}/index.${kind}`,
          texts.length === 0 ? undefined : Buffer.from(pageText(kind, name, texts)),
        );
    }
  },
};
