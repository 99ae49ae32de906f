// A writer's check of an imported git repository. Packs may differ between hosts, so it compares references and objects,
// whose ids are hashes of their content.

import { createHash, type Hash } from "node:crypto";
import { createReadStream, existsSync } from "node:fs";
import { cp, mkdtemp, open, readFile, rm, stat } from "node:fs/promises";
import { basename, join, resolve } from "node:path";
import { pipeline } from "node:stream/promises";
import { isDeepStrictEqual } from "node:util";
import { createInflate } from "node:zlib";
import { sha256Of } from "../files.ts";
import {
  type Claim,
  contentMismatch,
  type Mismatch,
  missingAtSource,
  type UpdateContent,
  unexpectedPath,
} from "../source.ts";
import { withClone } from "./git-cache.ts";
import { fetchObjects, listReferences, packClone, syncClone } from "./git-clone.ts";
import { git, strictIndexOption } from "./git-command.ts";
import type { Listing } from "./git-listing.ts";
import { parseExactly } from "./git-references.ts";
import { type Origin, Remote } from "./git-remote.ts";

const looseBytesMax = 1024 * 1024 * 1024;
/** Maximum length of `objects/info/packs`, which has 55 bytes for each pack of SHA-1 objects. */
const packListBytesMax = 4 * 1024 * 1024;
/** Number of object ids held in memory at once. */
const idsPerBatch = 65_536;
/** Maximum number of objects that a check requests by id at once. */
const requestedIdsMax = 10_000;
/** Files that an import creates. Earlier releases published loose objects too. */
const publishedPaths =
  /^(HEAD|packed-refs|info\/refs|objects\/info\/packs|objects\/pack\/pack-([0-9a-f]{40}|[0-9a-f]{64})\.(pack|idx)|objects\/[0-9a-f]{2}\/[0-9a-f]{38,62})$/;

interface CheckContext {
  readonly origin: Origin;
  readonly listing: Listing;
  readonly content: UpdateContent;
  /** This host's clone of the source. */
  readonly clone: string;
  readonly local: LocalReferences;
  readonly scratch: string;
}

/** Compares claims about the files of a repository with the repository itself. */
export function checkClaims(
  claims: readonly Claim[],
  content: UpdateContent,
  origin: Origin,
): Promise<readonly Mismatch[]> {
  const clone = resolve(content.work, createHash("sha256").update(origin.url).digest("hex"));
  const check = (): Promise<readonly Mismatch[]> => compare(claims, { origin, content, clone });
  return withClone(clone, check, (mismatches) => mismatches.length > 0);
}

async function compare(
  claims: readonly Claim[],
  { origin, content, clone }: Pick<CheckContext, "origin" | "content" | "clone">,
): Promise<readonly Mismatch[]> {
  const listing = await syncClone(clone, origin);
  await packClone(clone, () => true);
  const scratch = await mkdtemp(resolve(content.work, "git-"));
  try {
    const context = { origin, listing, content, clone, local: await readLocal(clone), scratch };
    const mismatches: Mismatch[] = [];
    for (const claim of claims) mismatches.push(...(await checkClaim(claim, context)));
    return mismatches;
  } finally {
    await rm(scratch, { recursive: true, force: true });
  }
}

/** The references of this host's clone. They are read as Latin-1, so that every byte of a name is compared. */
interface LocalReferences {
  readonly head: string;
  readonly references: ReadonlyMap<string, string>;
  /** Length that no published text of this repository exceeds. */
  readonly textBytesMax: number;
}

async function readLocal(clone: string): Promise<LocalReferences> {
  const references = await listReferences(clone, "--dereference");
  const listBytes = references
    .entries()
    .reduce((sum, [name, id]) => sum + name.length + id.length, 0);
  return {
    head: await readFile(join(clone, "HEAD"), "latin1"),
    references,
    textBytesMax: 2 * listBytes + packListBytesMax,
  };
}

async function checkClaim(claim: Claim, context: CheckContext): Promise<readonly Mismatch[]> {
  const { path, leaf } = claim;
  if (leaf.kind !== "file" || !publishedPaths.test(path)) return [unexpectedPath(path)];
  if (path.startsWith("objects/pack/")) return checkPackClaim(claim, context);
  if (path.startsWith("objects/") && path !== "objects/info/packs")
    return checkLooseObject(path, context);
  const bytes = await context.content.bytes(path, context.local.textBytesMax);
  return matchesClone(path, Buffer.from(bytes).toString("latin1"), context)
    ? []
    : [contentMismatch(path)];
}

function matchesHead(text: string, { local, listing }: CheckContext): boolean {
  if (text === local.head) return true;
  // Without a commit, hosts may have different names for the first branch.
  if (listing.head === undefined) return /^ref: refs\/heads\/\S+\n$/.test(text);
  // Earlier releases name a branch even if the source hides it.
  return listing.branch !== undefined && text === `ref: ${listing.branch}\n`;
}

function matchesClone(path: string, text: string, context: CheckContext): boolean {
  const { references } = context.local;
  if (path === "HEAD") return matchesHead(text, context);
  if (path === "objects/info/packs") return /^(P pack-[0-9a-f]{40,64}\.pack\n)*\n?$/.test(text);
  const claimed = parseExactly(path, text);
  // Git relies on the order.
  return claimed !== undefined && isDeepStrictEqual([...claimed], [...references]);
}

