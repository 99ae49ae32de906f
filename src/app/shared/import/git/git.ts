import { createHash, type Hash } from "node:crypto";
import { createReadStream, existsSync } from "node:fs";
import { cp, mkdir, mkdtemp, open, readdir, readFile, rm, stat } from "node:fs/promises";
import { basename, dirname, join, relative, resolve } from "node:path";
import type { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import { createInflate } from "node:zlib";
import { sha256Of } from "../files.ts";
import type { Login } from "../login.ts";
import {
  type Claim,
  differs,
  foreign,
  type Mismatch,
  missing,
  type Progress,
  type Source,
  SourceError,
  type UpdateContent,
} from "../source.ts";
import { prune } from "../staging.ts";
import { ask, checkPack, follow, git, type Origin, strict, type Told } from "./git-clone.ts";
import { notesOf } from "./git-notes.ts";
import { packsOf, packsToShow } from "./git-packs.ts";
import { namesIn, packed } from "./git-references.ts";

const looseBytesMax = 1024 * 1024 * 1024;
/** Maximum length of `objects/info/packs`, which has 55 bytes for each pack of SHA-1 objects. */
const packListBytesMax = 4 * 1024 * 1024;
/** Names of objects that are in memory at once. */
const namesAtOnce = 65_536;
/** Objects that a check requests by name at once. All fit on a command line. */
const askedMax = 10_000;
/** Files that an import creates. Earlier releases published loose objects too. */
const served =
  /^(HEAD|packed-refs|info\/refs|objects\/info\/packs|objects\/pack\/pack-([0-9a-f]{40}|[0-9a-f]{64})\.(pack|idx)|objects\/[0-9a-f]{2}\/[0-9a-f]{38,62})$/;

/** Files that every update may delete. */
const removedAtOnce = 10;

/** Files that the dumb HTTP protocol requests, beside packs. Nothing else of a repository is published. */
const texts = ["HEAD", "packed-refs", "info/refs", "objects/info/packs"] as const;

const filesOf = (packs: readonly string[]): readonly string[] =>
  packs.flatMap((name) => [`objects/pack/${name}.pack`, `objects/pack/${name}.idx`]);

/**
 * Publishes a git repository as files for the dumb HTTP protocol. Packs may differ between hosts, so writers compare
 * references and objects, whose names are hashes of their content.
 */
export class GitSource implements Source {
  readonly #origin: Origin;

  constructor(url: string, login?: Login) {
    if (url.startsWith("-")) throw new SourceError(`${url} is not the address of a repository`);
    // Git runs elsewhere, where a relative path would mean something else.
    this.#origin = { url: existsSync(url) ? resolve(url) : url, login };
  }

  async bring(work: string, progress: Progress): Promise<string> {
    const clone = resolve(work, "clone");
    // An import that was killed may have left an unfinished clone.
    for (const name of await readdir(work).catch(() => []))
      if (name.startsWith("git-")) await rm(join(work, name), { recursive: true, force: true });
    const { isDumb } = await follow(clone, this.#origin);
    for (const text of await notesOf(clone)) progress.onNote?.(text);
    const shown = join(work, "repository");
    const packs = (await packsOf(clone)).map(({ name }) => name);
    for (const path of [...texts, ...filesOf(packs)]) {
      if (await isCopied(join(clone, path), join(shown, path))) continue;
      if (isDumb && path.endsWith(".pack")) await checkPack(clone, path);
      await copy(path, { from: clone, to: shown, progress });
    }
    const kept = filesOf(await packsToShow(packs, join(work, "packs")));
    await removeSome(shown, new Set([...texts, ...kept]));
    return shown;
  }

  async witness(claims: readonly Claim[], seen: UpdateContent): Promise<readonly Mismatch[]> {
    const clone = resolve(seen.work, createHash("sha256").update(this.#origin.url).digest("hex"));
    const told = await follow(clone, this.#origin);
    return compare(claims, seen, { clone, told, origin: this.#origin });
  }
}

/** Packs never change, but an interrupted import may have copied a part of one. */
async function isCopied(from: string, to: string): Promise<boolean> {
  const [source, copy] = [await stat(from), await stat(to).catch(() => undefined)];
  if (copy?.size !== source.size) return false;
  return /\.(pack|idx)$/.test(from) || (await readFile(from)).equals(await readFile(to));
}

/**
 * Removes files that clients no longer need, a few in each run: an update that deletes most of a tree is refused. Earlier
 * releases published thousands of loose objects.
 */
async function removeSome(directory: string, kept: ReadonlySet<string>): Promise<void> {
  const entries = await readdir(directory, { recursive: true, withFileTypes: true });
  const files = entries
    .filter((entry) => entry.isFile())
    .map((entry) => relative(directory, join(entry.parentPath, entry.name)));
  const surplus = files.filter((path) => !kept.has(path)).sort();
  const count = Math.max(removedAtOnce, Math.floor(files.length / 4));
  await prune(directory, new Set([...kept, ...surplus.slice(count)]));
}

async function copy(
  path: string,
  { from, to, progress }: { from: string; to: string; progress: Progress },
): Promise<void> {
  await mkdir(dirname(join(to, path)), { recursive: true });
  await cp(join(from, path), join(to, path));
  progress.onFile?.(path);
  progress.onBytes?.((await stat(join(to, path))).size);
}

/** The repository as this host fetched it. */
interface Fetched {
  readonly clone: string;
  readonly told: Told;
  readonly origin: Origin;
}

/** Compares claims about the files of a repository with the repository itself. */
async function compare(
  claims: readonly Claim[],
  seen: UpdateContent,
  fetched: Fetched,
): Promise<readonly Mismatch[]> {
  const scratch = await mkdtemp(resolve(seen.work, "git-"));
  try {
    const own = await ownOf(fetched);
    const doubts: Mismatch[] = [];
    for (const claim of claims)
      doubts.push(...(await look(claim, { ...fetched, seen, own, scratch })));
    return doubts;
  } finally {
    await rm(scratch, { recursive: true, force: true });
  }
}

interface Look extends Fetched {
  readonly seen: UpdateContent;
  readonly own: Own;
  readonly scratch: string;
}

/** The texts of the repository. They are read as Latin-1, so that all bytes of a name count. */
interface Own {
  readonly head: string;
  /** Name → object. A name with the suffix `^{}` maps to the object that an annotated tag leads to. */
  readonly references: ReadonlyMap<string, string>;
  /** Length that no published text of this repository exceeds. */
  readonly textBytesMax: number;
}

async function ownOf({ clone }: Fetched): Promise<Own> {
  // Without any reference, the exit code is 1.
  const listed = await git(clone, ["show-ref", "--dereference"], { fine: [1] });
  return {
    head: await readFile(join(clone, "HEAD"), "latin1"),
    references: namesIn(listed.toString("latin1"), " "),
    textBytesMax: 2 * listed.length + packListBytesMax,
  };
}

async function look(claim: Claim, use: Look): Promise<readonly Mismatch[]> {
  const { path, leaf } = claim;
  if (leaf.kind !== "file" || !served.test(path)) return [foreign(path)];
  if (path.startsWith("objects/pack/")) return lookAtPack(claim, use);
  if (path.startsWith("objects/") && path !== "objects/info/packs") return lookAtObject(path, use);
  const bytes = await use.seen.bytes(path, use.own.textBytesMax);
  return isOwn(path, Buffer.from(bytes).toString("latin1"), use) ? [] : [differs(path)];
}

function isOwn(path: string, text: string, { own, told }: Look): boolean {
  const { references } = own;
  // Without a commit, hosts may have different names for the first branch.
  if (path === "HEAD")
    return text === own.head || (told.head === undefined && /^ref: refs\/heads\/\S+\n$/.test(text));
  if (path === "objects/info/packs") return /^(P pack-[0-9a-f]{40,64}\.pack\n)*\n?$/.test(text);
  const claimed = path === "info/refs" ? namesIn(text, "\t") : packed(text);
  return (
    claimed.size === references.size &&
    [...claimed].every(([name, id]) => references.get(name) === id)
  );
}

/** Checks that the repository has every object of a pack, and that `git` builds the same index for the pack. */
async function lookAtPack({ path, leaf }: Claim, use: Look): Promise<readonly Mismatch[]> {
  const stem = path.replace(/\.(pack|idx)$/, "");
  const index = join(use.scratch, `${basename(stem)}.idx`);
  if (!existsSync(index)) {
    await cp(await use.seen.file(`${stem}.pack`), index.replace(/idx$/, "pack"));
    if (!(await isWhole(index, use))) {
      await rm(index, { force: true });
      return [{ path, why: "it is not a pack of complete objects of the source" }];
    }
  }
  if (path.endsWith(".idx"))
    return leaf.kind === "file" && (await sha256Of(index)) === leaf.digest ? [] : [differs(path)];
  return (await hasPack(index, use)) ? [] : [missing(path)];
}

async function isWhole(index: string, use: Look): Promise<boolean> {
  if (await isIndexed(index, [strict], use)) return true;
  // Its objects may build on some that the source has dropped from its branches since. This fetches them.
  const isKnown = (await isIndexed(index, [], use)) && (await hasPack(index, use));
  return isKnown && (await isIndexed(index, [strict], use));
}

/** Writes the index of the pack beside it. Returns false if `git` rejects the pack. */
function isIndexed(index: string, checks: readonly string[], { clone }: Look): Promise<boolean> {
  const how = ["--index-version=2", "-o", index];
  return git(clone, ["index-pack", ...checks, ...how, index.replace(/idx$/, "pack")]).then(
    () => true,
    () => false,
  );
}

async function hasPack(index: string, use: Look): Promise<boolean> {
  // The name of a pack is a hash too, as long as the names of its objects.
  const nameBytes = basename(index, ".idx").replace("pack-", "").length / 2;
  for await (const names of objectsIn(index, nameBytes))
    if (!(await isAtSource(names, use))) return false;
  return true;
}

/** Yields the names of the objects in a pack index (gitformat-pack, version 2), some at a time. */
async function* objectsIn(index: string, nameBytes: number): AsyncGenerator<readonly string[]> {
  const handle = await open(index);
  const read = async (start: number, length: number): Promise<Buffer> =>
    (await handle.read(Buffer.alloc(length), 0, length, start)).buffer;
  try {
    // The index begins with 8 bytes and 256 counts. The last count is that of all objects.
    const namesAt = 8 + 256 * 4;
    const count = (await read(namesAt - 4, 4)).readUInt32BE();
    for (let at = 0; at < count; at += namesAtOnce) {
      const length = Math.min(namesAtOnce, count - at) * nameBytes;
      const names = await read(namesAt + at * nameBytes, length);
      yield Array.from({ length: length / nameBytes }, (_, i) =>
        names.toString("hex", i * nameBytes, (i + 1) * nameBytes),
      );
    }
  } finally {
    await handle.close();
  }
}

async function lookAtObject(path: string, use: Look): Promise<readonly Mismatch[]> {
  const id = path.split("/").slice(1).join("");
  const hash = createHash(id.length === 40 ? "sha1" : "sha256");
  // Streamed, because a small file can inflate to a huge object.
  const file = createReadStream(await use.seen.file(path));
  const isWhole = await inflated(file, hash).catch(() => false);
  if (!isWhole || hash.digest("hex") !== id)
    return [{ path, why: "its content does not match its name" }];
  return (await isAtSource([id], use)) ? [] : [missing(path)];
}

/** Hashes an inflated stream. Returns false if it is longer than any object may be; rejects invalid data. */
async function inflated(compressed: Readable, hash: Hash): Promise<boolean> {
  let length = 0;
  await pipeline(compressed, createInflate(), async (pieces: AsyncIterable<Buffer>) => {
    for await (const piece of pieces) {
      length += piece.length;
      if (length > looseBytesMax) return;
      hash.update(piece);
    }
  });
  return length <= looseBytesMax;
}

/**
 * Whether the source has all these objects. It is asked by name for those to which no reference leads any more, for
 * example after a forced push: the importer may have fetched them before.
 */
async function isAtSource(ids: readonly string[], { clone, origin }: Look): Promise<boolean> {
  if (await hasAll(clone, ids)) return true;
  const told = (await lookUp(clone, ids)).toString();
  const absent = [...told.matchAll(/^(\S+) missing$/gm)].map(([, id = ""]) => id);
  if (absent.length > askedMax) return false;
  const how = ["--no-write-fetch-head", "--no-tags", "--quiet"];
  await ask(clone, origin, ["fetch", ...how, "--", origin.url, ...absent]).catch(() => undefined);
  return hasAll(clone, absent);
}

async function hasAll(clone: string, ids: readonly string[]): Promise<boolean> {
  const told = await lookUp(clone, ids);
  return !/ (missing|ambiguous)$/m.test(told.toString());
}

/** Returns a line for each object, which ends with `missing` if the clone does not have it. */
function lookUp(clone: string, ids: readonly string[]): Promise<Buffer> {
  const input = ids.map((id) => `${id}\n`).join("");
  return git(clone, ["cat-file", "--batch-check=%(objectname)"], { input });
}
