// Chooses, from the certified trees, the files that stand for what users download.

import { randomInt } from "node:crypto";
import { limits } from "../../../core/base/index.ts";
import {
  type Difference,
  type Entry,
  isPlainTreeName,
  type Leaf,
  noticesTree,
} from "../../../core/mirror/index.ts";
import type { VerifiedHead } from "../../../core/proof/index.ts";
import { markerDirectory } from "../../shared/repository-layout/index.ts";
import { sampleFiles } from "../audit/index.ts";
import { AbsentError, type MirrorClient, streamDifferences } from "../verify/index.ts";
import { viewOfState } from "../view/index.ts";

export type File = Extract<Leaf, { kind: "file" }>;

/** Something that users request. The path begins with the tree. */
export type Target =
  /** `deleted`: the file that the path had until recently. */
  | {
      readonly kind: "file" | "deleted";
      readonly path: string;
      readonly file: File;
      /** The digests of its chunks, which verify a download that is not read to its end. */
      readonly chunks?: Uint8Array | undefined;
    }
  /** A directory, requested without its final slash; or the page of an npm package. */
  | { readonly kind: "directory" | "packument"; readonly path: string };

/** The state that is checked, and a client that reads it. */
export interface Certified {
  readonly client: MirrorClient;
  readonly head: VerifiedHead;
}

/** What to request, and the directories of apt suites and of dnf's metadata. */
export interface Survey {
  readonly targets: readonly Target[];
  readonly indexDirectories: readonly string[];
}

/** Directory nodes that are read at each level. */
const width = 256;
/** Bounds on the kinds of files, on the suites, and on the differences that are read. */
const countsMax = { kinds: 24, indices: 32, groups: 8 };
/** A cache may have a copy from before this many updates. */
const recentHeights = 5;
/** Larger files are not read to their end, bytes. */
export const wholeBytesMax: number = 16 * 1024 * 1024;

/** Looks up `TREE/PATH`; `undefined` if it is absent. */
export function entryAt({ client, head }: Certified, path: string): Promise<Entry | undefined> {
  const [tree = "", ...names] = path.split("/");
  return client.entry(head, tree, names.join("/")).catch((error: unknown) => {
    if (!(error instanceof AbsentError)) throw error;
    return undefined;
  });
}

/** Whether a directory above a path is a link, so that the path may lead to a file although it has no entry. */
export async function isBehindLink(state: Certified, path: string): Promise<boolean> {
  const names = path.split("/").slice(0, 16);
  const above = names.slice(2).map((_, i) => entryAt(state, names.slice(0, i + 2).join("/")));
  return (await Promise.all(above)).some((entry) => entry?.kind === "link");
}

/** Whether a target still is what it was in the state that was surveyed. No server's claim excuses a response. */
export async function isCurrent(state: Certified, target: Target): Promise<boolean> {
  const entry = await entryAt(state, target.path);
  if (target.kind === "deleted")
    return entry === undefined && !(await isBehindLink(state, target.path));
  if (!("file" in target)) return entry !== undefined;
  const notices = await viewOfState(state.client, state.head).notices();
  const isSame = entry?.kind === "file" && entry.digest === target.file.digest;
  return isSame && (await notices.covering(target.path, entry.digest)).length === 0;
}

/** Keeps one random item of each kind. */
class OneOfEach<T> {
  /** Bound: `countsMax.kinds`. */
  readonly #kinds = new Map<string, { readonly seen: number; readonly item: T }>();

  #refused = 0;

