// Under a waiting period, the indices of npm and pip leave out what has been withdrawn since.

import { BoundedMap } from "../../../../core/base/index.ts";
import type { Entry } from "../../../../core/mirror/index.ts";
import { noticeCovers } from "../../../../core/mirror/index.ts";
import { FairLimiter, runInSlices } from "../../../shared/async/index.ts";
import { readAll } from "../../../shared/http/index.ts";
import { listedFiles, markerDirectory } from "../../../shared/repository-layout/index.ts";
import { clientOf, waitForFairShare } from "../limits/fair-share.ts";
import type { File } from "./file-headers.ts";
import type { PathContext } from "./request-context.ts";
import { readerFor } from "./tree-host.ts";
import type { TreeLocation } from "./tree-location.ts";

const indexBytesMax = 64 * 1024 * 1024;
const filesMax = 50_000;
/** The directory of some files and an index → the names that it does not list. Parsing one index at a time bounds memory. */
const unlisted = new BoundedMap<string, readonly string[]>(256, "oldest");
const parsing = new FairLimiter(1);

/** Returns the file names that an index of a delayed view must not list: taken down, or gone from a repository's newest index. */
export async function findWithdrawn(
  context: PathContext,
  { record, tree, names }: TreeLocation,
  isPython: boolean,
): Promise<readonly string[]> {
  const { host } = context;
  const parent = names.slice(0, -1);
  const { root, place } = locateVersions(parent, isPython);
  const directory = host.archive.entry(record, tree, place);
  const newest = host.archive.height(host.servedHeight);
  if (directory?.kind !== "directory" || directory.count > filesMax || newest === undefined)
    return [];
  await waitForFairShare(context.request);
  const isWithheld = (name: string, entry: Entry): boolean =>
    entry.kind === "file" &&
    (host.takedowns?.localReason(entry.digest) !== undefined ||
      host.takedowns
        ?.followed(entry.digest)
        .some((one) => noticeCovers(one, { tree, path: [...place, name].join("/") })) === true);
  const [withheld, all]: [string[], string[]] = [[], []];
  await runInSlices(
    host.archive.directories.visiting(directory.root, ({ name, entry }) => {
      if (isWithheld(name, entry)) withheld.push(name);
      if (!name.endsWith(".metadata")) all.push(name);
    }),
  );
  if (!host.archive.entry(record, tree, [...root, markerDirectory, isPython ? "python" : "npm"]))
    return withheld;
  const [was, is] = [record, newest].map((state) =>
    host.archive.entry(state, tree, [...parent, "index.json"]),
  );
  if (was?.kind !== "file" || (is?.kind === "file" && is.digest === was.digest)) return withheld;
  if (is?.kind !== "file" || is.size > indexBytesMax) return all;
  return [...withheld, ...(await findUnlisted(context, is, { root: directory.root, all }))];
}

function findUnlisted(
  { host, request }: PathContext,
  index: File,
  { root, all }: { readonly root: string; readonly all: readonly string[] },
): Promise<readonly string[]> {
  const key = `${root} ${index.digest}`;
  return parsing.run(clientOf(request), async () => {
    const known = unlisted.get(key);
    if (known !== undefined) return known;
    const text = (
      await readAll(readerFor(host, index).stream(index.digest, 0, index.size), index.size, key)
    ).toString();
    const listed = new Set(listedFiles(text));
    const names = all.filter((name) => !listed.has(name));
    if (names.length <= 1024) unlisted.set(key, names);
    return names;
  });
}

/** From the directory of a package's index: the root of its repository, and the directory of its files. */
function locateVersions(
  parent: readonly string[],
  isPython: boolean,
): Record<"root" | "place", readonly string[]> {
  const root = parent.slice(0, isPython || parent.at(-2)?.startsWith("@") ? -2 : -1);
  return { root, place: isPython ? [...root, "files", parent.at(-1) ?? ""] : [...parent, "-"] };
}
