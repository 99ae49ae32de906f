// The index of npm: one packument for each name. Its URLs are relative, and hosts make them absolute.

import { posix } from "node:path";
import type { Packument } from "../import/index.ts";
import { compareSemanticVersions, newestOf } from "../repository-layout/index.ts";
import { inspectNpm, type NpmEntry, tarballPath } from "./npm-package.ts";
import { mergeNpm } from "./npm-tags.ts";
import {
  applyEdit,
  foreignIndexError,
  type PackageFacts,
  type PackageFormat,
  type RepositoryView,
} from "./package-format.ts";

const nameOf = (path: string): string => /^(@[^/]+\/)?[^/]+/.exec(path)?.[0] ?? "";

/** Returns the entries of a packument, sorted by their paths in a repository. `added` are the versions that no import brought. */
export function npmEntries(
  name: string,
  { versions, time, "dist-tags": tags }: Packument,
  added: ReadonlySet<string> = new Set(),
): readonly (readonly [string, string])[] {
  const entries = Object.entries(versions).map(([version, { dist, ...rest }]) => {
    const path = tarballPath(name, version);
    const manifest = { dist: { ...dist, tarball: `./-/${posix.basename(path)}` }, ...rest };
    const own = Object.keys(tags)
      .filter((tag) => tags[tag] === version)
      .sort();
    const isAdded = added.has(version) || undefined;
    const entry: NpmEntry = { version, manifest, time: time?.[version], tags: own, isAdded };
    return [path, JSON.stringify(entry)] as const;
  });
  return entries.sort(([a], [b]) => (a < b ? -1 : 1));
}

/** The packument of some entries. */
export function packumentText(name: string, texts: readonly string[]): string {
  const entries = texts.map((text) => JSON.parse(text) as NpmEntry);
  const tags = entries.flatMap(({ version, tags: own }) => own.map((tag) => [tag, version]));
  const times = entries.flatMap(({ version, time }) =>
    time === undefined ? [] : [[version, time]],
  );
  const added = entries.flatMap(({ version, isAdded }) => (isAdded ? version : []));
  return JSON.stringify({
    name,
    "dist-tags": {
      latest: newestOf(entries.map(({ version }) => version)),
      ...Object.fromEntries(tags),
    },
    versions: Object.fromEntries(entries.map(({ version, manifest }) => [version, manifest])),
    ...(times.length > 0 && { time: Object.fromEntries(times) }),
    // Releases up to 0.4.0 refuse an index with this field, and so cannot delist these versions.
    ...(added.length > 0 && { _added: added }),
  });
}

async function read(
  index: string,
  view: RepositoryView,
): Promise<readonly (readonly [string, string])[]> {
  const text = (await view.read(index))?.toString();
  if (text === undefined) return [];
  try {
    const name = nameOf(index);
    const packument = JSON.parse(text) as Packument & { readonly _added?: readonly string[] };
    const { latest, ...tags } = packument["dist-tags"];
    const isImplied = latest === newestOf(Object.keys(packument.versions));
    const entries = npmEntries(
      name,
      isImplied ? { ...packument, "dist-tags": tags } : packument,
      new Set(packument._added),
    );
    if (
      packumentText(
        name,
        entries.map(([, entry]) => entry),
      ) === text
    )
      return entries;
  } catch {
    // It is no packument at all.
  }
  throw foreignIndexError(index);
}

function describe(path: string, text: string): PackageFacts {
  const { version, manifest, time, tags, isAdded } = JSON.parse(text) as NpmEntry;
  const { description, deprecated } = manifest;
  // Releases up to 0.4.0 marked no addition. Theirs have no time, and none of a registry's private fields.
  const privateFields = Object.keys(manifest).filter((key) => key.startsWith("_"));
  return {
    name: nameOf(path),
    version,
    architecture: "",
    summary: typeof description === "string" ? description.slice(0, 300) : "",
    timeMs: Date.parse(time ?? "") || undefined,
    defaultPath: path,
    files: [{ path, digest: undefined }],
    marks: deprecated ? [...tags, "deprecated"] : tags,
    isAdded: isAdded ?? (time === undefined && String(privateFields) === "_hasShrinkwrap"),
  };
}

/** The names of a directory of packages, and of those in its scopes. */
async function namesIn(view: RepositoryView): Promise<readonly string[]> {
  const names: string[] = [];
  for (const name of await view.list(""))
    if (!name.startsWith("@")) names.push(name);
    else for (const one of await view.list(name)) names.push(`${name}/${one}`);
  return names.filter((name) => !name.startsWith("."));
}

/** npm tarballs. */
export const npmFormat: PackageFormat = {
  name: "npm",
  extension: /\.tgz$/,
  packagePath: /^(?:@[^/]+\/)?([^/]+)\/-\/\1-[^/]+\.tgz$/,
  indexPath: /^(@[^/]+\/)?[^/]+\/index\.json$/,
  inspect: inspectNpm,
  compareVersions: compareSemanticVersions,
  describe,
  entryPointOf: async (path, view) =>
    path === `${nameOf(path)}/index.json` && (await view.entry(`${nameOf(path)}/-`))
      ? path
      : undefined,
  indicesOf: async (path) => [`${nameOf(path)}/index.json`],
  allIndices: async (view, names) =>
    [...(names ?? (await namesIn(view)))].map((name) => `${name}/index.json`),
  read,
  merge: (listed, added, timeMs) => mergeNpm(listed, added, { timeMs, describe }),
  async write(edits, draft) {
    for (const [index, edit] of edits) {
      const texts = Array.from(applyEdit(await read(index, draft), edit), ([, text]) => text);
      const name = nameOf(index);
      // Without a packument, npm would get a listing of the directory.
      const hasFiles = (await draft.list(`${name}/-`)).some(
        (file) => !draft.isDeleted(`${name}/-/${file}`),
      );
      await draft.write(
        index,
        texts.length > 0 || hasFiles ? Buffer.from(packumentText(name, texts)) : undefined,
      );
    }
  },
};
