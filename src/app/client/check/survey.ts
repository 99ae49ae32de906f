// Chooses, from the certified trees, the files that stand for what users download.

import { randomInt } from "node:crypto";
import { limits } from "../../../core/base/index.ts";
import {
  type Difference,
  type Entry,
  isPlainTreeName,
  type KeyRule,
  noticesTree,
} from "../../../core/mirror/index.ts";
import { sampleFiles } from "../audit/index.ts";
import { streamDifferences } from "../verify/index.ts";
import { viewOfState } from "../view/index.ts";
import { type Certified, entryAt, listAt } from "./certified.ts";
import { indexTargets, type PageRequest, pageOf, pageTargets } from "./client-requests.ts";
import { type IndexSearch, searchIndices, treeOf } from "./index-search.ts";
import {
  type File,
  isCurrent,
  isInternal,
  requestedPath,
  storedPath,
  type Target,
  wholeBytesMax,
  withChunks,
} from "./targets.ts";

/** What to request, and where the indices of repositories are. */
export interface Survey {
  readonly targets: readonly Target[];
  readonly indices: IndexSearch;
  /** The chosen pages that are too large to be targets. */
  readonly largePages: readonly PageRequest[];
}

/** Directory nodes that are read at each level. */
const width = 256;
/** Bounds on the kinds of files, on the directories below a link, and on the differences that are read. */
const countsMax = { kinds: 24, linkDepth: 8, groups: 8 };
/** A cache may have a copy from before this many updates. */
const recentHeights = 5;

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
  const format = /\.(deb|rpm|tgz|whl|metadata)$/.exec(path)?.slice(1) ?? [];
  // A reader may have only some trees.
  const tree = `tree ${treeOf(path)}`;
  if (size > wholeBytesMax) return ["huge"];
  if (size > wholeBytesMax / 8) return ["larger", ...format];
  if (size > limits.packedBlobBytesMax) return [tree, ...format];
  return [
    ...format,
    tree,
    ...(/[^\w./-]/.exec(path) ?? []).map((first) =>
      `escaped ${first}`.replace(/[^ -~]/, "non-ASCII"),
    ),
    ...(/\.(gz|xz|tgz)$/.test(path) ? ["compressed"] : []),
    ...(/\.(txt|html?|sh|md)$/.test(path) ? ["text"] : []),
  ];
}

/** Surveys a random part of the trees, whose size does not depend on theirs. Files that are taken down are left out. */
export async function survey(
  state: Certified,
  { trees, rules }: { readonly trees?: readonly string[]; readonly rules: readonly KeyRule[] },
): Promise<Survey> {
  const [small, large] = [new OneOfEach<Target>(), new OneOfEach<Target>()];
  const pages = new OneOfEach<PageRequest>();
  const links = new OneOfEach<string>();
  const isChosen = (path: string): boolean => {
    const [tree = ""] = path.split("/");
    const isListed = trees?.includes(tree) ?? true;
    return isPlainTreeName(tree) && tree !== noticesTree && isListed && !isInternal(path);
  };
  const onFile = (path: string, file: File): void => {
    const page = pageOf(path);
    if (page) pages.offer(`${treeOf(path)} ${page.kind} ${path.includes("@")}`, page);
    const chosen = file.size > limits.packedBlobBytesMax ? large : small;
    for (const kind of kindsOf(path, file)) chosen.offer(kind, { kind: "file", path, file });
  };
  const onEntry = (path: string, entry: Entry): void => {
    if (!isChosen(path)) return;
    if (entry.kind === "file") onFile(path, entry);
    if (entry.kind === "link") links.offer(`${randomInt(3)}`, path);
  };
  await sampleFiles(state.client, state.head.trees, { count: 0, width, trees, onEntry });
  const { indices, targets: ofIndices } = await indexTargets(
    state,
    await searchIndices(state, trees),
    rules,
  );
  const ofPages = await Promise.all(pages.items.map((page) => pageTargets(state, page)));
  const all = [
    ...ofIndices,
    ...(await Promise.all(links.items.map((link) => throughLink(state, link)))).flat(),
    ...(await recentChanges(state)).filter(({ path }) => isChosen(path)),
    ...ofPages.flatMap((found) => found ?? []),
    ...[small, large].flatMap(({ items }) => items),
  ];
  const notices = await viewOfState(state.client, state.head).notices();
  const paths = all.map(requestedPath);
  const targets: Target[] = [];
  for (const target of all.filter((one, i) => paths.indexOf(requestedPath(one)) === i))
    if (
      !("file" in target) ||
      (await notices.covering(storedPath(target), target.file.digest)).length === 0
    )
      targets.push(await withChunks(state, target));
  return { targets, indices, largePages: pages.items.filter((_, i) => !ofPages[i]) };
}

/** Returns a file that a request reaches through a link. A copy of an export may lack the links. */
async function throughLink(state: Certified, link: string): Promise<readonly Target[]> {
  let path = link;
  for (let depth = 0; depth < countsMax.linkDepth; depth++) {
    const file = await entryAt(state, path);
    if (file?.kind === "file") return isInternal(path) ? [] : [{ kind: "file", path, file }];
    const entries = await listAt(state, path);
    if (entries.length === 0) break;
    path += `/${entries[randomInt(entries.length)]?.name}`;
  }
  return [];
}

/** Returns a few files that were recently added, changed or deleted. A cache that ignores its rules gets those wrong. */
async function recentChanges(state: Certified): Promise<readonly Target[]> {
  const { client, head } = state;
  const changes = new OneOfEach<Target>();
  const offer = ({ path, before, after }: Difference): void => {
    const [file, kind] = after ? [after, "file" as const] : [before, "deleted" as const];
    if (file?.kind !== "file") return;
    const slot = file.size > wholeBytesMax ? "huge" : randomInt(3);
    changes.offer(`${kind} ${before?.kind} ${slot}`, { kind, path, file });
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
  // A link may lead to the path of a deleted file.
  const holds = await Promise.all(changes.items.map((target) => isCurrent(state, target)));
  return changes.items.filter((_, i) => holds[i]);
}
