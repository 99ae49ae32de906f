// The requests that apt, dnf, npm and pip make before a package. `repository-guide.test.ts` compares them with real ones.

import { sha256 } from "../../../core/crypto/index.ts";
import type { KeyRule } from "../../../core/mirror/index.ts";
import { keyFileName, markerDirectory } from "../../shared/repository-layout/index.ts";
import { type Certified, entryAt } from "./certified.ts";
import { neededLists } from "./index-contents.ts";
import { type Index, isRpmDirectory, readIndex } from "./index-file.ts";
import { type IndexSearch, interleaved, shuffled, treeOf } from "./index-search.ts";
import { containsKey } from "./index-signature.ts";
import { packumentDifference } from "./packuments.ts";
import { type File, servedFile, storedPath, type Target, wholeBytesMax } from "./targets.ts";
import { pipTypes } from "./user-request.ts";

/** What is downloaded for all indices together. */
const indexBudget = { files: 192, bytes: 32 * 1024 * 1024 };

/** The page that pip or npm requests before a file. */
export function pageOf(path: string): PageRequest | undefined {
  const [, project, name] =
    /^(.*\/simple\/[^/]+)\/index\.html$|^(.*)\/-\/[^/]+\.tgz$/.exec(path) ?? [];
  if (project !== undefined) return { kind: "project", path: project };
  return name === undefined ? undefined : { kind: "packument", path: name };
}

/** The request for a page. */
export interface PageRequest {
  readonly kind: "project" | "packument";
  readonly path: string;
}

/** Returns the target for a page, unless that is absent, and the redirect that leads to it; `undefined` if it is too large. */
export async function pageTargets(
  state: Certified,
  page: PageRequest,
): Promise<readonly Target[] | undefined> {
  const file = await entryAt(state, storedPath(page));
  if (file?.kind !== "file") return [];
  if (file.size > wholeBytesMax / 2) return undefined;
  const compare = (served: Buffer, type: string): Promise<string | undefined> =>
    page.kind === "packument"
      ? packumentDifference(state, { ...page, file }, served)
      : projectDifference(state, { ...page, file }, { served, type });
  const target = { ...page, file, compare, fileAt: (path: string) => servedFile(state, path) };
  const via = await redirectTo(state, page);
  return via ? [target, { ...target, via }] : [target];
}

/** pip reads either form of a project's page, and tells them apart by their media type. */
async function projectDifference(
  state: Certified,
  { path, file }: { readonly path: string; readonly file: File },
  { served, type }: { readonly served: Buffer; readonly type: string },
): Promise<string | undefined> {
  const digest = sha256(served);
  const isHtml = digest === file.digest;
  const json = isHtml ? undefined : await entryAt(state, `${path}/index.json`);
  if (!isHtml && !(json?.kind === "file" && json.digest === digest))
    return "it is not the published page";
  const usable: readonly string[] = isHtml ? pipTypes.html : pipTypes.json;
  return usable.some((one) => type.toLowerCase().startsWith(one))
    ? undefined
    : `its Content-Type is ${type || "missing"}, and pip needs ${usable.at(-1)}`;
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
  return [...stored, { kind: "key", path, accepts }];
}

/** Those commands lead npm and pip to a page through a redirect, if smalti writes the repository. */
async function redirectTo(
  state: Certified,
  { kind, path }: PageRequest,
): Promise<string | undefined> {
  const [, base = "", name = ""] = /^(.*?)\/((?:@[^/]+\/)?[^/]+)$/.exec(path) ?? [];
  const [root, format] =
    kind === "project" ? [base.replace(/\/simple$/, ""), "python"] : [base, "npm"];
  const marker = await entryAt(state, `${root}/${markerDirectory}/${format}`);
  return marker && `${base}/.or/.get/${name}`;
}
