import { type Digest, limits } from "../../../core/base/index.ts";
import {
  type Entry,
  isCovered,
  type KeyRule,
  type SigningRule,
  signatureLinks,
} from "../../../core/mirror/index.ts";
import { fetchDescents, type MirrorClient } from "../verify/index.ts";
import { isTextFormat } from "./rule-faults.ts";

/** Directories that are listed for one component of a pattern, and the entries that each may have. */
const directoriesMax = 32;
const entriesMax = 4096;

interface Found {
  readonly path: string;
  readonly entry: Entry;
}

/** A published tree, and its rules once the new ones are added. */
interface SurveyedTree {
  readonly client: MirrorClient;
  readonly top: Entry;
  readonly rules: readonly KeyRule[];
}

/**
 * Samples the published entries that a rule names. Returns why the writers cannot sign one of them; `undefined` if the
 * sample shows no obstacle.
 */
export async function findObstacle(
  rule: SigningRule,
  { client, top, rules }: SurveyedTree,
): Promise<string | undefined> {
  let level: readonly Found[] = [{ path: "", entry: top }];
  // `**` also matches no directory at all, which is enough for a sample.
  const names = rule.path.filter((name, i) => name !== "**" || i === rule.path.length - 1);
  for (const name of names) {
    const directories = level.flatMap(({ path, entry }) =>
      entry.kind === "directory" ? [{ path, ...entry }] : [],
    );
    const [first] = level;
    if (directories.length === 0 && first?.entry.kind === "link")
      return `${first.path} is a symbolic link to ${first.entry.target}, and rules do not follow links; name the real path`;
    level = (
      await Promise.all(
        directories.slice(0, directoriesMax).map((directory) => children(client, directory, name)),
      )
    ).flat();
  }
  const [first] = level;
  if (
    first !== undefined &&
    !rule.path.includes("**") &&
    level.every(({ entry }) => entry.kind === "directory")
  )
    return `${first.path} is a directory; end the pattern with /** to sign the files below it`;
  return level
    .filter(({ path }) => isCovered(rule, path))
    .map((found) => leafObstacle(found, rule, rules))
    .find((why) => why !== undefined);
}

async function children(
  client: MirrorClient,
  { path, root, count }: { readonly path: string; readonly root: Digest; readonly count: number },
  pattern: string,
): Promise<readonly Found[]> {
  const below = (name: string): string => (path === "" ? name : `${path}/${name}`);
  if (!pattern.includes("*")) {
    const entry = (await fetchDescents(client, root, [pattern])).get(pattern)?.entry;
    return entry === undefined ? [] : [{ path: below(pattern), entry }];
  }
  const entries = count > entriesMax ? [] : await client.list(root);
  return entries
    .filter(({ name }) => isCovered({ path: [pattern] }, name))
    .map(({ name, entry }) => ({ path: below(name), entry }));
}

function leafObstacle(
  { path, entry }: Found,
  { form }: SigningRule,
  rules: readonly KeyRule[],
): string | undefined {
  if (entry.kind === "link" && signatureLinks({ path, ...entry }, form, rules).size === 0)
    return `${path} is a symbolic link to ${entry.target}, which no rule signs; add a pattern for the target, or publish with --copy-links`;
  if (entry.kind !== "file") return undefined;
  if (form === "nix" && !path.endsWith(".narinfo"))
    return `${path} is not a .narinfo file; end the pattern with *.narinfo`;
  if (isTextFormat(form) && entry.size > limits.signedBytesMax)
    return `${path} has ${entry.size} bytes, and ${form} signs at most ${limits.signedBytesMax}; use --as minisign`;
  return undefined;
}

/** Whether a rule certainly names no file. It gives up, with false, in a large tree. */
export async function matchesNothing(
  rule: SigningRule,
  client: MirrorClient,
  top: Entry,
): Promise<boolean> {
  const queue: Found[] = [{ path: "", entry: top }];
  let listed = 0;
  for (const { path, entry } of queue) {
    if (entry.kind !== "directory") continue;
    const names = rule.path.slice(0, path === "" ? 1 : path.split("/").length + 1);
    if (++listed > 8 * directoriesMax || entry.count > entriesMax) return false;
    queue.push(
      ...(await children(
        client,
        { path, ...entry },
        names.includes("**") ? "*" : (names.at(-1) ?? ""),
      )),
    );
  }
  return !queue.some(({ path, entry }) => entry.kind !== "directory" && isCovered(rule, path));
}
