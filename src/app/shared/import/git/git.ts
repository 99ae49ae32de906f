import { existsSync } from "node:fs";
import { cp, link, mkdir, readdir, readFile, rm, stat } from "node:fs/promises";
import { dirname, join, parse, relative, resolve } from "node:path";
import type { Login } from "../login.ts";
import type { PublishedFiles } from "../published-files.ts";
import type { Claim, ImportProgress, Mismatch, Source, UpdateContent } from "../source.ts";
import { SourceError } from "../source-error.ts";
import { prune } from "../staging.ts";
import { removeUnfinished, requireComplete, withClone } from "./git-cache.ts";
import { checkPack, packClone, syncClone } from "./git-clone.ts";
import { findExternalContent } from "./git-notes.ts";
import { hasValidChecksum, PackHistory } from "./git-packs.ts";
import { parseReferences } from "./git-references.ts";
import type { Origin } from "./git-remote.ts";
import { checkClaims } from "./git-witness.ts";

/** Number of files that any update may delete, however small the tree. */
const deletionsAlwaysAllowed = 10;

/** Files that the dumb HTTP protocol requests, beside packs. Nothing else of a repository is published. */
const metadataFiles = ["HEAD", "packed-refs", "info/refs", "objects/info/packs"] as const;

const packFiles = (packs: readonly string[]): readonly string[] =>
  packs.flatMap((name) => [`objects/pack/${name}.pack`, `objects/pack/${name}.idx`]);

/** Publishes a git repository as files for the dumb HTTP protocol. */
export class GitSource implements Source {
  readonly #origin: Origin;

  constructor(url: string, login?: Login) {
    if (url.startsWith("-")) throw new SourceError(`${url} is not the address of a repository`);
    // Git runs in another directory, so a relative path must be resolved first.
    this.#origin = { url: existsSync(url) ? resolve(url) : url, login };
  }

  fetch(work: string, progress: ImportProgress, files?: PublishedFiles): Promise<string> {
    const clone = resolve(work, "clone");
    return withClone(clone, async () => {
      const required = await this.#stage(work, clone, progress);
      // The guards keep the references of one import from being combined with the packs of another.
      files?.require(withoutExcluded(required, progress), metadataFiles);
      return join(work, "repository");
    });
  }

  /** Fills the directory `repository`, and returns its files, except loose objects. */
  async #stage(work: string, clone: string, progress: ImportProgress): Promise<readonly string[]> {
    const { isDumb, head } = await syncClone(clone, this.#origin);
    await removeUnfinished(clone);
    // A fetched pack may have a stash, or what the source has dropped. So only a published one stays as it is.
    const history = await PackHistory.open(join(work, "packs"));
    await packClone(clone, history.has).catch(async (error: unknown) => {
      if (!/No space|quota/.test(String(error))) await rm(clone, { recursive: true, force: true });
      throw error;
    });
    const list = await readFile(join(clone, "objects/info/packs"), "utf8");
    const packs = list.match(/pack-[0-9a-f]+/g) ?? [];
    if (head === undefined && packs.length > 0)
      progress.onNote?.(
        "the source has no HEAD that leads to a commit, so a clone may check nothing out",
      );
    for (const text of await findExternalContent(clone)) progress.onNote?.(text);
    const published = join(work, "repository");
    await refuseLostReferences({ from: clone, to: published }, progress.maxDelete ?? 1);
    const required = [...packFiles(packs), ...metadataFiles];
    const changed = await findChanged(required, { from: clone, to: published });
    // What is unchanged has passed this check before.
    if (changed.length > 0) await requireComplete(clone);
    for (const path of changed) {
      await requireIntact(work, join("clone", path));
      if (isDumb && path.endsWith(".pack")) await checkPack(clone, path);
      await copy(path, { from: clone, to: published, progress });
    }
    const kept = packFiles(await history.plan(packs));
    await removeSurplus(published, new Set([...metadataFiles, ...kept]), history);
    const merged = kept.filter((path) => !required.includes(path));
    return [...required, ...merged.filter((path) => existsSync(join(published, path)))];
  }

  onPublished(work: string): Promise<void> {
    return PackHistory.commit(join(work, "packs"));
  }

  async recheck(work: string, paths: Iterable<string>): Promise<boolean> {
    const files = [...paths].filter(isPackFile);
    // The tree lacks these packs, so they may have objects that it has never had, or that were removed from it.
    const names = files.map((path) => parse(path).name);
    let isOutdated = await (await PackHistory.open(join(work, "packs"))).forget(names);
    for (const path of files)
      isOutdated = (await discardIfDamaged(work, join("repository", path))) || isOutdated;
    return isOutdated;
  }

  witness(claims: readonly Claim[], content: UpdateContent): Promise<readonly Mismatch[]> {
    return checkClaims(claims, content, this.#origin);
  }
}

/** Git can fetch without `HEAD` and `packed-refs`, so a filter may exclude those, and nothing else. */
function withoutExcluded(paths: readonly string[], { filter }: ImportProgress): readonly string[] {
  const excluded = paths.filter((path) => filter?.excludes(path, false));
  const needed = excluded.find((path) => path.includes("/"));
  if (needed !== undefined)
    throw new SourceError(
      `a pattern excludes ${needed}, without which nobody could clone the tree; remove that pattern`,
    );
  return paths.filter((path) => !excluded.includes(path));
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

async function findChanged(
  paths: readonly string[],
  { from, to }: { readonly from: string; readonly to: string },
): Promise<readonly string[]> {
  const copied = await Promise.all(paths.map((path) => isCopied(join(from, path), join(to, path))));
  return paths.filter((_, i) => !copied[i]);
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
