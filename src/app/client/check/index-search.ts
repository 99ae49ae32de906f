// Finds the repositories of apt and dnf in the certified trees. It says where it has not looked.

import { type Entry, isPlainTreeName, noticesTree } from "../../../core/mirror/index.ts";
import { sampleFiles } from "../audit/index.ts";
import { type Certified, entryAt, listAt } from "./certified.ts";

export interface IndexSearch {
  /** The directories that have an index, or should have one: suites, flat repositories, and `repodata`. */
  readonly directories: readonly string[];
  /** The trees that may have others. */
  readonly partlySearched: readonly string[];
}

/** Bounds: on the trees, on the directory nodes at each level of one, and on the directories that are tried and chosen. */
const max = { trees: 64, width: 1024, tried: 1024, chosen: 32, suiteDepth: 4 };

export const treeOf = (path: string): string => path.replace(/\/.*/s, "");

export const shuffled = <T>(items: Iterable<T>): readonly T[] =>
  Array.from(items, (item) => ({ item, key: Math.random() }))
    .sort((a, b) => a.key - b.key)
    .map(({ item }) => item);

/** Returns the first item of each group, then the second, and so on. */
export const interleaved = <T>(groups: readonly (readonly T[])[]): readonly T[] =>
  groups
    .flatMap((group) => group.map((item, rank) => ({ item, rank })))
    .sort((a, b) => a.rank - b.rank)
    .map(({ item }) => item);

/** Searches each tree by itself, so that a large one hides nothing in another. */
export async function searchIndices(
  state: Certified,
  only: readonly string[] | undefined,
): Promise<IndexSearch> {
  const trees = shuffled(await state.client.list(state.head.trees))
    .map(({ name }) => name)
    .filter((name) => isPlainTreeName(name) && name !== noticesTree)
    .filter((name) => only?.includes(name) ?? true);
  const partly = new Set(trees.slice(max.trees));
  const groups: (readonly string[])[] = [];
  for (const tree of trees.slice(0, max.trees)) {
    const search = new TreeSearch(state);
    groups.push(...(await search.run(tree)));
    if (search.isPartial) partly.add(tree);
  }
  // Each repository has a suite before any has two.
  const all = interleaved(shuffled(groups).map(shuffled));
  for (const path of all.slice(max.chosen)) partly.add(treeOf(path));
  return { directories: all.slice(0, max.chosen), partlySearched: [...partly].sort() };
}

class TreeSearch {
  isPartial = false;
  readonly #state: Certified;
  #tried = 0;

  constructor(state: Certified) {
    this.#state = state;
  }

  /** Returns the directories of each repository. */
  async run(tree: string): Promise<readonly (readonly string[])[]> {
    const places = new Set<string>();
    const onEntry = (path: string, { kind }: Entry): void => {
      const isFlat = kind !== "directory" && /\/(In)?Release$/.test(path);
      const isPlace = isFlat || (kind !== "file" && /\/(dists|repodata)$/.test(path));
      if (isPlace && this.#mayTry()) places.add(isFlat ? path.replace(/\/\w+$/, "") : path);
    };
    const { isEstimate } = await sampleFiles(this.#state.client, this.#state.head.trees, {
      count: 0,
      width: max.width,
      trees: [tree],
      onEntry,
      isSkipped: (path) => /\/(dists|repodata|pool)$/.test(path),
    });
    this.isPartial ||= isEstimate;
    // The usual places are tried even if the search has left them out.
    for (const place of [`${tree}/dists`, `${tree}/repodata`])
      if (await entryAt(this.#state, place)) places.add(place);
    return Promise.all(
      [...places].map((place) => (place.endsWith("/dists") ? this.#suitesAt(place, 0) : [place])),
    );
  }

  #mayTry(): boolean {
    const isAllowed = ++this.#tried <= max.tried;
    this.isPartial ||= !isAllowed;
    return isAllowed;
  }

  /** Returns the suites at or below a path in `dists`. A link that leads nowhere counts as one. */
  async #suitesAt(path: string, depth: number): Promise<readonly string[]> {
    if (!this.#mayTry()) return [];
    const entry = await entryAt(this.#state, path);
    if (entry?.kind !== "directory") return entry ? [] : [path];
    const entries = await listAt(this.#state, path);
    const has = (pattern: RegExp): boolean => entries.some(({ name }) => pattern.test(name));
    if (depth > 0 && has(/^(In)?Release$/)) return [path];
    // This is a component, so its suite has no index.
    if (depth > 1 && has(/^(binary-.+|source)$/)) return [path.replace(/\/[^/]+$/, "")];
    const below = entries.filter((one) => one.entry.kind !== "file");
    const isCut = depth === max.suiteDepth && below.length > 0;
    this.isPartial ||= isCut || entries.length < entry.count;
    if (isCut) return [];
    const suites = below.map(({ name }) => this.#suitesAt(`${path}/${name}`, depth + 1));
    return [...new Set((await Promise.all(suites)).flat())];
  }
}
