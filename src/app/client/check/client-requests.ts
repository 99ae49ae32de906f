// The requests that apt, dnf, npm and pip make before a package. `repository-guide.test.ts` compares them with real ones.

import { unescape as decodePercent } from "node:querystring";
import type { KeyRule } from "../../../core/mirror/index.ts";
import { keyFileName, markerDirectory } from "../../shared/repository-layout/index.ts";
import { type Certified, entryAt } from "./certified.ts";
import { neededLists } from "./index-contents.ts";
import { type Index, isRpmDirectory, readFile, readIndex } from "./index-file.ts";
import { type IndexSearch, interleaved, shuffled, treeOf } from "./index-search.ts";
import { containsKey } from "./index-signature.ts";
import { isCurrent, type Target, wholeBytesMax } from "./targets.ts";

/** What is downloaded for all indices together. */
const indexBudget = { files: 192, bytes: 32 * 1024 * 1024 };

/** A page that lacks more versions than this is not examined further. */
const withheldMax = 1000;

/** Returns the names of the packages to which a page for pip or npm links. */
const filesIn = (page: Buffer | undefined): ReadonlySet<string> =>
  new Set(
    String(page)
      .split(/[/"'#?]/)
      .filter((word) => /^[^\s<>]{1,250}\.(tgz|whl|zip|tar\.\w+)$/.test(word))
      .map((word) => decodePercent(word)),
  );

/** The page that pip or npm requests before a file. */
export function pageOf(state: Certified, path: string): Target | undefined {
  const [, project, name] =
    /^(.*\/simple\/[^/]+)\/index\.html$|^(.*)\/-\/[^/]+\.tgz$/.exec(path) ?? [];
  const file = project ? path : `${name}/index.json`;
  const findMissing = async (served: Buffer): Promise<string | undefined> => {
    const missing = filesIn(await readFile(state, file)).difference(filesIn(served));
    for (const one of missing.values().take(withheldMax)) {
      // An export leaves out the versions that are taken down.
      const tarball = `${name}/-/${one}`;
      const entry = project ? undefined : await entryAt(state, tarball);
      if (
        entry?.kind !== "file" ||
        (await isCurrent(state, { kind: "file", path: tarball, file: entry }))
      )
        return one;
    }
    return undefined;
  };
  const hasChangedSince = async (height: number): Promise<boolean> => {
    // The hosts need not keep earlier heights.
    const head = await state.client.head(height).catch(() => state.head);
    const [then, now] = await Promise.all(
      [{ ...state, head }, state].map((one) => entryAt(one, file)),
    );
    return now?.kind === "file" && (then?.kind !== "file" || then.digest !== now.digest);
  };
  if (project !== undefined)
    return { kind: "project", path: project, findMissing, hasChangedSince };
  return name === undefined
    ? undefined
    : { kind: "packument", path: name, findMissing, hasChangedSince };
}

/** Returns the files that apt and dnf request to update from each index, as far as the budget allows. */
export async function indexTargets(
  state: Certified,
  search: IndexSearch,
  rules: readonly KeyRule[],
): Promise<{ readonly targets: readonly Target[]; readonly indices: IndexSearch }> {
  const requestsIn = async (directory: string): Promise<readonly (string | Target)[]> => {
    // The probe of indices says why one cannot be read.
    const index = await readIndex(state, directory, rules).catch(() => undefined);
    const names = isRpmDirectory(directory)
      ? ["repomd.xml", "repomd.xml.asc"]
      : ["InRelease", "Release", "Release.gpg"];
    return [
      ...names.map((name) => `${directory}/${name}`),
      ...(index ? [...keyRequests(index), ...shuffled(neededLists(index))] : []),
    ];
  };
  const groups = await Promise.all(search.directories.map(requestsIn));
  const targets: Target[] = [];
  const partly = new Set(search.partlySearched);
  let bytes = 0;
  for (const request of new Set(interleaved(groups))) {
    const isAllowed = targets.length < indexBudget.files && bytes < indexBudget.bytes;
    if (!isAllowed) partly.add(treeOf(pathOf(request)));
    const found = isAllowed ? await requiredTargets(state, request) : [];
    targets.push(...found);
    for (const one of found) bytes += "file" in one ? Math.min(one.file.size, wholeBytesMax) : 0;
  }
  return { targets, indices: { ...search, partlySearched: [...partly].sort() } };
}

const pathOf = (request: string | Target): string =>
  typeof request === "string" ? request : request.path;

async function requiredTargets(
  state: Certified,
  path: string | Target,
): Promise<readonly Target[]> {
  if (typeof path !== "string") return [path];
  const file = await entryAt(state, path);
  if (file?.kind === "file") return [{ kind: "file", path, file, isRequired: true }];
  const isTriedFirst = path.endsWith("/InRelease");
  return file === undefined && isTriedFirst ? [{ kind: "absent", path }] : [];
}

/** The commands that a repository shows its users take the key from beside the index, where hosts generate it. */
function keyRequests({
  directory,
  isManaged,
  signed,
  rule,
  keys,
}: Index): readonly (string | Target)[] {
  const stored = keys.map(({ path }) => path);
  const path = `${directory}/${keyFileName}`;
  const isGenerated = isManaged && signed && /\/(dists\/[^/]+|repodata)$/.test(directory);
  if (!isGenerated || stored.includes(path) || !(rule || keys[0])) return stored;
  const accepts = (body: Buffer): boolean =>
    rule ? containsKey(body, rule) : keys.some(({ bytes }) => bytes.equals(body));
  return [...stored, { kind: "generated", path, accepts }];
}

/** Those commands lead npm and pip to a page through a redirect, if smalti writes the repository. */
export async function redirectTo(
  state: Certified,
  { kind, path }: Target,
): Promise<readonly Target[]> {
  const isPython = kind === "project";
  const [, base = "", name = ""] = /^(.*?)\/((?:@[^/]+\/)?[^/]+)$/.exec(path) ?? [];
  const root = isPython ? base.replace(/\/simple$/, "") : base;
  if (
    (await entryAt(state, `${root}/${markerDirectory}/${isPython ? "python" : "npm"}`)) ===
    undefined
  )
    return [];
  return [
    {
      kind: "generated",
      path: `${base}/.or/.get/${name}${isPython ? "/" : ""}`,
      agent: isPython ? "pip/0 (smalti)" : "npm/0 (smalti)",
      accepts: (body) => body.length > 0,
    },
  ];
}
