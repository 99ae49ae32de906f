// A source may change between two requests. By the dumb protocol, git also overlooks responses that fail or break off.

import { isAbsolute } from "node:path";
import { ArchiveClient, urlBelow } from "../http/archive-client.ts";
import { savedLogin } from "../netrc.ts";
import { TransientError } from "../source-error.ts";
import { SourceSsrfGuard } from "../ssrf-guard.ts";
import { gitOutput, gitWithRemote, type Origin, type RemoteInfo, stash } from "./git-clone.ts";

const listBytesMax = 256 * 1024 * 1024;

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

/** Fetches the list with a client that notices a broken response. Git fetches it if that needs its own settings. */
async function listReferences(clone: string, origin: Origin): Promise<string> {
  const { url } = origin;
  if (/^https?:/i.test(url)) {
    const login = origin.login ?? (await savedLogin(url));
    const web = new ArchiveClient(new SourceSsrfGuard({ url, login, also: [] }), {});
    const document = await web
      .fetchDocument(urlBelow(url, "info/refs"), listBytesMax)
      .catch((error: unknown) => {
        if (web.hasReceived && error instanceof TransientError)
          throw new Doubt("info/refs", error.message);
      })
      .finally(() => web.close());
    if (document) return document.bytes.toString();
  }
  return gitWithRemote(clone, origin, ["ls-remote", "--refs", "--", url]);
}
