import { createHash, type Hash } from "node:crypto";
import { createReadStream, existsSync, globSync } from "node:fs";
import { cp, link, mkdir, mkdtemp, open, readdir, readFile, rm, stat } from "node:fs/promises";
import { basename, dirname, join, parse, relative, resolve } from "node:path";
import type { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import { createInflate } from "node:zlib";
import { sha256Of } from "../files.ts";
import type { Login } from "../login.ts";
import { withRetries } from "../retries.ts";
import {
  type Claim,
  contentMismatch,
  type ImportProgress,
  type Mismatch,
  missingAtSource,
  type Source,
  type UpdateContent,
  unexpectedPath,
} from "../source.ts";
import { SourceError } from "../source-error.ts";
import { prune } from "../staging.ts";
import {
  checkPack,
  git,
  gitWithRemote,
  type Origin,
  packClone,
  type RemoteInfo,
  strictIndexOption,
  syncClone,
} from "./git-clone.ts";
import { confirmClone, Doubt } from "./git-doubts.ts";
import { findExternalContent } from "./git-notes.ts";
import { hasValidChecksum, listPacks, PackHistory } from "./git-packs.ts";
import { parseExactly, parseReferences } from "./git-references.ts";

const looseBytesMax = 1024 * 1024 * 1024;
/** Maximum length of `objects/info/packs`, which has 55 bytes for each pack of SHA-1 objects. */
const packListBytesMax = 4 * 1024 * 1024;
/** Number of object ids held in memory at once. */
const idsPerBatch = 65_536;
/** Maximum number of objects that a check requests by id at once. All fit on a command line. */
const requestedIdsMax = 10_000;
/** Files that an import creates. Earlier releases published loose objects too. */
const publishedPaths =
  /^(HEAD|packed-refs|info\/refs|objects\/info\/packs|objects\/pack\/pack-([0-9a-f]{40}|[0-9a-f]{64})\.(pack|idx)|objects\/[0-9a-f]{2}\/[0-9a-f]{38,62})$/;

/** Number of files that any update may delete, however small the tree. */
const deletionsAlwaysAllowed = 10;

/** Files that the dumb HTTP protocol requests, beside packs. Nothing else of a repository is published. */
const metadataFiles = ["HEAD", "packed-refs", "info/refs", "objects/info/packs"] as const;

const packFiles = (packs: readonly string[]): readonly string[] =>
  packs.flatMap((name) => [`objects/pack/${name}.pack`, `objects/pack/${name}.idx`]);

/**
 * Publishes a git repository as files for the dumb HTTP protocol. Packs may differ between hosts, so writers compare
 * references and objects, whose ids are hashes of their content.
 */
export class GitSource implements Source {
  readonly #origin: Origin;

  constructor(url: string, login?: Login) {
    if (url.startsWith("-")) throw new SourceError(`${url} is not the address of a repository`);
    // Git runs in another directory, so a relative path must be resolved first.
    this.#origin = { url: existsSync(url) ? resolve(url) : url, login };
  }

  async fetch(work: string, progress: ImportProgress): Promise<string> {
    const clone = resolve(work, "clone");
    await removeUnfinished(work);
    const { isDumb } = await this.#syncConfirmed(clone, progress);
    await removeUnfinished(work);
    // A fetched pack may have a stash, or what the source has dropped. So only a published one stays as it is.
    const history = await PackHistory.open(join(work, "packs"));
    await packClone(clone, history.has).catch(async (error: unknown) => {
      if (!/No space|quota/.test(String(error))) await rm(clone, { recursive: true, force: true });
      throw error;
    });
    for (const text of await findExternalContent(clone)) progress.onNote?.(text);
    const published = join(work, "repository");
    await refuseLostReferences({ from: clone, to: published }, progress.maxDelete ?? 1);
    const packs = (await listPacks(clone)).map(({ name }) => name);
    for (const path of [...metadataFiles, ...packFiles(packs)]) {
      if (await isCopied(join(clone, path), join(published, path))) continue;
      await requireIntact(work, join("clone", path));
      if (isDumb && path.endsWith(".pack")) await checkPack(clone, path);
      await copy(path, { from: clone, to: published, progress });
    }
    const kept = packFiles(await history.plan(packs));
    await removeSurplus(published, new Set([...metadataFiles, ...kept]), history);
    return published;
  }

  async #syncConfirmed(
    clone: string,
    { onOmitted }: ImportProgress,
  ): Promise<{ readonly isDumb: boolean }> {
    let isDumb = true;
    const attempt = async (): Promise<void> => {
      const remote = await syncClone(clone, this.#origin);
      isDumb = remote.isDumb;
      await confirmClone(clone, this.#origin, remote);
    };
    await withRetries(attempt, { hasProgressed: () => false }).catch((error: unknown) => {
      if (!(error instanceof Doubt) || onOmitted === undefined) throw error;
      onOmitted(error.path, error.message);
    });
    return { isDumb };
  }

  onPublished(work: string): Promise<void> {
    return PackHistory.commit(join(work, "packs"));
  }

  async recheck(work: string, paths: Iterable<string>): Promise<boolean> {
    let isDamaged = false;
    for (const path of paths)
      isDamaged = (await discardIfDamaged(work, join("repository", path))) || isDamaged;
    return isDamaged;
  }

  async witness(claims: readonly Claim[], content: UpdateContent): Promise<readonly Mismatch[]> {
    const clone = resolve(
      content.work,
      createHash("sha256").update(this.#origin.url).digest("hex"),
    );
    const remote = await syncClone(clone, this.#origin);
    await packClone(clone, () => true);
    return compare(claims, content, { clone, remote, origin: this.#origin });
  }
}

/** An interrupted transfer leaves a part of a clone or of a pack, or a mark that keeps git from rewriting a pack. */
async function removeUnfinished(work: string): Promise<void> {
  for (const path of globSync(["git-*", "clone/objects/pack/{tmp_*,*.keep}"], { cwd: work }))
    await rm(join(work, path), { recursive: true, force: true });
}

/** References lie in a few files, so the limit on deleted files does not notice a list of them that was cut off. */
async function refuseLostReferences(
  { from, to }: { readonly from: string; readonly to: string },
  share: number,
): Promise<void> {
  const namesIn = async (directory: string): Promise<ReadonlySet<string>> => {
    const path = join(directory, "info/refs");
    const text = existsSync(path) ? await readFile(path, "latin1") : "";
    return new Set(
      parseReferences(text, "\t")
        .keys()
        .filter((name) => !name.endsWith("^{}")),
    );
  };
  const [before, now] = [await namesIn(to), await namesIn(from)];
  const lost = before.difference(now).size;
  if (lost > share * before.size && (lost > deletionsAlwaysAllowed || now.size === 0))
    throw new SourceError(
      `the repository lacks ${lost} of its ${before.size} branches and tags, and may be failing; if they were deleted, add --max-delete 100%`,
    );
}

const isPackFile = (path: string): boolean => /\.(pack|idx)$/.test(path);

/** Discards a pack or an index with a wrong checksum, and the clone, which shares its bytes. Returns whether it did. */
async function discardIfDamaged(work: string, path: string): Promise<boolean> {
  if (!isPackFile(path) || (await hasValidChecksum(join(work, path)))) return false;
  for (const one of [path, "clone"]) await rm(join(work, one), { recursive: true, force: true });
  return true;
}

async function requireIntact(work: string, path: string): Promise<void> {
  if (await discardIfDamaged(work, path))
    throw new SourceError(`${join(work, path)} was damaged, and is discarded; import again`);
}

/** Packs never change, but an interrupted import may have copied a part of one. */
async function isCopied(from: string, to: string): Promise<boolean> {
  const source = await stat(from);
  const copy = await stat(to).catch(() => undefined);
  if (copy?.size !== source.size) return false;
  return isPackFile(from) || (await readFile(from)).equals(await readFile(to));
}

/**
 * Removes files that clients no longer need, a few in each run: an update that deletes most of a tree is refused. Earlier
 * releases published thousands of loose objects.
 */
async function removeSurplus(
  directory: string,
  kept: ReadonlySet<string>,
  history: PackHistory,
): Promise<void> {
  const entries = await readdir(directory, { recursive: true, withFileTypes: true });
  const files = entries
    .filter((entry) => entry.isFile())
    .map((entry) => relative(directory, join(entry.parentPath, entry.name)));
  const surplus = files.filter((path) => !kept.has(path)).sort();
  const count = Math.max(deletionsAlwaysAllowed, Math.floor(files.length / 4));
  // A pack that was never published must not be published now.
  const mayStay = surplus.filter((path) => !isPackFile(path) || history.has(parse(path).name));
  const staying = mayStay.slice(Math.max(0, count - (surplus.length - mayStay.length)));
  await prune(directory, new Set([...kept, ...staying]));
}

async function copy(
  path: string,
  { from, to, progress }: { from: string; to: string; progress: ImportProgress },
): Promise<void> {
  await mkdir(dirname(join(to, path)), { recursive: true });
  await rm(join(to, path), { force: true });
  const copyBytes = (): Promise<void> => cp(join(from, path), join(to, path));
  // Git never changes a pack, so the clone and the published repository can share it.
  await (isPackFile(path) ? link(join(from, path), join(to, path)).catch(copyBytes) : copyBytes());
  progress.onFile?.(path);
  progress.onBytes?.((await stat(join(to, path))).size);
}

/** The repository as this host fetched it. */
interface FetchedClone {
  readonly clone: string;
  readonly remote: RemoteInfo;
  readonly origin: Origin;
}

/** Compares claims about the files of a repository with the repository itself. */
async function compare(
  claims: readonly Claim[],
  content: UpdateContent,
  fetched: FetchedClone,
): Promise<readonly Mismatch[]> {
  const scratch = await mkdtemp(resolve(content.work, "git-"));
  try {
    const local = await readReferences(fetched);
    const mismatches: Mismatch[] = [];
    for (const claim of claims)
      mismatches.push(...(await checkClaim(claim, { ...fetched, content, local, scratch })));
    return mismatches;
  } finally {
    await rm(scratch, { recursive: true, force: true });
  }
}

interface CheckContext extends FetchedClone {
  readonly content: UpdateContent;
  readonly local: LocalReferences;
  readonly scratch: string;
}

/** The references of this host's clone. They are read as Latin-1, so that every byte of a name is compared. */
interface LocalReferences {
  readonly head: string;
  /** Name → object. A name with the suffix `^{}` maps to the object that an annotated tag leads to. */
  readonly references: ReadonlyMap<string, string>;
  /** Length that no published text of this repository exceeds. */
  readonly textBytesMax: number;
}

async function readReferences({ clone }: FetchedClone): Promise<LocalReferences> {
  // Without any reference, the exit code is 1.
  const listed = await git(clone, ["show-ref", "--dereference"], { allowedExitCodes: [1] });
  return {
    head: await readFile(join(clone, "HEAD"), "latin1"),
    references: parseReferences(listed.toString("latin1"), " "),
    textBytesMax: 2 * listed.length + packListBytesMax,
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

function matchesClone(path: string, text: string, { local, remote }: CheckContext): boolean {
  const { references } = local;
  // Without a commit, hosts may have different names for the first branch.
  if (path === "HEAD")
    return (
      text === local.head || (remote.head === undefined && /^ref: refs\/heads\/\S+\n$/.test(text))
    );
  if (path === "objects/info/packs") return /^(P pack-[0-9a-f]{40,64}\.pack\n)*\n?$/.test(text);
  const claimed = parseExactly(path, text);
  return (
    claimed?.size === references.size &&
    [...claimed].every(([name, id]) => references.get(name) === id)
  );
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
  const file = createReadStream(await context.content.file(path));
  const isValid = await hashInflated(file, hash).catch(() => false);
  if (!isValid || hash.digest("hex") !== id)
    return [{ path, why: "its content does not match its name" }];
  return (await sourceHasObjects([id], context)) ? [] : [missingAtSource(path)];
}

/** Hashes an inflated stream. Returns false if it is longer than any object may be; rejects invalid data. */
async function hashInflated(compressed: Readable, hash: Hash): Promise<boolean> {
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
  const flags = ["--no-write-fetch-head", "--no-tags", "--quiet"];
  await gitWithRemote(clone, origin, ["fetch", ...flags, "--", origin.url, ...absent]).catch(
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
