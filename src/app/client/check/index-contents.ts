// Compares an index with the files beside it, as apt and dnf do when they download those.

import { randomInt } from "node:crypto";
import { isDigest } from "../../../core/base/index.ts";
import { linesOf, type Stanza } from "../../shared/import/index.ts";
import { unpack } from "../../shared/packages/index.ts";
import { viewOfState } from "../view/index.ts";
import { type Fault, type Index, readFile, rewriteCure } from "./index-file.ts";
import { type Certified, entryAt, isBehindLink } from "./survey.ts";

/** Bounds on the listed files that are looked up, and on the part of a list of packages that is read. */
const max = { lists: 400, packages: 50, textBytes: 8e6 };

/** A file that an index names. Only a SHA-256 is compared. */
interface Listed {
  readonly path: string;
  readonly digest: string | undefined;
}

type Presence = "right" | "absent" | "different";
type Compared = Readonly<Record<Presence, readonly Listed[]>>;

async function presenceOf(state: Certified, { path, digest }: Listed): Promise<Presence> {
  const entry = await entryAt(state, path);
  if (entry === undefined) return (await isBehindLink(state, path)) ? "right" : "absent";
  const isSame = entry.kind !== "file" || !digest || entry.digest === digest.toLowerCase();
  return isSame ? "right" : "different";
}

async function compare(state: Certified, listed: readonly Listed[]): Promise<Compared> {
  const found = await Promise.all(listed.map((one) => presenceOf(state, one)));
  const where = (presence: Presence): readonly Listed[] =>
    listed.filter((_, i) => found[i] === presence);
  return { right: where("right"), absent: where("absent"), different: where("different") };
}

/** Returns nothing for a name that leads elsewhere. */
function listedAt(
  directory: string,
  name: string | undefined,
  digest: string | undefined,
): readonly Listed[] {
  const path = name?.replace(/^(\.\/)+/, "") ?? "";
  const isInside = /^[^/].{0,1000}$/.test(path) && !/(^|\/)\.{0,2}(\/|$)|:\//.test(path);
  return isInside ? [{ path: `${directory}/${path}`, digest }] : [];
}

/** Returns why apt or dnf could not use the files that an index lists. */
export async function* contentFaults(state: Certified, index: Index): AsyncGenerator<Fault> {
  const lists = (index.release ? aptLists(index, index.release) : rpmLists(index)).slice(
    0,
    max.lists,
  );
  const next = rewriteCure(index);
  if (lists.length === 0)
    return yield { level: "refused", why: "it lists no packages with a SHA-256 or SHA-512", next };
  const { right, absent, different } = await compare(state, lists);
  const stemOf = ({ path }: Listed): string => path.replace(/\.\w{2,4}$/, "");
  const stems = new Set(right.map(stemOf));
  const lacking = absent.filter((one) => !stems.has(stemOf(one)));
  const isTotal = right.length === 0 || index.release === undefined;
  yield* mismatches({ different, absent: lacking }, index, { isTotal });
  const main = right.filter(({ path }) => /(Packages|primary\.xml)(\.(gz|xz|zst))?$/.test(path));
  const text = await readSome(state, main);
  if (text !== undefined) yield* packageFaults(state, index, text);
  else if (right.some(({ path }) => !path.includes("Sources")))
    yield {
      level: "unverified",
      why: "its lists of packages are too large, or in an unknown format",
      next: "install a package from it",
    };
}

function aptLists({ directory }: Index, release: Stanza): readonly Listed[] {
  const strong = linesOf(release, "SHA256");
  return (strong.length > 0 ? strong : linesOf(release, "SHA512")).flatMap((line) => {
    const [digest = "", , name = ""] = line.split(/\s+/);
    const isNeeded = /(^|\/)(Packages|Sources)(\.\w+)?$/.test(name);
    return isNeeded ? listedAt(directory, name, digest.length === 64 ? digest : undefined) : [];
  });
}

function rpmLists({ root, text }: Index): readonly Listed[] {
  return text.split(/<data\s/).flatMap((part) => {
    const isNeeded = /^type="(primary|filelists)"/.test(part);
    return isNeeded ? rpmEntry(root, part) : [];
  });
}

function rpmEntry(root: string, xml: string): readonly Listed[] {
  const [, digest] = /<checksum [^>]{0,40}?type="sha256"[^>]{0,40}>(\w{64})</.exec(xml) ?? [];
  return listedAt(root, /<location href="([^"&]+)"/.exec(xml)?.[1], digest);
}

/** A mirror of somebody else's archive may have only a selection of it. Such a mirror has no key of its own. */
function* mismatches(
  { different: [different], absent: [absent] }: Omit<Compared, "right">,
  index: Index,
  { isTotal }: { readonly isTotal: boolean },
): Generator<Fault> {
  const next = rewriteCure(index);
  if (different)
    yield { level: "refused", why: `it lists ${different.path}, which has other content`, next };
  if (!absent) return;
  const why = `it lists ${absent.path}, which is not published`;
  if (isTotal || index.isManaged) yield { level: "refused", why, next };
  else {
    const isOwn = index.rule !== undefined || index.keys.length > 0 || index.signed === undefined;
    yield {
      level: isOwn ? "doubtful" : "unverified",
      why,
      next: `${next}; after an import of a selection, this is intended`,
    };
  }
}

/** Returns the beginning of a random list that has packages; `undefined` if none can be read. */
async function readSome(state: Certified, lists: readonly Listed[]): Promise<string | undefined> {
  const first = randomInt(lists.length || 1);
  let text: string | undefined;
  for (const { path } of [...lists.slice(first), ...lists.slice(0, first)].slice(0, max.packages)) {
    const packed = await readFile(state, path);
    text = (packed && (await unpackStart(path, packed).catch(() => undefined))) ?? text;
    if (text) break;
  }
  return text;
}

async function unpackStart(path: string, packed: Buffer): Promise<string> {
  let text = "";
  for await (const piece of unpack(/\.(gz|xz|zst)$/.exec(path)?.[0] ?? "", packed)) {
    text += Buffer.from(piece).toString();
    if (text.length > max.textBytes) return text.slice(0, text.lastIndexOf("\n"));
  }
  return text;
}

async function* packageFaults(state: Certified, index: Index, text: string): AsyncGenerator<Fault> {
  const { root, release } = index;
  const parts = text.split(release ? "\n\n" : "<package ");
  const first = randomInt(Math.max(1, parts.length - max.packages));
  const aptEntry = (stanza: string): readonly Listed[] =>
    listedAt(root, /^Filename: (.+)$/m.exec(stanza)?.[1], /^SHA256: (\w{64})$/m.exec(stanza)?.[1]);
  const listed = parts
    .slice(first, first + max.packages)
    .flatMap((part) => (release ? aptEntry(part) : rpmEntry(root, part)));
  const { right, absent, different } = await compare(state, listed);
  const notices = await viewOfState(state.client, state.head).notices();
  const missing: Listed[] = [];
  for (const one of absent)
    if (!isDigest(one.digest) || (await notices.covering(one.path, one.digest)).length === 0)
      missing.push(one);
  const top = missing[0]?.path.slice(root.length + 1).split("/", 1)[0];
  const isTotal = right.length === 0 && (await entryAt(state, `${root}/${top}`)) === undefined;
  yield* mismatches({ different, absent: missing }, index, { isTotal });
}
