// A source may change between two requests. By the dumb protocol, git also overlooks responses that fail or break off.

import { readFile, rm } from "node:fs/promises";
import { isAbsolute, join } from "node:path";
import { messageOf } from "../../../../core/base/index.ts";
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
  const shown = await gitOutput(clone, ["show-ref", "--head"]);
  if (head !== undefined && !/^\w+ HEAD$/m.test(shown))
    throw new Doubt("HEAD", "the source has changed its default branch meanwhile, or hides it");
  const fetched = namesIn(shown);
  // The packets of a smart server show a cut, unless the response is empty, which passes for a dumb one.
  if (isAbsolute(origin.url) || (!isDumb && fetched.size > 0)) return;
  const listed = namesIn(await gitWithRemote(clone, origin, ["ls-remote", "--", origin.url]));
  // A cache may have an older copy of the file, with fewer references. `ls-remote` bypasses it, but drops a broken line.
  const file = isDumb ? await downloadList(clone, origin) : "";
  const isWhole = ["", "\n"].includes(file.slice(-1)) && namesIn(file).isSubsetOf(fetched);
  if (!isWhole || listed.symmetricDifference(fetched).size > 0)
    throw new Doubt("info/refs", "the source's list of references breaks off, or keeps changing");
  if (head === undefined && fetched.size > 0)
    throw new Doubt("HEAD", "the source names no default branch that it has; it may be busy");
}

const namesIn = (list: string): ReadonlySet<string> =>
  new Set(list.match(/refs\/[^\n]*/g)?.filter((name) => name !== stash && !name.endsWith("^{}")));

/** Returns the file `info/refs`, which git downloads with its own settings; an empty text if git cannot do that. */
async function downloadList(clone: string, origin: Origin): Promise<string> {
  const url = (await gitOutput(clone, ["ls-remote", "--get-url", "--", origin.url])).trim();
  const helper = ["remote-http", url, url];
  const canDownload =
    /^https?:/i.test(url) &&
    /^get$/m.test(String(await git(clone, helper, { input: "capabilities\n\n" })));
  // Git has that command since 2.38.
  if (!canDownload) return "";
  const file = join(clone, "listed");
  // Git would resume an earlier download.
  for (const path of [file, `${file}.temp`]) await rm(path, { force: true });
  const address = `${url.replace(/\/*$/, "")}/info/refs?service=git-upload-pack`.replaceAll(
    " ",
    "%20",
  );
  await gitWithRemote(clone, origin, helper, `get ${address} listed\n\n`).catch(
    (error: unknown) => {
      throw new Doubt("info/refs", messageOf(error));
    },
  );
  return readFile(file, "utf8");
}