/** Checks that the repository has every object of a pack, and that `git` builds the same index for the pack. */
async function checkPackClaim(
  { path, leaf }: Claim,
  context: CheckContext,
): Promise<readonly Mismatch[]> {
  const stem = path.replace(/\.(pack|idx)$/, "");
  const index = join(context.scratch, `${basename(stem)}.idx`);
  if (!existsSync(index)) {
    await cp(await context.content.file(`${stem}.pack`), index.replace(/idx$/, "pack"));
    if (!(await isValidPack(index, context))) {
      await rm(index, { force: true });
      return [{ path, why: "it is not a pack of complete objects of the source" }];
    }
  }
  if (path.endsWith(".idx"))
    return leaf.kind === "file" && (await sha256Of(index)) === leaf.digest
      ? []
      : [contentMismatch(path)];
  return (await sourceHasPack(index, context)) ? [] : [missingAtSource(path)];
}

async function isValidPack(index: string, context: CheckContext): Promise<boolean> {
  if (await tryIndexPack(index, [strictIndexOption], context)) return true;
  // Its objects may depend on some that the source has since dropped from its branches. This fetches them.
  const isKnown = (await tryIndexPack(index, [], context)) && (await sourceHasPack(index, context));
  return isKnown && (await tryIndexPack(index, [strictIndexOption], context));
}

/** Writes the index of the pack beside it. Returns false if `git` rejects the pack. */
function tryIndexPack(
  index: string,
  checks: readonly string[],
  { clone }: CheckContext,
): Promise<boolean> {
  const flags = ["--index-version=2", "-o", index];
  return git(clone, ["index-pack", ...checks, ...flags, index.replace(/idx$/, "pack")]).then(
    () => true,
    () => false,
  );
}

async function sourceHasPack(index: string, context: CheckContext): Promise<boolean> {
  // The name of a pack is a hash of the same length as its object ids.
  const idBytes = basename(index, ".idx").replace("pack-", "").length / 2;
  for await (const ids of objectsIn(index, idBytes))
    if (!(await sourceHasObjects(ids, context))) return false;
  return true;
}

/** Yields the object ids in a pack index (gitformat-pack, version 2), in batches. */
async function* objectsIn(index: string, idBytes: number): AsyncGenerator<readonly string[]> {
  const handle = await open(index);
  const read = async (start: number, length: number): Promise<Buffer> =>
    (await handle.read(Buffer.alloc(length), 0, length, start)).buffer;
  try {
    // The index begins with 8 bytes and 256 counts. The last count is that of all objects.
    const idsOffset = 8 + 256 * 4;
    const count = (await read(idsOffset - 4, 4)).readUInt32BE();
    for (let done = 0; done < count; done += idsPerBatch) {
      const length = Math.min(idsPerBatch, count - done) * idBytes;
      const ids = await read(idsOffset + done * idBytes, length);
      yield Array.from({ length: length / idBytes }, (_, i) =>
        ids.toString("hex", i * idBytes, (i + 1) * idBytes),
      );
    }
  } finally {
    await handle.close();
  }
}

async function checkLooseObject(path: string, context: CheckContext): Promise<readonly Mismatch[]> {
  const id = path.split("/").slice(1).join("");
  const hash = createHash(id.length === 40 ? "sha1" : "sha256");
  // Streamed, because a small file can inflate to a huge object.
  const isValid = await hashInflated(await context.content.file(path), hash).catch(() => false);
  if (!isValid || hash.digest("hex") !== id)
    return [{ path, why: "its content does not match its name" }];
  return (await sourceHasObjects([id], context)) ? [] : [missingAtSource(path)];
}

/** Hashes an inflated file. Returns false if it is longer than any object may be, or has bytes after the object. */
async function hashInflated(file: string, hash: Hash): Promise<boolean> {
  const inflate = createInflate();
  let length = 0;
  await pipeline(createReadStream(file), inflate, async (pieces: AsyncIterable<Buffer>) => {
    for await (const piece of pieces) {
      length += piece.length;
      if (length > looseBytesMax) return;
      hash.update(piece);
    }
  });
  return length <= looseBytesMax && inflate.bytesWritten === (await stat(file)).size;
}

/**
 * Whether the source has all these objects. Those that no reference reaches any more, for example after a force push,
 * are requested by id: the importer may have fetched them earlier.
 */
async function sourceHasObjects(
  ids: readonly string[],
  { clone, origin }: CheckContext,
): Promise<boolean> {
  if (await hasAll(clone, ids)) return true;
  const output = (await lookUp(clone, ids)).toString();
  const absent = [...output.matchAll(/^(\S+) missing$/gm)].map(([, id = ""]) => id);
  if (absent.length > requestedIdsMax) return false;
  await Remote.use(origin, clone, (remote) => fetchObjects(clone, remote, absent)).catch(
    () => undefined,
  );
  return hasAll(clone, absent);
}

async function hasAll(clone: string, ids: readonly string[]): Promise<boolean> {
  const output = await lookUp(clone, ids);
  return !/ (missing|ambiguous)$/m.test(output.toString());
}

/** Returns a line for each object, which ends with `missing` if the clone does not have it. */
function lookUp(clone: string, ids: readonly string[]): Promise<Buffer> {
  const input = ids.map((id) => `${id}\n`).join("");
  return git(clone, ["cat-file", "--batch-check=%(objectname)"], { input });
}
