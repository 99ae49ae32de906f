import { existsSync } from "node:fs";
import { mkdir, mkdtemp, readdir, rename, rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import { run, transferHoursMax } from "../command.ts";
import { authorizationOf, type Login } from "../login.ts";
import { SourceError } from "../source.ts";
import { packsOf, packsToMerge } from "./git-packs.ts";

/**
 * Faults of old objects that `git clone` accepts, and many projects have in their history (git-fsck, "FSCK MESSAGES").
 * Names and addresses that could make a client write or run something stay errors, as do damaged objects.
 */
const harmless = [
  "badDate",
  "badDateOverflow",
  "badEmail",
  "badName",
  "badTimezone",
  "duplicateEntries",
  "missingAuthor",
  "missingCommitter",
  "missingEmail",
  "missingNameBeforeEmail",
  "missingSpaceBeforeDate",
  "missingSpaceBeforeEmail",
  "multipleAuthors",
  "nulInCommit",
  "nullSha1",
  "treeNotSorted",
  "zeroPaddedDate",
  "zeroPaddedFilemode",
] as const;

/** Option with which `git index-pack` accepts the same objects as a fetch. */
export const strict: string = `--strict=${harmless.map((fault) => `${fault}=ignore`).join(",")}`;

/** Settings that a user's own configuration must not change. */
const settings = [
  // Keeps `git` from running a program named in an address.
  "protocol.ext.allow=never",
  // The operator must update the address of a moved repository: a redirect might lead into the operator's network.
  "http.followRedirects=false",
  // Ends a transfer that is silent for ten minutes.
  "http.lowSpeedLimit=1",
  "http.lowSpeedTime=600",
  // Version 2 lets a writer ask for an object by name.
  "protocol.version=2",
  "fetch.fsckObjects=true",
  ...harmless.map((fault) => `fetch.fsck.${fault}=ignore`),
  // Every fetch brings a pack. `tidy` merges them.
  "fetch.unpackLimit=1",
  "gc.auto=0",
  "maintenance.auto=false",
  // Other forms of references are no files that a client of the dumb protocol can read.
  "init.defaultRefFormat=files",
  "pack.packSizeLimit=0",
  "repack.writeBitmaps=false",
  // A log of references would keep objects that the source has dropped.
  "core.logAllRefUpdates=false",
].flatMap((setting) => ["-c", setting]);

/** File in a clone for a record of the Git protocol. */
const packets = "packets";

/** What the program says, and what the user can do about it. */
const advice: readonly (readonly [RegExp, string])[] = [
  [
    /returned error: 30[1278]/,
    "the repository has another address: the one to which a browser leads, or this one with .git at its end",
  ],
  [
    /promisor remote/,
    "it is a partial clone, without some objects: import the repository that it comes from",
  ],
  [
    /could not read (Username|Password)|Authentication failed/,
    "it asks for a password, or does not exist: check the address, or use https://USER:PASSWORD@HOST/…",
  ],
];

/** A repository elsewhere, and what it says about its `HEAD`. */
export interface Origin {
  readonly url: string;
  readonly login: Login | undefined;
}

/** What a source tells when it is asked. */
export interface Told {
  /** The commit at `HEAD`, if there is one. */
  readonly head: string | undefined;
  /** Whether it only serves files. Git does not check objects that come so. */
  readonly isDumb: boolean;
}

/** Runs git in a clone. */
export function git(
  clone: string,
  args: readonly string[],
  options: Omit<Parameters<typeof run>[2] & object, "cwd"> = {},
): Promise<Buffer> {
  const env = { ...options.env, GIT_NO_REPLACE_OBJECTS: "1" };
  return run("git", [...settings, ...args], { ...options, env, cwd: clone });
}

/** Runs git with a connection to the source. */
export async function ask(
  directory: string,
  { url, login }: Origin,
  args: readonly string[],
): Promise<string> {
  const env = {
    ...(login === undefined ? {} : headerOf(url, login)),
    // Records what is said in the Git protocol. The dumb protocol has no packets.
    ...(args[0] === "ls-remote" ? { GIT_TRACE_PACKET: join(directory, packets) } : {}),
  };
  try {
    return (await git(directory, args, { env, hoursMax: transferHoursMax })).toString();
  } catch (error) {
    const said = error instanceof Error ? error.message : String(error);
    const [, next] = advice.find(([form]) => form.test(said)) ?? [];
    throw next === undefined ? error : new SourceError(`${said}\n${next}`);
  }
}

/** Settings with the password for the source. They are no arguments, which other users of this machine could read. */
const headerOf = (url: string, login: Login): Readonly<Record<string, string>> => ({
  GIT_CONFIG_COUNT: "1",
  GIT_CONFIG_KEY_0: `http.${new URL(url).origin}/.extraHeader`,
  GIT_CONFIG_VALUE_0: `Authorization: ${authorizationOf(login)}`,
});

/** Clones a repository, or brings its clone up to date: all references, and every object that they need. */
export async function follow(clone: string, origin: Origin): Promise<Told> {
  const isThere = existsSync(join(clone, "HEAD"));
  // Earlier releases copied a repository on the same disk, without the objects that it borrows from others.
  if (isThere && !existsSync(join(clone, "objects/info/alternates"))) {
    const all = "+refs/*:refs/*";
    const how = ["--prune", "--update-shallow", "--no-write-fetch-head", "--quiet"];
    await ask(clone, origin, ["fetch", ...how, "--", origin.url, all]);
  } else await create(clone, origin);
  if (existsSync(join(clone, "shallow"))) {
    await rm(clone, { recursive: true, force: true });
    throw new SourceError(
      `${origin.url} is a shallow clone, without its older commits: run "git fetch --unshallow" there, or import the repository that it comes from`,
    );
  }
  const told = await copyHead(clone, origin);
  await tidy(clone);
  await git(clone, ["pack-refs", "--all", "--prune"]);
  await git(clone, ["update-server-info"]);
  return told;
}

/** Clones into another directory first, so that an interrupted clone is never taken for a whole one. */
async function create(clone: string, origin: Origin): Promise<void> {
  await rm(clone, { recursive: true, force: true });
  await mkdir(dirname(clone), { recursive: true });
  const part = await mkdtemp(join(dirname(clone), "git-"));
  try {
    // A plain copy would have neither the borrowed objects nor any check, and all that the source has dropped.
    const how = ["--mirror", "--no-local", "--quiet"];
    await ask(part, origin, ["clone", ...how, "--", origin.url, join(part, "clone")]);
    // Another check of this host may have been faster. Its clone is as good.
    await rename(join(part, "clone"), clone).catch((error: unknown) => {
      if (!existsSync(join(clone, "HEAD"))) throw error;
    });
  } finally {
    await rm(part, { recursive: true, force: true });
  }
}

/** Gives the clone the `HEAD` of the source. */
async function copyHead(clone: string, origin: Origin): Promise<Told> {
  const told = await ask(clone, origin, ["ls-remote", "--symref", "--", origin.url, "HEAD"]);
  const [, branch] = /^ref: (refs\/\S+)\tHEAD$/m.exec(told) ?? [];
  const [, head] = /^([0-9a-f]+)\tHEAD$/m.exec(told) ?? [];
  if (branch !== undefined) await git(clone, ["symbolic-ref", "HEAD", branch]);
  else if (head !== undefined) {
    // The commit need not be on any branch.
    const how = ["--no-write-fetch-head", "--quiet"];
    await ask(clone, origin, ["fetch", ...how, "--", origin.url, "HEAD"]);
    await git(clone, ["update-ref", "--no-deref", "HEAD", head]);
  }
  const isDumb = /^(https?|ftps?):/i.test(origin.url) && !existsSync(join(clone, packets));
  await rm(join(clone, packets), { force: true });
  return { head, isDumb };
}

/** Checks a pack that came by the dumb protocol. Removes the clone if it is refused: the source may mend it. */
export async function checkPack(clone: string, path: string): Promise<void> {
  const index = join(clone, "checked.idx");
  try {
    await git(clone, ["index-pack", strict, "-o", index, join(clone, path)]);
  } catch (error) {
    await rm(clone, { recursive: true, force: true });
    throw error;
  }
  await rm(index, { force: true });
}

/** Merges small packs, and packs loose objects, which a fetch by the dumb protocol leaves. */
async function tidy(clone: string): Promise<void> {
  const packs = await packsOf(clone);
  const merged = packsToMerge(packs);
  const hasLoose = (await readdir(join(clone, "objects"))).some((name) => name.length === 2);
  if (merged.length === 0 && !hasLoose) return;
  const others = packs.filter((pack) => !merged.includes(pack));
  const kept = others.map(({ name }) => `--keep-pack=${name}.pack`);
  await git(clone, ["repack", "-a", "-d", "--quiet", ...kept], { hoursMax: transferHoursMax });
  // Another check of this host may be fetching into the clone.
  if (hasLoose) await git(clone, ["prune", "--expire=2.hours.ago"]);
}