  offer(kind: string, item: T): void {
    const { seen = 0, item: kept = item } = this.#kinds.get(kind) ?? {};
    if (seen === 0 && this.#kinds.size === countsMax.kinds) {
      // Later kinds must have their chance too.
      if (randomInt(++this.#refused + countsMax.kinds) >= countsMax.kinds) return;
      this.#kinds.delete([...this.#kinds.keys()][randomInt(countsMax.kinds)] ?? "");
    }
    this.#kinds.set(kind, { seen: seen + 1, item: randomInt(seen + 1) === 0 ? item : kept });
  }

  get items(): readonly T[] {
    return [...this.#kinds.values()].map(({ item }) => item);
  }
}

/** Files take different paths through a host and its proxy by their size and their name. */
function kindsOf(path: string, { size }: File): readonly string[] {
  if (size > wholeBytesMax) return ["huge"];
  if (size > limits.packedBlobBytesMax) return [size > wholeBytesMax / 8 ? "larger" : "large"];
  return [
    `tree ${path.slice(0, path.indexOf("/"))}`,
    ...(/[^\w./-]/.exec(path) ?? []).map((first) =>
      `escaped ${first}`.replace(/[^ -~]/, "non-ASCII"),
    ),
    ...(/\.(gz|xz|tgz)$/.test(path) ? ["compressed"] : []),
    ...(/\.(txt|html?|sh|md)$/.test(path) ? ["text"] : []),
  ];
}

/** The page that pip or npm requests before a file. */
function pageOf(path: string): Target | undefined {
  const [, project, name] =
    /^(.*\/simple\/[^/]+)\/index\.html$|^(.*)\/-\/[^/]+\.tgz$/.exec(path) ?? [];
  if (project !== undefined) return { kind: "directory", path: project };
  return name === undefined ? undefined : { kind: "packument", path: name };
}

/** The directories that an entry suggests for indices: `dists`, `repodata`, or that of a flat repository. */
function placesOfIndices(path: string, { kind }: Entry): readonly string[] {
  if (kind !== "directory")
    return /\/(In)?Release$/.test(path) && !path.includes("/dists/")
      ? [path.replace(/\/\w+$/, "")]
      : [];
  if (!path.includes("/")) return [`${path}/dists`, `${path}/repodata`];
  return /\/(dists|repodata)$/.test(path) ? [path] : [];
}

/** Surveys a random part of the trees, whose size does not depend on theirs. Files that are taken down are left out. */
export async function survey(
  state: Certified,
  trees: readonly string[] | undefined,
): Promise<Survey> {
  const [small, large, pages] = [1, 2, 3].map(() => new OneOfEach<Target>());
  const metadata = new Set<string>();
  const counts = new Map<string, number>();
  const count = (tree: string): number =>
    counts.set(tree, (counts.get(tree) ?? 0) + 1).get(tree) ?? 0;
  const isChosen = (path: string): boolean => {
    const [tree = ""] = path.split("/");
    return isPlainTreeName(tree) && tree !== noticesTree && (trees?.includes(tree) ?? true);
  };
  const onFile = (path: string, file: File): void => {
    const page = pageOf(path);
    if (page) pages?.offer(`${page.kind} ${path.includes("@")}`, page);
    if (path.includes(markerDirectory)) return;
    const chosen = file.size > limits.packedBlobBytesMax ? large : small;
    for (const kind of kindsOf(path, file)) chosen?.offer(kind, { kind: "file", path, file });
  };
  const onEntry = (path: string, entry: Entry): void => {
    if (!isChosen(path)) return;
    if (entry.kind === "file") onFile(path, entry);
    const [tree = ""] = path.split("/", 1);
    for (const place of placesOfIndices(path, entry))
      if (!metadata.has(place) && count(tree) <= countsMax.indices) metadata.add(place);
  };
  await sampleFiles(state.client, state.head.trees, { count: 0, width, trees, onEntry });
  const indexDirectories = await findIndexDirectories(state, metadata);
  const all = [
    ...(await indexTargets(state, indexDirectories)),
    ...(await recentChanges(state)).filter(({ path }) => isChosen(path)),
    ...[small, pages, large].flatMap((one) => one?.items ?? []),
  ];
  const notices = await viewOfState(state.client, state.head).notices();
  const targets: Target[] = [];
  for (const target of new Map(all.map((one) => [one.path, one])).values())
    if (
      !("file" in target) ||
      (await notices.covering(target.path, target.file.digest)).length === 0
    )
      targets.push(await withChunks(state, target));
  return { targets, indexDirectories };
}

async function withChunks({ client }: Certified, target: Target): Promise<Target> {
  if (target.kind !== "file" || target.file.size <= limits.blobChunkBytes) return target;
  const { chunks } = target.file;
  // The publisher may have stated no chunk list, or a false one.
  return {
    ...target,
    chunks: chunks && (await client.chunkList({ ...target.file, chunks }).catch(() => undefined)),
  };
}

/** Returns a random choice, in which each repository has a suite before any has two. */
async function findIndexDirectories(
  state: Certified,
  candidates: Iterable<string>,
): Promise<readonly string[]> {
  const suitesIn = async (path: string): Promise<readonly string[]> => {
    const entry = await entryAt(state, path);
    if (entry?.kind !== "directory") return [];
    if (!path.endsWith("/dists")) return [path];
    const suites = entry.count > width ? [] : await state.client.list(entry.root);
    return suites.flatMap(({ name, entry: { kind } }) =>
      kind === "directory" ? `${path}/${name}` : [],
    );
  };
  const shuffled = <T>(items: readonly T[]): readonly T[] =>
    items
      .map((item) => ({ item, key: Math.random() }))
      .sort((a, b) => a.key - b.key)
      .map(({ item }) => item);
  const groups = await Promise.all(
    shuffled([...candidates])
      .slice(0, width)
      .map(suitesIn),
  );
  return groups
    .flatMap((group) => shuffled(group).map((path, rank) => ({ path, rank })))
    .sort((a, b) => a.rank - b.rank)
    .slice(0, countsMax.indices)
    .map(({ path }) => path);
}

async function indexTargets(
  state: Certified,
  directories: readonly string[],
): Promise<readonly Target[]> {
  const names = ["InRelease", "Release", "repomd.xml", "repomd.xml.asc"];
  const paths = directories.flatMap((directory) => names.map((name) => `${directory}/${name}`));
  const entries = await Promise.all(paths.map((path) => entryAt(state, path)));
  return paths.flatMap((path, i) => {
    const file = entries[i];
    return file?.kind === "file" ? { kind: "file" as const, path, file } : [];
  });
}

/** Returns a few files that were recently added, changed or deleted. A cache that ignores its rules gets those wrong. */
async function recentChanges({ client, head }: Certified): Promise<readonly Target[]> {
  const changes = new OneOfEach<Target>();
  const offer = ({ path, before, after }: Difference): void => {
    const [file, kind] = after ? [after, "file" as const] : [before, "deleted" as const];
    if (file?.kind === "file" && file.size <= wholeBytesMax)
      changes.offer(`${kind} ${before?.kind} ${randomInt(3)}`, { kind, path, file });
  };
  const read = async (height: number): Promise<void> => {
    const roots = { before: (await client.head(height)).trees, after: head.trees };
    let groups = 0;
    for await (const group of streamDifferences(client, roots)) {
      for (const difference of group) offer(difference);
      if (group.length > 0 && ++groups === countsMax.groups) return;
    }
  };
  // The hosts need not keep earlier heights.
  for (const back of [1, recentHeights])
    if (head.height > 1) await read(Math.max(1, head.height - back)).catch(() => undefined);
  return changes.items;
}
