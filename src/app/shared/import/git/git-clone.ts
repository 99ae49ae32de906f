import { existsSync } from "node:fs";
import { mkdir, readdir, readFile, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { transferHoursMax } from "../command.ts";
import { SourceError, TransientError } from "../source-error.ts";
import { git, strictIndexOption } from "./git-command.ts";
import { type Listing, readListing } from "./git-listing.ts";
import { listPacks, packsToMerge } from "./git-packs.ts";
import { parseReferences, toPackedRefs } from "./git-references.ts";
import { type Origin, Remote } from "./git-remote.ts";

/** A working repository offers this reference like any other, although it holds uncommitted changes. */
const stash = "refs/stash";
const fetchFlags = ["--no-write-fetch-head", "--quiet"];

/** Clones a repository or updates its clone: `HEAD`, all references except the stash, and every object that they need. */
export function syncClone(clone: string, origin: Origin): Promise<Listing> {
  return Remote.use(origin, clone, async (remote) => {
    const listing = await readListing(remote);
    const isNew = !(await isUsable(clone, listing));
    if (isNew) await createClone(clone, remote, listing);
    if (listing.references !== undefined) await copyReferences(clone, remote, listing.references);
    else if (!isNew) await fetchReferences(clone, remote, listing);
    if (existsSync(join(clone, "shallow"))) {
      await rm(clone, { recursive: true, force: true });
      throw new SourceError(
        `${origin.url} is a shallow clone, without its older commits: run "git fetch --unshallow" there, or import the repository that it comes from`,
      );
    }
    if ((await listReferences(clone)).has(stash))
      await git(clone, ["update-ref", "--no-deref", "-d", stash]);
    await copyHead(clone, remote, listing);
    return listing;
  });
}

/** The hash function of a source that has any commit. */
function objectFormatOf({ head, references }: Listing): string | undefined {
  const id = head ?? references?.values().next().value;
  return id && (id.length === 40 ? "sha1" : "sha256");
}

async function isUsable(clone: string, listing: Listing): Promise<boolean> {
  // Earlier releases copied a repository on the same disk, without the objects that it borrows from others.
  if (!existsSync(join(clone, "HEAD")) || existsSync(join(clone, "objects/info/alternates")))
    return false;
  // A crash can leave `HEAD` or `config` empty.
  const args = ["rev-parse", "--is-bare-repository", "--show-object-format"];
  const [isBare, format] = String(await git(clone, args, { allowedExitCodes: [128] })).split("\n");
  return isBare === "true" && format === (objectFormatOf(listing) ?? format);
}

/**
 * Clones into a temporary directory first, so that an interrupted clone is never mistaken for a complete one. If the
 * listing has the references, the clone begins empty, and keeps the objects of an interrupted transfer.
 */
async function createClone(clone: string, remote: Remote, listing: Listing): Promise<void> {
  await rm(clone, { recursive: true, force: true });
  const temporary = join(remote.scratch, "clone");
  // The user's template may have hooks, and links to the user's files.
  const flags = ["--template=", "--quiet"];
  if (listing.references === undefined) {
    // A plain copy would lack the borrowed objects, skip all checks, and include everything that the source has
    // dropped.
    const args = ["clone", "--mirror", "--no-local", ...flags, "--", remote.url, temporary];
    requireSameProtocol(await remote.runTraced(args), listing);
  } else {
    await mkdir(temporary);
    const format = objectFormatOf(listing) ?? "sha1";
    await git(temporary, ["init", "--bare", ...flags, `--object-format=${format}`]);
  }
  await rename(temporary, clone);
}

async function fetchReferences(clone: string, remote: Remote, listing: Listing): Promise<void> {
  const flags = ["--prune", "--update-shallow", ...fetchFlags];
  const args = ["fetch", ...flags, "--", remote.url, "+refs/*:refs/*", `^${stash}`];
  requireSameProtocol(await remote.runTraced(args, { clone }), listing);
}

async function copyReferences(
  clone: string,
  remote: Remote,
  listed: ReadonlyMap<string, string>,
): Promise<void> {
  const wanted = new Map(listed);
  wanted.delete(stash);
  const present = await listReferences(clone);
  const changed = [...wanted].filter(([name, id]) => present.get(name) !== id);
  await fetchObjects(
    clone,
    remote,
    changed.map(([, id]) => id),
  );
  const deleted = [...present.keys()].filter((name) => !wanted.has(name));
  // Deletions come first, since `a/b` may take the place of `a`.
  for (const commands of [
    deleted.map((name) => `delete ${name}\0\0`),
    changed.map(([name, id]) => `update ${name}\0${id}\0\0`),
  ]) {
    const input = Buffer.from(commands.join(""), "latin1");
    await git(clone, ["update-ref", "--no-deref", "--stdin", "-z"], { input });
  }
}

/** Git takes an empty response of a smart server for the list of an empty repository. */
function requireSameProtocol({ isSmart }: { readonly isSmart: boolean }, listing: Listing): void {
  if (isSmart === listing.isDumb)
    throw new TransientError("git: the source has sent an empty response; import again later");
}

/** Name → object, read as Latin-1. A name with the suffix `^{}` maps to the object that an annotated tag leads to. */
export async function listReferences(
  clone: string,
  ...flags: readonly "--dereference"[]
): Promise<ReadonlyMap<string, string>> {
  // Without any reference, the exit code is 1.
  const listed = await git(clone, ["show-ref", ...flags], { allowedExitCodes: [1] });
  return parseReferences(listed.toString("latin1"), " ");
}

/** Fetches objects by their ids, with all that they need. */
export async function fetchObjects(
  clone: string,
  remote: Remote,
  ids: readonly string[],
): Promise<void> {
  if (ids.length === 0) return;
  const input = [...new Set(ids)].map((id) => `${id}\n`).join("");
  await remote.run(["fetch", ...fetchFlags, "--no-tags", "--stdin", "--", remote.url], {
    clone,
    input,
  });
}

/** Gives the clone the `HEAD` of the source. */
async function copyHead(clone: string, remote: Remote, { head, branch }: Listing): Promise<void> {
  const file = join(clone, "HEAD");
  // `git symbolic-ref` would take the name as an argument, which must be UTF-8.
  const setBranch = async (name: string): Promise<void> => {
    await writeFile(join(remote.scratch, "branch"), `ref: ${name}\n`, "latin1");
    await rename(join(remote.scratch, "branch"), file);
  };
  if (head !== undefined && !(await listReferences(clone)).has(branch ?? "")) {
    // The commit is on no branch, or on one that the source hides or has just renamed.
    await fetchObjects(clone, remote, [head]);
    await git(clone, ["update-ref", "--no-deref", "HEAD", head]);
  } else if (branch !== undefined) await setBranch(branch);
  else if (!(await readFile(file, "latin1")).startsWith("ref: "))
    // The source has left the commit of an earlier run.
    await setBranch("refs/heads/master");
}

/**
 * Checks a pack that came by the dumb protocol. Removes the clone if the pack is invalid, so that a repaired source is
 * fetched again.
 */
export async function checkPack(clone: string, path: string): Promise<void> {
  const index = join(clone, "checked.idx");
  try {
    await git(clone, ["index-pack", strictIndexOption, "-o", index, join(clone, path)]);
  } catch (error) {
    await rm(clone, { recursive: true, force: true });
    throw error;
  }
  await rm(index, { force: true });
}

/**
 * Makes the files that the dumb protocol needs. It rewrites loose objects, small packs, and the packs that are not
 * `isOwn`, into one pack with only what the references need.
 */
export async function packClone(clone: string, isOwn: (name: string) => boolean): Promise<void> {
  const packs = await listPacks(clone);
  const merged = packsToMerge(packs);
  const kept = packs.filter((pack) => isOwn(pack.name) && !merged.includes(pack));
  const hasLoose = (await readdir(join(clone, "objects"))).some((name) => name.length === 2);
  const keepFlags = kept.map(({ name }) => `--keep-pack=${name}.pack`);
  if (kept.length < packs.length || hasLoose)
    await git(clone, ["repack", "-a", "-d", "--quiet", ...keepFlags], {
      hoursMax: transferHoursMax,
    });
  if (hasLoose) await git(clone, ["prune"]);
  await git(clone, ["pack-refs", "--all", "--prune"]);
  await git(clone, ["update-server-info"]);
  // Git does not pack the references that belong to one working tree, such as those of a bisection.
  const packed = toPackedRefs(await readFile(join(clone, "info/refs"), "latin1"));
  await writeFile(join(clone, "packed-refs.new"), packed, "latin1");
  await rename(join(clone, "packed-refs.new"), join(clone, "packed-refs"));
}
