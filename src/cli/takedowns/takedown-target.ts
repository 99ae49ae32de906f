import { AbsentError, type MirrorClient, requestAny } from "../../app/client/verify/index.ts";
import { splitTarget } from "../../app/client/view/index.ts";
import { call, heightsEndpoint } from "../../app/shared/api/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import { type Digest, isDigest } from "../../core/base/index.ts";
import type { Entry } from "../../core/mirror/index.ts";
import type { VerifiedHead } from "../../core/proof/index.ts";
import { printStderr } from "../lib/output.ts";
import type { ReadOptions } from "../trees/reading.ts";

/** The options of `takedown` and `takedown lift`. */
export interface TakedownOptions extends ReadOptions {
  readonly reason?: string;
  readonly signWith?: readonly string[];
  readonly proposal?: string;
  readonly local?: boolean;
  readonly dryRun?: boolean;
}

/** The content that an argument names, and its `TREE/PATH`, or "" if the argument is a digest. */
export interface TakedownTarget {
  readonly content: Digest;
  readonly path: string;
}

/** The number of a tree's updates in which a deleted file is looked for. */
const searchedUpdatesMax = 100;

/** Returns the reason. Throws USAGE if there is none. */
export function requireReason({ reason = "" }: TakedownOptions): string {
  if (reason.trim() !== "") return reason.trim();
  throw new ConfigError("USAGE", "say why with --reason TEXT; the text is public");
}

/** Returns the target of an argument that is a SHA-256 digest. */
export function digestTarget(argument: string, options: ReadOptions): TakedownTarget | undefined {
  const content = argument.toLowerCase().replace(/^sha256[:-]/, "");
  if (!isDigest(content)) return undefined;
  if (options.height === undefined) return { content, path: "" };
  throw new ConfigError("USAGE", "a takedown applies to every height; omit --height with a digest");
}

/** Looks up `TREE[@HEIGHT]/PATH`. A path that was deleted recently means its last version. Throws USAGE, NOT_FOUND. */
export async function pathTarget(
  argument: string,
  { client, newest }: { readonly client: MirrorClient; readonly newest: VerifiedHead },
  options: ReadOptions,
): Promise<TakedownTarget> {
  const { tree: pinnedTree, path } = splitTarget(argument);
  const [, tree = "", pin] = /^(.*?)(?:@(\d{1,15}))?$/s.exec(pinnedTree) ?? [];
  if (path === "")
    throw new ConfigError(
      "USAGE",
      `expected TREE/PATH, or all 64 digits of a SHA-256 digest, not ${JSON.stringify(argument)}`,
    );
  const height = pin === undefined ? options.height : Number(pin);
  const entry =
    height === undefined
      ? await lastVersion(client, newest, { tree, path })
      : await client.entry(await client.head(height), tree, path);
  if (entry.kind === "file") return { content: entry.digest, path: `${tree}/${path}` };
  throw new ConfigError(
    "USAGE",
    `${argument} is a ${entry.kind}; a takedown withholds the content of one file, so name each file`,
  );
}

async function lastVersion(
  client: MirrorClient,
  newest: VerifiedHead,
  { tree, path }: { readonly tree: string; readonly path: string },
): Promise<Entry> {
  const entryAt = (head: VerifiedHead): Promise<Entry | undefined> =>
    client.entry(head, tree, path).catch((error: unknown) => {
      if (!(error instanceof AbsentError)) throw error;
      return undefined;
    });
  const current = await entryAt(newest);
  if (current !== undefined) return current;
  const { response } = await requestAny(client.servers, (server, signal) =>
    call(server, heightsEndpoint, { tree, limit: searchedUpdatesMax }, { signal }),
  );
  for (const { height } of response.heights.slice(0, searchedUpdatesMax)) {
    const entry = await entryAt(await client.head(height));
    if (entry === undefined) continue;
    printStderr(`${tree}/${path} has been deleted; using its version of height ${height}`);
    return entry;
  }
  throw new AbsentError(
    `${tree}/${path} does not exist, nor in the last ${searchedUpdatesMax} updates of its tree; pass --height, or the file's SHA-256 digest`,
  );
}
