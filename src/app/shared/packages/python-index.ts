// The index of pip: one page for each project, as HTML and as JSON.

import type { Project, ProjectFile } from "../import/index.ts";
import { canonicalVersion, pageKinds, tryReadPage, versionOf, writePage } from "../import/index.ts";
import {
  applyEdit,
  foreignIndexError,
  type PackageFormat,
  type RepositoryView,
} from "./package-format.ts";
import { inspectPython, pythonEntry } from "./python-package.ts";

const nameOf = (path: string): string => path.split("/")[1] ?? "";

/** Returns the entries of a page, by their paths in a repository. */
export function pythonEntries(
  name: string,
  { files }: Project,
): readonly (readonly [string, string])[] {
  return files.map((file) => [`files/${name}/${file.filename}`, pythonEntry(file)]);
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
  const files = tryReadPage("json", json ?? "")?.files;
  const page = files && pageOf(name, files);
  if (
    page === undefined ||
    writePage("json", name, page) !== json ||
    writePage("html", name, page) !== html
  )
    throw foreignIndexError(`simple/${name}/index.html`);
  return pythonEntries(name, page);
}

/** Wheels and source distributions. */
export const pythonFormat: PackageFormat = {
  name: "python",
  extension: /\.(whl|tar\.gz)$/,
  packagePath: /^files\/[a-z0-9][a-z0-9-]*\/[^/]+-[^/]+\.(whl|zip|egg|tgz|tar\.(gz|bz2|xz))$/,
  inspect: inspectPython,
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
  read,
  async write(edits, draft) {
    for (const [index, edit] of edits) {
      const name = nameOf(index);
      const files = Array.from(
        applyEdit(await read(index, draft), edit),
        ([, text]) => JSON.parse(text) as ProjectFile,
      );
      const page = pageOf(name, files);
      for (const kind of pageKinds)
        await draft.write(
          `simple/${name}/index.${kind}`,
          files.length === 0 ? undefined : Buffer.from(writePage(kind, name, page)),
        );
    }
  },
};
