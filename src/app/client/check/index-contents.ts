// Compares an index with the files beside it, as apt and dnf do when they download those.

import { createHash, randomInt } from "node:crypto";
import { posix } from "node:path";
import { isDigest } from "../../../core/base/index.ts";
import { type Entry, resolveLinkTarget } from "../../../core/mirror/index.ts";
import { linesOf, type Stanza } from "../../shared/import/index.ts";
import { unpack } from "../../shared/packages/index.ts";
import { viewOfState } from "../view/index.ts";
import { type Certified, entryAt } from "./certified.ts";
import { directoriesAbove, type Fault, type Index, readFile, rewriteCure } from "./index-file.ts";

/** Bounds on the listed files that are looked up, and on the part of a list of packages that is read. */
const max = { lists: 4096, packages: 50, textBytes: 8e6 };

/** A file that an index names, relative to some directory. */
interface Listed {
  readonly name: string;
  readonly size: string | undefined;
  readonly sha256: string | undefined;
  /** Whether the tools fail without it in their default settings. */
  readonly isNeeded: boolean;
}

/** `unknown`: it is on another server, or has the right size and no SHA-256. */
type Presence = "right" | "unknown" | "absent" | "withheld" | "different";
type Found = Listed & { readonly path: string; readonly presence: Presence };

async function find(state: Certified, directory: string, listed: Listed): Promise<Found> {
  const [tree, ...names] = directory.split("/");
  const inside = listed.name.includes("://") ? undefined : resolveLinkTarget(names, listed.name);
  if (inside === undefined) return { ...listed, path: listed.name, presence: "unknown" };
  const path = [tree, ...inside].join("/");
  return { ...listed, path, presence: presenceOf(await entryAt(state, path), listed) };
}

function presenceOf(entry: Entry | undefined, { size, sha256 }: Listed): Presence {
  if (entry?.kind !== "file") return "absent";
  if (size !== undefined && Number(size) !== entry.size) return "different";
  if (sha256 === undefined) return "unknown";
  return entry.digest === sha256.toLowerCase() ? "right" : "different";
}

const findAll = (
  state: Certified,
  directory: string,
  listed: readonly Listed[],
): Promise<readonly Found[]> => Promise.all(listed.map((one) => find(state, directory, one)));

const isPresent = ({ presence }: Found): boolean => presence === "right" || presence === "unknown";
const stemOf = ({ name }: Listed): string => name.replace(/\.(gz|xz|zst|bz2|lzma|lz4)$/, "");
const listsOf = ({ release, text }: Index): readonly Listed[] =>
  release ? aptLists(release) : rpmLists(text);

/** Returns the paths of the listed files that the tools need. */
export function neededLists(index: Index): readonly string[] {
  const directory = index.release ? index.directory : index.root;
  const needed = listsOf(index).filter(({ isNeeded }) => isNeeded);
  const isByHash = /^Acquire-By-Hash: *yes/im.test(index.text);
  return needed
    .slice(0, max.lists)
    .flatMap(({ name, sha256 }) => [
      `${directory}/${name}`,
      ...(isByHash && sha256
        ? [`${directory}/${name.replace(/[^/]+$/, "")}by-hash/SHA256/${sha256}`]
        : []),
    ]);
}

/** apt skips a list unless the index names it as apt spells it, and without compression too. */
function* unlistedFaults(lists: readonly Listed[], index: Index): Generator<Fault> {
  const misspelled = lists.filter(({ name }) => name !== posix.normalize(name));
  if (misspelled[0] !== undefined)
    yield {
      level: misspelled.length === lists.length ? "refused" : "doubtful",
      why: `it lists ${misspelled[0].name}, but apt looks for ${posix.normalize(misspelled[0].name)}`,
      next: rewriteCure(index),
    };
  const names = new Set(lists.map(({ name }) => name));
  const skipped = lists.filter((one) => !names.has(stemOf(one)));
  if (skipped[0] === undefined) return;
  yield {
    level: skipped.length === lists.length ? "refused" : "doubtful",
    why: `it lists ${skipped[0].name}, but not ${stemOf(skipped[0])}, so apt skips it`,
    next: `keep the uncompressed list while the index is generated; ${rewriteCure(index)}`,
  };
}

