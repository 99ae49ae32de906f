// A source may change between two requests. By the dumb protocol, git also overlooks responses that fail or break off.

import { readFile, rm } from "node:fs/promises";
import { isAbsolute, join } from "node:path";
import { TransientError } from "../source-error.ts";
import { git, gitOutput, gitWithRemote, type Origin, type RemoteInfo, stash } from "./git-clone.ts";

/** A file of a clone may not be as the source has it. */
export class Doubt extends TransientError {
  readonly path: string;

  constructor(path: string, why: string) {
    super(why);
    this.path = path;
  }
}

/** Throws a {@link Doubt} about a clone that has just been updated. */
export async function confirmClone(
  clone: string,
  origin: Origin,
  { head, isDumb }: RemoteInfo,
): Promise<void> {
  if (head !== undefined && !(await gitOutput(clone, ["rev-parse", "--quiet", "--verify", "HEAD"])))
    throw new Doubt("HEAD", "the source has changed its default branch meanwhile, or hides it");
  if (!isDumb || isAbsolute(origin.url)) return;
  const list = await listReferences(clone, origin);
  const fetched = namesIn(await gitOutput(clone, ["show-ref"]));
  if (!["", "\n"].includes(list.slice(-1)) || namesIn(list).symmetricDifference(fetched).size > 0)
    throw new Doubt("info/refs", "the source's list of references breaks off, or keeps changing");
  if (head === undefined && fetched.values().some((name) => name.startsWith("refs/heads/")))
    throw new Doubt("HEAD", "the source names no default branch that it has; it may be busy");
}

const namesIn = (list: string): ReadonlySet<string> =>
  new Set(list.match(/refs\/[^\n]*/g)?.filter((name) => name !== stash && !name.endsWith("^{}")));

/** Returns the file `info/refs`, which git downloads with its own settings. `ls-remote` would drop a broken last line. */
async function listReferences(clone: string, origin: Origin): Promise<string> {
  const url = (await gitOutput(clone, ["ls-remote", "--get-url", "--", origin.url])).trim();
  const helper = ["remote-http", url, url];
  const canDownload =
    /^https?:/i.test(url) &&
    /^get$/m.test(String(await git(clone, helper, { input: "capabilities\n\n" })));
  // Git has that command since 2.38.
  if (!canDownload) return gitWithRemote(clone, origin, ["ls-remote", "--refs", "--", origin.url]);
  const file = join(clone, "listed");
  // Git would resume an earlier download.
  for (const path of [file, `${file}.temp`]) await rm(path, { force: true });
  const address = `${url.replace(/\/*$/, "")}/info/refs?service=git-upload-pack`.replaceAll(
    " ",
    "%20",
  );
  await gitWithRemote(clone, origin, helper, `get ${address} listed\n\n`);
  return readFile(file, "utf8");
}
