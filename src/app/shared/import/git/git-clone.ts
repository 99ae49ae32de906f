import { existsSync } from "node:fs";
import { mkdir, mkdtemp, readdir, rename, rm } from "node:fs/promises";
import { dirname, join, resolve } from "node:path";
import { run, transferHoursMax } from "../command.ts";
import { authorizationOf, type Login } from "../login.ts";
import { withRetries } from "../retries.ts";
import { SourceError } from "../source-error.ts";
import { isTransient, withAdvice } from "./git-failures.ts";
import { listPacks, packsToMerge } from "./git-packs.ts";

/**
 * fsck errors in old objects that `git clone` accepts, and that many projects have in their history (git-fsck, "FSCK
 * MESSAGES"). Names and URLs that could make a client write or run something remain errors, as do damaged objects.
 */
const ignoredFsckErrors = [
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
export const strictIndexOption: string = `--strict=${ignoredFsckErrors.map((fault) => `${fault}=ignore`).join(",")}`;

/** Settings that a user's own configuration must not change. */
const settings = [
  // Keeps `git` from running a program named in an address.
  "protocol.ext.allow=never",
  // Prevents SSRF: a redirect might lead into the operator's network. The operator must update the URL of a moved
  // repository.
  "http.followRedirects=false",
  // Ends a transfer that is silent for ten minutes.
  "http.lowSpeedLimit=1",
  "http.lowSpeedTime=600",
  // Version 2 lets a writer request an object by its id.
  "protocol.version=2",
  "fetch.fsckObjects=true",
  ...ignoredFsckErrors.map((fault) => `fetch.fsck.${fault}=ignore`),
  // Every fetch is stored as a pack. `repack` merges them.
  "fetch.unpackLimit=1",
  "gc.auto=0",
  "maintenance.auto=false",
  // Other reference formats are not files that a client of the dumb protocol can read.
  "init.defaultRefFormat=files",
  "pack.packSizeLimit=0",
  "repack.writeBitmaps=false",
  // A reflog would keep objects that the source has dropped.
  "core.logAllRefUpdates=false",
].flatMap((setting) => ["-c", setting]);

/** File in a clone to which git writes its packet trace. */
const packetTraceFile = "packets";

/** A working repository offers this reference like any other, although it holds uncommitted changes. */
export const stash = "refs/stash";

/** A remote repository and its credentials. */
export interface Origin {
  readonly url: string;
  readonly login: Login | undefined;
}

/** What `ls-remote` reveals about a remote. */
export interface RemoteInfo {
  /** The commit at `HEAD`, if there is one. */
  readonly head: string | undefined;
  /** Whether git copies its packs, as from a bundle or by the dumb protocol. It then neither chooses nor checks objects. */
  readonly isDumb: boolean;
}

/** Runs git in a clone. */
export function git(
  clone: string,
  args: readonly string[],
  options: Omit<Parameters<typeof run>[2] & object, "cwd"> = {},
): Promise<Buffer> {
  const env = { ...options.env, GIT_NO_REPLACE_OBJECTS: "1" };
  // Git would take a repository above a damaged clone in its place, which may be the user's own.
  const place = args[0] === "clone" ? [] : [`--git-dir=${clone}`];
  return run("git", [...place, ...settings, ...args], { ...options, env, cwd: clone });
}

/** Runs git with a connection to the source. */
export async function gitWithRemote(
  directory: string,
  { url, login }: Origin,
  args: readonly string[],
  input = "",
): Promise<string> {
  const env = {
    ...(await authorityEnv(directory, url)),
    ...(login === undefined
      ? {}
      : authorizationEnv(url, await withPassword(directory, url, login))),
    // Traces the packets of the Git protocol. The dumb protocol has none.
    ...(args[0] === "ls-remote" ? { GIT_TRACE_PACKET: join(directory, packetTraceFile) } : {}),
  };
  try {
    const attempt = (): Promise<Buffer> =>
      git(directory, args, {
        env,
        input,
        isTransient: (failure) => isTransient(url, failure),
        hoursMax: transferHoursMax,
      });
    // Git keeps nothing of an interrupted transfer.
    return (await withRetries(attempt, { hasProgressed: () => false })).toString();
  } catch (error) {
    throw withAdvice(error);
  }
}

/** Git does not read the usual variables for certificate authorities. Its own settings come first. */
async function authorityEnv(directory: string, url: string): Promise<Record<string, string>> {
  const env: Record<string, string> = {};
  const { SSL_CERT_FILE: file, SSL_CERT_DIR: folder } = process.env;
  for (const [value, setting] of [
    [file, "CAInfo"],
    [folder, "CAPath"],
  ] as const) {
    const own = `GIT_SSL_${setting.toUpperCase()}`;
    if (!value || process.env[own] || !url.startsWith("https:")) continue;
    const set = await git(directory, ["config", "--get-urlmatch", `http.ssl${setting}`, url], {
      allowedExitCodes: [1],
    });
    if (set.length === 0) env[own] = resolve(value);
  }
  return env;
}

/** Passes the password in the environment, because other users of this machine could read arguments. */
const authorizationEnv = (url: string, login: Login): Readonly<Record<string, string>> => ({
  GIT_CONFIG_COUNT: "2",
  GIT_CONFIG_KEY_0: `http.${new URL(url).origin}/.extraHeader`,
  GIT_CONFIG_VALUE_0: `Authorization: ${authorizationOf(login)}`,
  // If the server refuses that login, git would erase the one that the user has saved.
  GIT_CONFIG_KEY_1: `credential.${new URL(url).origin}.helper`,
  GIT_CONFIG_VALUE_1: "",
});

/** Asks git's credential helpers for the password of a user. A token in place of the name has none. */
async function withPassword(directory: string, url: string, login: Login): Promise<Login> {
  if (login.password !== "" || /\p{Cc}/u.test(login.user)) return login;
  const input = `url=${url}\nusername=${login.user}\n\n`;
  const output = await git(directory, ["credential", "fill"], { input, allowedExitCodes: [128] });
  const [, password = ""] = /^password=(.*)$/m.exec(String(output)) ?? [];
  return { ...login, password };
}

/** Clones a repository or updates its clone: all references except the stash, and every object that they need. */
export async function syncClone(clone: string, origin: Origin): Promise<RemoteInfo> {
  const exists = await isRepository(clone);
  // Earlier releases copied a repository on the same disk, without the objects that it borrows from others.
  if (exists && !existsSync(join(clone, "objects/info/alternates"))) {
    const all = "+refs/*:refs/*";
    const flags = ["--prune", "--update-shallow", "--no-write-fetch-head", "--quiet"];
    await gitWithRemote(clone, origin, ["fetch", ...flags, "--", origin.url, all, `^${stash}`]);
  } else await createClone(clone, origin);
  if (existsSync(join(clone, "shallow"))) {
    await rm(clone, { recursive: true, force: true });
    throw new SourceError(
      `${origin.url} is a shallow clone, without its older commits: run "git fetch --unshallow" there, or import the repository that it comes from`,
    );
  }
  await git(clone, ["update-ref", "--no-deref", "-d", stash]);
  return copyHead(clone, origin);
}

/** A crash can leave `HEAD` empty. */
async function isRepository(clone: string): Promise<boolean> {
  if (!existsSync(join(clone, "HEAD"))) return false;
  return (await git(clone, ["rev-parse", "--git-dir"], { allowedExitCodes: [128] })).length > 0;
}

/** Clones into a temporary directory first, so that an interrupted clone is never mistaken for a complete one. */
async function createClone(clone: string, origin: Origin): Promise<void> {
  await rm(clone, { recursive: true, force: true });
  await mkdir(dirname(clone), { recursive: true });
  const temporary = await mkdtemp(join(dirname(clone), "git-"));
  try {
    // A plain copy would lack the borrowed objects, skip all checks, and include everything that the source has
    // dropped.
    const flags = ["--mirror", "--no-local", "--quiet"];
    await gitWithRemote(temporary, origin, [
      "clone",
      ...flags,
      "--",
      origin.url,
      join(temporary, "clone"),
    ]);
    // A concurrent check on this host may have finished first. Its clone is just as good.
    await rename(join(temporary, "clone"), clone).catch((error: unknown) => {
      if (!existsSync(join(clone, "HEAD"))) throw error;
    });
  } finally {
    await rm(temporary, { recursive: true, force: true });
  }
}

/** Gives the clone the `HEAD` of the source. */
async function copyHead(clone: string, origin: Origin): Promise<RemoteInfo> {
  await rm(join(clone, packetTraceFile), { force: true });
  const output = await gitWithRemote(clone, origin, [
    "ls-remote",
    "--symref",
    "--",
    origin.url,
    "HEAD",
  ]);
  const isDumb = !existsSync(join(clone, packetTraceFile));
  const [, branch] = /^ref: (refs\/[^\t]+)\tHEAD$/m.exec(output) ?? [];
  const [, head] = /^([0-9a-f]+)\tHEAD$/m.exec(output) ?? [];
  if (branch !== undefined) await git(clone, ["symbolic-ref", "HEAD", branch]);
  else if (head !== undefined) {
    // The commit need not be on any branch.
    const flags = ["--no-write-fetch-head", "--quiet"];
    await gitWithRemote(clone, origin, ["fetch", ...flags, "--", origin.url, "HEAD"]);
    await git(clone, ["update-ref", "--no-deref", "HEAD", head]);
  } else if (!(await gitOutput(clone, ["symbolic-ref", "--quiet", "HEAD"])))
    // The source has left the commit of an earlier run.
    await git(clone, ["symbolic-ref", "HEAD", "refs/heads/master"]);
  return { head, isDumb };
}

/** Runs a command that fails with exit code 1 if it has nothing to print. */
export const gitOutput = async (clone: string, args: readonly string[]): Promise<string> =>
  String(await git(clone, args, { allowedExitCodes: [1] }));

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
  // A concurrent check on this host may be fetching into the clone.
  if (hasLoose) await git(clone, ["prune", "--expire=2.hours.ago"]);
  await git(clone, ["pack-refs", "--all", "--prune"]);
  await git(clone, ["update-server-info"]);
}
