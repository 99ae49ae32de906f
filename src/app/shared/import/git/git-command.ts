import { run } from "../command.ts";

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
  // These indices answer for objects that a clone may have lost.
  "core.commitGraph=false",
  "core.multiPackIndex=false",
  "fetch.writeCommitGraph=false",
  "gc.auto=0",
  "maintenance.auto=false",
  // Other reference formats are not files that a client of the dumb protocol can read.
  "init.defaultRefFormat=files",
  "pack.packSizeLimit=0",
  "pack.indexVersion=2",
  "repack.writeBitmaps=false",
  // The user's settings for `origin` could add references.
  "clone.defaultRemoteName=smalti-source",
  // A reflog would keep objects that the source has dropped.
  "core.logAllRefUpdates=false",
].flatMap((setting) => ["-c", setting]);

export type GitOptions = Omit<Parameters<typeof run>[2] & object, "cwd">;

/** Runs git in a clone. */
export function git(
  clone: string,
  args: readonly string[],
  options: GitOptions = {},
): Promise<Buffer> {
  const env = { ...options.env, GIT_NO_REPLACE_OBJECTS: "1" };
  // Git would take a repository above a damaged clone in its place, which may be the user's own.
  const place = args[0] === "clone" ? [] : [`--git-dir=${clone}`];
  return run("git", [...place, ...settings, ...args], { ...options, env, cwd: clone });
}
