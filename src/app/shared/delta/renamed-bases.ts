import { type Digest, runToEnd, type Steps } from "../../../core/base/index.ts";
import type { Change, Difference } from "../../../core/mirror/index.ts";

/** A smaller file is not worth the requests that a wrong guess costs, bytes. */
const renamedBytesMin = 4 * 1024 * 1024;
/** Most files of an update for which a base is guessed. */
const guessesMax = 256;
/** How many of the last numbers in a path are counted down. */
const numbersMax = 3;

const shapeOf = (path: string): string => path.replaceAll(/\d+/g, "0");

/** Returns the paths in which one of the last numbers is lower by one, the last number first. */
function predecessorsOf(path: string): readonly string[] {
  const numbers = [...path.matchAll(/\d{1,15}/g)].filter(([digits]) => Number(digits) > 0);
  return numbers
    .slice(-numbersMax)
    .reverse()
    .flatMap(({ 0: digits, index }) => {
      const lower = String(Number(digits) - 1);
      return [...new Set([lower.padStart(digits.length, "0"), lower])].map(
        (text) => path.slice(0, index) + text + path.slice(index + digits.length),
      );
    });
}

/**
 * Guesses the earlier version of each large file at a new path, as `image-1.2.iso` for `image-1.3.iso`: the file whose
 * path has one number lower by one, or else the only removed file whose path differs just in its numbers. Publishers
 * and hosts use this one rule, so they agree without a message. `before` gives the content of a path before the update.
 */
export function renamedBases(
  changes: readonly Change[],
  before: (path: string) => Digest | undefined,
): Map<Digest, Digest> {
  return runToEnd(findingRenamedBases(changes, before));
}

/** {@link renamedBases} in steps. */
export function* findingRenamedBases(
  changes: readonly Change[],
  before: (path: string) => Digest | undefined,
): Steps<Map<Digest, Digest>> {
  const bases = new Map<Digest, Digest>();
  const large = changes.filter(({ leaf }) => leaf?.kind === "file" && leaf.size >= renamedBytesMin);
  if (large.length === 0) return bases;
  const removed = new Map<string, string | undefined>();
  for (const { path } of changes.filter(({ leaf }) => leaf === undefined)) {
    yield 1;
    const shape = shapeOf(path);
    removed.set(shape, removed.has(shape) ? undefined : path);
  }
  for (const { path, leaf } of large.slice(0, guessesMax)) {
    yield 2 * numbersMax;
    if (leaf?.kind !== "file" || before(path) !== undefined) continue;
    const base = [...predecessorsOf(path), removed.get(shapeOf(path)) ?? []]
      .flat()
      .map(before)
      .find(Boolean);
    if (base !== undefined && base !== leaf.digest) bases.set(leaf.digest, base);
  }
  return bases;
}

/**
 * Applies {@link renamedBases} to a list of differences that need not fit in memory. `lookUp` returns the content of
 * paths that are not in the list. Without `isDeleting`, the removals are not part of the update.
 */
export async function findRenamedBases(
  differences: Iterable<Difference>,
  {
    isDeleting,
    lookUp,
  }: {
    readonly isDeleting: boolean;
    readonly lookUp: (paths: readonly string[]) => Promise<(path: string) => Digest | undefined>;
  },
): Promise<ReadonlyMap<Digest, Digest>> {
  const large: Difference[] = [];
  for (const difference of differences) {
    const { after } = difference;
    const isLarge = after?.kind === "file" && after.size >= renamedBytesMin;
    if (isLarge && large.push(difference) === guessesMax) break;
  }
  const added = large.flatMap(({ path, before }) => (before?.kind === "file" ? [] : [path]));
  if (added.length === 0) return new Map();
  const predecessors = new Set(added.flatMap(predecessorsOf));
  const { known, removed } = findRelated(
    differences,
    predecessors,
    new Set(isDeleting ? added.map(shapeOf) : []),
  );
  const listed = new Map(
    [...large, ...known, ...removed].map(({ path, before }) => [path, before]),
  );
  const unchanged = await lookUp([...predecessors].filter((path) => !listed.has(path)));
  const changes = [...large, ...removed].map(
    ({ path, after }) => ({ path, leaf: after, expect: "anything" }) as const,
  );
  return renamedBases(changes, (path) => {
    if (!listed.has(path)) return unchanged(path);
    const leaf = listed.get(path);
    return leaf?.kind === "file" ? leaf.digest : undefined;
  });
}

/** Returns the differences at these paths, and up to two removals of each shape, which shows whether one is alone. */
function findRelated(
  differences: Iterable<Difference>,
  paths: ReadonlySet<string>,
  shapes: ReadonlySet<string>,
): { readonly known: readonly Difference[]; readonly removed: readonly Difference[] } {
  const known: Difference[] = [];
  const removed = new Map([...shapes].map((shape): [string, Difference[]] => [shape, []]));
  for (const difference of differences) {
    if (paths.has(difference.path)) known.push(difference);
    const similar =
      difference.after === undefined ? removed.get(shapeOf(difference.path)) : undefined;
    if (similar !== undefined && similar.length < 2) similar.push(difference);
  }
  return { known, removed: [...removed.values()].flat() };
}