/** Returns why apt or dnf could not use the files that an index lists, or why that is not known. */
export async function* contentFaults(state: Certified, index: Index): AsyncGenerator<Fault> {
  const { release, directory, root } = index;
  const lists = listsOf(index);
  const isOfPackages = ({ name }: Listed): boolean =>
    /(Packages|Sources|primary\.xml)[.\w]*$/.test(name);
  if (!lists.some(isOfPackages)) {
    const why = "it lists no packages with a SHA-256 or SHA-512";
    // Outside `dists`, a signed file of that name need not be an index.
    const isIndex = root !== directory || /^(SHA\d+|MD5Sum):/m.test(index.text);
    return yield { level: isIndex ? "refused" : "unverified", why, next: rewriteCure(index) };
  }
  if (release) yield* unlistedFaults(lists.filter(isOfPackages), index);
  if (lists.length > max.lists) yield unverified("it lists too many files to compare them all");
  const published = await findAll(state, release ? directory : root, lists.slice(0, max.lists));
  const found = await Promise.all(
    published.map(
      async (one): Promise<Found> =>
        (await isTakenDown(state, one)) ? { ...one, presence: "withheld" } : one,
    ),
  );
  const present = found.filter(isPresent);
  // apt needs each list in only one of its compressions.
  const stems = new Set(release ? present.map(stemOf) : []);
  const wanted = found.filter(
    (one) => isPresent(one) || one.presence === "different" || !stems.has(stemOf(one)),
  );
  yield* mismatches(wanted, index, { isTotal: !release || !present.some(isOfPackages) });
  const binaries = present.filter((one) => isOfPackages(one) && !one.name.includes("Sources"));
  const readable = binaries.filter(({ name }) => /(Packages|\.xml|\.gz|\.xz|\.zst)$/.test(name));
  // apt prefers a compressed list.
  const isPreferred = (one: Found): boolean =>
    !readable.some((other) => other !== one && stemOf(other) === one.name);
  const list = await readSome(state, readable.filter(isPreferred));
  if (list !== undefined) {
    yield* unpackedFaults(list, lists, index);
    yield* packageFaults(state, index, list.text);
  } else if (binaries.length > 0)
    yield unverified("its lists of packages are too large, or in an unknown format");
}

const unverified = (why: string): Fault => ({
  level: "unverified",
  why,
  next: "install a package from it",
});

/** apt downloads no listed `Release`, and falls back from differences to the whole list. */
function aptLists(release: Stanza): readonly Listed[] {
  const strong = linesOf(release, "SHA256");
  return (strong.length > 0 ? strong : linesOf(release, "SHA512")).flatMap((line) => {
    const [digest = "", size, name = ""] = line.split(/\s+/);
    if (/(^|\/)(In)?Release$|\.diff\//.test(name)) return [];
    const isNeeded =
      /(^|\/)(Packages|Sources|Translation-en|Commands-\w+|Components-\w+\.yml)(\.\w+)?$/.test(
        name,
      );
    return { name, size, sha256: digest.length === 64 ? digest : undefined, isNeeded };
  });
}

/** Which files dnf downloads depends on its build, so only those that none needs are optional. */
function rpmLists(text: string): readonly Listed[] {
  return text.split(/<data\s/).flatMap((part) => {
    const isNeeded = !/^type="(other|other_zck|\w+_db)"/.test(part);
    return rpmEntry(part, /<size>(\d+)</.exec(part)?.[1]).map((one) => ({ ...one, isNeeded }));
  });
}

function rpmEntry(xml: string, size: string | undefined): readonly Listed[] {
  const [, sha256] = /<checksum [^>]{0,40}?type="sha256"[^>]{0,40}>(\w{64})</.exec(xml) ?? [];
  const [location = ""] = /<location [^>]{0,2000}/.exec(xml) ?? [];
  const [, base = ""] = /xml:base="([^"]+)"/.exec(location) ?? [];
  const [, href] = /href="([^"]+)"/.exec(location) ?? [];
  const name = base + href?.replaceAll("&amp;", "&");
  return href === undefined ? [] : [{ name, size, sha256, isNeeded: true }];
}

function aptEntry(stanza: string): readonly Listed[] {
  const [name, size, sha256] = ["Filename", "Size", "SHA256"].map((field) =>
    new RegExp(`^${field}: *(\\S.*)$`, "im").exec(stanza)?.[1]?.trim(),
  );
  return name === undefined ? [] : [{ name, size, sha256, isNeeded: true }];
}

async function isTakenDown(state: Certified, { path, sha256 }: Found): Promise<boolean> {
  const notices = await viewOfState(state.client, state.head).notices();
  return isDigest(sha256) && (await notices.covering(path, sha256)).length > 0;
}

const withheld = ({ path, isNeeded }: Found): Fault => ({
  level: isNeeded ? "refused" : "unverified",
  why: `it lists ${path}, which is taken down`,
  next: "publish an index without that file, or lift its takedown; see: smalti takedown ls",
});

