// What a source offers. With the dumb protocol, git overlooks a list of references that breaks off, and a failed request
// for `HEAD`. So these two files are downloaded and parsed here, and git only fetches the objects.

import { hash } from "node:crypto";
import { readFile, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import { SourceError, TransientError } from "../source-error.ts";
import { git } from "./git-command.ts";
import { parseReferences } from "./git-references.ts";
import { effectiveUrl, type Remote } from "./git-remote.ts";

/** Readings of a dumb source, of which two must agree. */
const readingsMax = 5;
/** Enough for two million references. */
const listBytesMax = 256 * 1024 * 1024;
/** Object stores respond with 403 for a missing file. */
const absentStatuses = [403, 404, 410];

/** Names are read as Latin-1, which keeps each of their bytes. */
export interface Listing {
  /** The commit at `HEAD`, if there is one. */
  readonly head: string | undefined;
  /** The reference that `HEAD` names, if that is known. */
  readonly branch: string | undefined;
  /** Whether git copies packs, as from a bundle or by the dumb protocol. It then neither chooses nor checks objects. */
  readonly isDumb: boolean;
  /** Name → object. Without it, git reads the references as it fetches. */
  readonly references?: ReadonlyMap<string, string>;
}

export async function readListing(remote: Remote): Promise<Listing> {
  const { output, isSmart } = await remote.runTraced([
    "ls-remote",
    "--symref",
    "--",
    remote.url,
    "HEAD",
  ]);
  const url = isSmart ? undefined : await downloadUrl(remote);
  if (url !== undefined) return readUntilRepeated(remote, url);
  const text = output.toString("latin1");
  const [, branch] = /^ref: (refs\/[^\t]+)\tHEAD$/m.exec(text) ?? [];
  const [, head] = /^([0-9a-f]+)\tHEAD$/m.exec(text) ?? [];
  return { head, branch, isDumb: !isSmart };
}

/** The HTTP address to which the user's settings lead, if git can download single files: since version 2.38. */
async function downloadUrl({ scratch, url }: Remote): Promise<string | undefined> {
  const address = await effectiveUrl(scratch, url);
  if (!/^https?:/i.test(address)) return undefined;
  const input = "capabilities\n\n";
  const capabilities = await git(scratch, ["remote-http", address, address], { input });
  return /^get$/m.test(String(capabilities)) ? address : undefined;
}

/** One reading may have ended early at the end of a line, or have a `HEAD` from another moment than its list. */
async function readUntilRepeated(remote: Remote, url: string): Promise<Listing> {
  const seen = new Set<string>();
  while (seen.size < readingsMax) {
    const references = parseList(await download(remote, url, "info/refs?service=git-upload-pack"));
    const headFile = await download(remote, url, "HEAD");
    // Branches may move meanwhile.
    const outline = hash(
      "sha256",
      [headFile?.replace(objectId, ""), ...references.keys()].join("\n"),
    );
    if (seen.has(outline)) return { ...parseHead(headFile, references), references, isDumb: true };
    seen.add(outline);
  }
  throw new TransientError(`git: the source's list of references keeps changing; ${tryLater}`);
}

const objectId = /^([0-9a-f]{40}|[0-9a-f]{64})\b/;
/** A name has no control character. A NUL would end it in the input of `git update-ref`. */
const listLine = /^([0-9a-f]{40}|[0-9a-f]{64})\t[ -~\x80-\xff]+$/;
const tryLater = "nothing is published; import again later";

function parseList(text: string | undefined): ReadonlyMap<string, string> {
  const lines = text?.split("\n");
  if (text === undefined || lines?.pop() !== "" || !lines.every((line) => listLine.test(line)))
    throw new TransientError(
      `git: the source's list of references (info/refs) breaks off, or is no such list; ${tryLater}`,
    );
  const isReference = (name: string): boolean => name.startsWith("refs/") && !name.endsWith("^{}");
  return new Map(
    parseReferences(text, "\t")
      .entries()
      .filter(([name]) => isReference(name)),
  );
}

function parseHead(
  text: string | undefined,
  references: ReadonlyMap<string, string>,
): Pick<Listing, "head" | "branch"> {
  const [, branch] = /^ref: (refs\/[!-~\x80-\xff]+)\s*$/.exec(text ?? "") ?? [];
  if (branch !== undefined) return { branch, head: references.get(branch) };
  const [head] = objectId.exec(text ?? "") ?? [];
  // An empty response from any server would pass for an empty repository.
  if (head === undefined && (text !== undefined || references.size === 0))
    throw new TransientError(`git: the source sends no valid file HEAD; ${tryLater}`);
  return { branch, head };
}

/** Downloads a file with the user's settings of git, past caches. Returns `undefined` if the source lacks it. */
async function download(remote: Remote, url: string, path: string): Promise<string | undefined> {
  const base = url.replace(/\/*$/, "/").replaceAll(" ", "%20");
  const file = join(remote.scratch, "download");
  // Git would resume an earlier download.
  for (const one of [file, `${file}.temp`]) await rm(one, { force: true });
  let status: number | undefined;
  const options = {
    input: `get ${base}${path} download\n\n`,
    // Git drops a header whose setting is less specific than an earlier one.
    settings: ["Pragma", "Cache-Control"].map(
      (name) => [`http.${base}.extraHeader`, `${name}: no-cache`] as const,
    ),
    // Only the trace has the status. It also has secrets, so the error output is not quoted.
    env: { GIT_TRACE_CURL: "2", GIT_TRACE_CURL_NO_DATA: "1" },
    onErrorLine: (line: string): void => {
      const [, code] = /<= Recv header: HTTP\/\S+ (\d{3})/.exec(line) ?? [];
      if (code !== undefined) status = Number(code);
    },
  };
  const name = path.replace(/\?.*/, "");
  try {
    await remote.run(["remote-http", url, url], options);
  } catch {
    if (name === "HEAD" && absentStatuses.includes(status ?? 0)) return undefined;
    const cause =
      (status ?? 0) >= 300 ? `the source responds with ${status}` : "the transfer breaks off";
    throw new TransientError(`git: cannot download ${name}: ${cause}; ${tryLater}`);
  }
  if ((await stat(file)).size > listBytesMax)
    throw new SourceError(
      `git: the source's file ${name} is larger than ${listBytesMax / 2 ** 20} MiB`,
    );
  return readFile(file, "latin1");
}
