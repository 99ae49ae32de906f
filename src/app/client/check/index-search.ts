// Finds the repositories of apt and dnf in the certified trees. It says where it has not looked.

import { type Entry, isPlainTreeName, noticesTree } from "../../../core/mirror/index.ts";
import { markerDirectory } from "../../shared/repository-layout/index.ts";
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

const listsDirectory = /^(binary-.+|source)$/;

/** Bound: a constant. */
const placesOfFormats = new Map([
  ["apt", "dists"],
  ["rpm", "repodata"],
]);

/** Returns the `dists`, the `repodata` or the flat repository that an entry is, or shows to be needed. */
function placeOf(path: string, { kind }: Entry): string | undefined {
  const [directory = "", name = ""] = path.split(/\/(?=[^/]*$)/);
  if (directory.endsWith(`/${markerDirectory}`)) {
    const place = placesOfFormats.get(name);
    return place && directory.slice(0, -markerDirectory.length) + place;
  }
  if (name === "dists" || name === "repodata") return kind === "file" ? undefined : path;
  const isIndex = kind !== "directory" && (name === "Release" || name === "InRelease");
  return isIndex && !path.includes("/dists/") ? directory : undefined;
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
    const onEntry = (path: string, entry: Entry): void => {
      const place = placeOf(path, entry);
      if (place !== undefined && !places.has(place) && this.#mayTry()) places.add(place);
    };
    const { isEstimate } = await sampleFiles(this.#state.client, this.#state.head.trees, {
      count: 0,
      width: max.width,
      trees: [tree],
      onEntry,
      // The packages of an apt repository.
      isSkipped: (path) => path.endsWith("/pool") && places.has(path.replace(/pool$/, "dists")),
    });
    this.isPartial ||= isEstimate;
    // The usual places are tried even if the search has left them out.
    for (const name of ["dists", "repodata", `${markerDirectory}/apt`, `${markerDirectory}/rpm`]) {
      const entry = await entryAt(this.#state, `${tree}/${name}`);
      const place = entry && placeOf(`${tree}/${name}`, entry);
      if (place) places.add(place);
    }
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
  async #suitesAt(path: string, depth: number, isInSuite = false): Promise<readonly string[]> {
    if (!this.#mayTry()) return [];
    const entry = await entryAt(this.#state, path);
    if (entry?.kind !== "directory") return entry || isInSuite ? [] : [path];
    const entries = await listAt(this.#state, path);
    const has = (pattern: RegExp): boolean => entries.some(({ name }) => pattern.test(name));
    const isSuite = depth > 0 && has(/^(In)?Release$/);
    // This is a component, whose suite must have an index.
    if (!isSuite && depth > 1 && has(listsDirectory))
      return isInSuite ? [] : [path.replace(/\/[^/]+$/, "")];
    this.isPartial ||= entries.length < entry.count;
    const below = entries
      .filter(
        ({ name, entry: { kind } }) =>
          kind !== "file" && name !== "by-hash" && !(isSuite && listsDirectory.test(name)),
      )
      .map(({ name }) => `${path}/${name}`);
    const suites = await this.#suitesAmong(below, depth + 1, isSuite || isInSuite);
    return isSuite ? [...new Set([path, ...suites])] : suites;
  }

  async #suitesAmong(
    paths: readonly string[],
    depth: number,
    isInSuite: boolean,
  ): Promise<readonly string[]> {
    const isCut = depth > max.suiteDepth && paths.length > 0;
    this.isPartial ||= isCut;
    const suites = isCut ? [] : paths.map((path) => this.#suitesAt(path, depth, isInSuite));
    return [...new Set((await Promise.all(suites)).flat())];
  }
}