/** A mirror of somebody else's archive may have only a selection of it. Such a mirror has no key of its own. */
function* mismatches(
  found: readonly Found[],
  index: Index,
  { isTotal }: { readonly isTotal: boolean },
): Generator<Fault> {
  const next = rewriteCure(index);
  const isOwn =
    index.rule !== undefined ||
    index.keys.some(({ isAbove }) => !isAbove) ||
    index.signed === undefined;
  const absence = ({ path, isNeeded }: Found): Fault => {
    const why = `it lists ${path}, which is not published`;
    if (index.isManaged || (isNeeded && isTotal)) return { level: "refused", why, next };
    const level = isNeeded && isOwn ? "doubtful" : "unverified";
    return { level, why, next: `${next}; after an import of a selection, this is intended` };
  };
  const faults: Readonly<Record<Presence, (one: Found) => Fault | undefined>> = {
    right: () => undefined,
    unknown: ({ path }) => unverified(`it lists ${path} without a SHA-256, or on another server`),
    absent: absence,
    withheld,
    different: ({ path, isNeeded }) => ({
      level: isNeeded ? "refused" : "doubtful",
      why: `it lists ${path}, which has other content`,
      next,
    }),
  };
  yield* found.flatMap((one) => faults[one.presence](one) ?? []);
}

/** The beginning of a list of packages. */
interface ListText extends Found {
  readonly text: string;
  /** The SHA-256 of the unpacked list, if it was read to its end. */
  readonly digest: string | undefined;
}

/** Reads a random list that has packages; `undefined` if none can be read. */
async function readSome(state: Certified, lists: readonly Found[]): Promise<ListText | undefined> {
  const first = randomInt(lists.length || 1);
  let read: ListText | undefined;
  for (const list of [...lists.slice(first), ...lists.slice(0, first)].slice(0, max.packages)) {
    const packed = await readFile(state, list.path);
    read = (packed && (await unpackStart(list, packed).catch(() => undefined))) ?? read;
    if (read?.text) break;
  }
  return read;
}

async function unpackStart(list: Found, packed: Buffer): Promise<ListText> {
  const hash = createHash("sha256");
  let text = "";
  for await (const piece of unpack(/\.(gz|xz|zst)$/.exec(list.path)?.[0] ?? "", packed)) {
    text += Buffer.from(piece).toString();
    hash.update(piece);
    if (text.length > max.textBytes)
      return { ...list, text: text.slice(0, text.lastIndexOf("\n")), digest: undefined };
  }
  return { ...list, text, digest: hash.digest("hex") };
}

/** apt compares a list that it has unpacked with the entry of the uncompressed one. */
function* unpackedFaults(list: ListText, lists: readonly Listed[], index: Index): Generator<Fault> {
  const expected = lists.find(({ name }) => name === stemOf(list))?.sha256?.toLowerCase();
  if (expected === undefined || list.digest === undefined || list.digest === expected) return;
  const why = `${list.path} unpacks to another list than ${stemOf(list)}`;
  yield { level: "refused", why, next: rewriteCure(index) };
}

/** The names in a flat repository are relative to the URL in the user's source, which may be any directory above it. */
function basesOf({ root, directory }: Index): readonly string[] {
  return root === directory ? [root, ...directoriesAbove(root)] : [root];
}

async function* packageFaults(state: Certified, index: Index, text: string): AsyncGenerator<Fault> {
  const { root, release } = index;
  const parts = text.split(release ? "\n\n" : "<package ");
  const first = randomInt(Math.max(1, parts.length - max.packages + 1));
  const listed = parts
    .slice(first, first + max.packages)
    .flatMap((part) =>
      release ? aptEntry(part) : rpmEntry(part, /<size package="(\d+)"/.exec(part)?.[1]),
    );
  const attempts = await Promise.all(basesOf(index).map((base) => findAll(state, base, listed)));
  const isThere = ({ presence }: Found): boolean => presence !== "absent";
  const found = attempts.find((one) => one.some(isThere)) ?? attempts[0] ?? [];
  // A suite that lies outside `dists` is reached through a link, from an unknown root.
  if (root === index.directory && index.text.includes("/binary-") && !found.some(isThere))
    return yield unverified("its packages lie in no directory above it");
  const wanted: Found[] = [];
  for (const one of found)
    if (await isTakenDown(state, one)) yield { ...withheld(one), level: "doubtful" };
    else wanted.push(one);
  const top = wanted[0]?.path.slice(root.length + 1).split("/", 1)[0];
  const isTotal = !found.some(isThere) && (await entryAt(state, `${root}/${top}`)) === undefined;
  yield* mismatches(wanted, index, { isTotal });
}
