// The index of npm: one packument for each name. Its URLs are relative, and hosts make them absolute.

import { posix } from "node:path";
import type { Packument } from "../import/index.ts";
import { newestOf } from "../repository-layout/index.ts";
import { inspectNpm, type NpmEntry, tarballPath } from "./npm-package.ts";
import {
  applyEdit,
  foreignIndexError,
  type PackageFormat,
  type RepositoryView,
} from "./package-format.ts";

const nameOf = (path: string): string => /^(@[^/]+\/)?[^/]+/.exec(path)?.[0] ?? "";

/** Returns the entries of a packument, sorted by their paths in a repository. */
export function npmEntries(
  name: string,
  { versions, time, "dist-tags": tags }: Packument,
): readonly (readonly [string, string])[] {
  const entries = Object.entries(versions).map(([version, { dist, ...rest }]) => {
    const path = tarballPath(name, version);
    const manifest = { dist: { ...dist, tarball: `./-/${posix.basename(path)}` }, ...rest };
    const own = Object.keys(tags)
      .filter((tag) => tags[tag] === version)
      .sort();
    const entry: NpmEntry = { version, manifest, time: time?.[version], tags: own };
    return [path, JSON.stringify(entry)] as const;
  });
  return entries.sort(([a], [b]) => (a < b ? -1 : 1));
}

function packumentText(name: string, texts: readonly string[]): string {
  const entries = texts.map((text) => JSON.parse(text) as NpmEntry);
  const tags = entries.flatMap(({ version, tags: own }) => own.map((tag) => [tag, version]));
  const times = entries.flatMap(({ version, time }) =>
    time === undefined ? [] : [[version, time]],
  );
  return JSON.stringify({
    name,
    "dist-tags": {
      latest: newestOf(entries.map(({ version }) => version)),
      ...Object.fromEntries(tags),
    },
    versions: Object.fromEntries(entries.map(({ version, manifest }) => [version, manifest])),
    ...(times.length > 0 && { time: Object.fromEntries(times) }),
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
    const packument = JSON.parse(text) as Packument;
    const { latest, ...tags } = packument["dist-tags"];
    const isImplied = latest === newestOf(Object.keys(packument.versions));
    const entries = npmEntries(name, isImplied ? { ...packument, "dist-tags": tags } : packument);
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

/** npm tarballs. */
export const npmFormat: PackageFormat = {
  name: "npm",
  extension: /\.tgz$/,
  packagePath: /^(?:@[^/]+\/)?([^/]+)\/-\/\1-[^/]+\.tgz$/,
  inspect: inspectNpm,
  entryPointOf: async (path, view) =>
    path === `${nameOf(path)}/index.json` && (await view.entry(`${nameOf(path)}/-`))
      ? path
      : undefined,
  indicesOf: async (path) => [`${nameOf(path)}/index.json`],
  read,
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
