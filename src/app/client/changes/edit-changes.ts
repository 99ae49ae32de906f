// Finds the changes of `rm`, `cp` and `rollback`. It fetches only the directories that differ, and no content.

import { posix } from "node:path";
import { CodedError } from "../../../core/base/index.ts";
import type { Entry } from "../../../core/mirror/index.ts";
import type { VerifiedHead } from "../../../core/proof/index.ts";
import { ConfigError } from "../../shared/genesis/index.ts";
import type { CheckedFilter } from "../local/index.ts";
import { checkedFilter, directoriesAbove, refuseExcludedFile } from "../local/index.ts";
import {
  asDirectory,
  compareDestination,
  findDestination,
  findFileDestination,
  joinTreePath,
} from "../publish/index.ts";
import { AbsentError, type MirrorClient } from "../verify/index.ts";
import { type Compare, pushAll, type Remote, type Sink } from "./compared.ts";
import type { TreeAddress } from "./tree-address.ts";

/** A height in decimal, and a line end. */
const snapshotBytesMax = 32;

/** Removes existing paths of one tree. Throws NOT_FOUND. */
export function compareRemoval(addresses: readonly TreeAddress[]): Compare {
  return async (remote, { into }) => {
    const { client, tree } = remote;
    const head = await requireHead(remote);
    const entries = new Map<string, Entry>();
    for (const address of addresses)
      entries.set(address.path, await fetchEntry(client, head, address));
    for (const [path, entry] of entries) {
      const isCovered =
        path !== "" && ["", ...directoriesAbove(path)].some((above) => entries.has(above));
      if (!isCovered)
        await pushAll(
          compareDestination(client, { path, entry, obstacle: undefined }, undefined),
          into,
        );
    }
    return { treeRoot: await client.rootOf(head, tree) };
  };
}

/**
 * Makes `to` equal to `from`. Unless `isExact`, a file that is copied to a directory goes into it. Throws NOT_FOUND.
 */
export function compareCopy(
  from: TreeAddress & { readonly at: string | undefined },
  to: TreeAddress & { readonly isExact?: boolean },
): Compare {
  return async (remote, options) => {
    const { client, tree } = remote;
    const head = await requireHead(remote);
    const source = from.at === undefined ? head : await fetchHeadAt(client, head, from.at);
    const entry = await fetchEntry(client, source, from);
    const isDirectory = entry.kind === "directory";
    if (!isDirectory) refuseExcludedFile(posix.basename(from.path), options);
    const destination = await (isDirectory || to.isExact === true
      ? findDestination(client, { head, tree, path: to.path })
      : findFileDestination(
          client,
          { head, tree, path: to.writtenPath },
          posix.basename(from.path),
        ));
    const { path } = destination;
    const prefix = path === "" ? "" : `${path}/`;
    const filter = checkedFilter(options.filter, {
      directory: `/${from.tree}/${from.path}`,
      counterpart: `/${to.tree}/${to.path}`,
      onWarning: remote.onSlip,
    });
    await pushAll(
      compareDestination(client, destination, entry),
      selecting(prefix, filter, options.into),
    );
    filter.warnOfUnmatched();
    return { path: isDirectory ? prefix : path, treeRoot: asDirectory(destination).root };
  };
}

/** Drops the differences that the filter excludes. Its patterns are relative to `prefix`. */
function selecting(prefix: string, { excludes, refuseSlip }: CheckedFilter, into: Sink): Sink {
  return {
    push: (difference) => {
      const { path, isReplaced } = difference;
      const isExcluded = path.startsWith(prefix) && excludes(path.slice(prefix.length), false);
      if (!isExcluded && path.startsWith(prefix)) refuseSlip(path.slice(prefix.length));
      // A path may be too long or too deep in its new place.
      if (!isExcluded) into.push({ ...difference, path: joinTreePath(path, "") });
      else if (isReplaced)
        throw new CodedError(
          "KIND_CHANGED",
          `the excluded file ${JSON.stringify(path)} is in the way of a new path; remove it first`,
        );
    },
  };
}

async function requireHead(remote: Remote): Promise<VerifiedHead> {
  const head = await remote.head;
  if (head === undefined) throw new AbsentError("nothing has been published in this network yet");
  return head;
}

async function fetchEntry(
  client: MirrorClient,
  head: VerifiedHead,
  { tree, path, writtenPath }: TreeAddress,
): Promise<Entry> {
  const entry = await client.entry(head, tree, path);
  if (entry.kind === "directory" || path === writtenPath) return entry;
  throw new ConfigError(
    "USAGE",
    `${tree}/${path} is a ${entry.kind}, not a directory; omit the final slash`,
  );
}

/** Fetches the state at a height, or at the one that a snapshot names. */
export async function fetchHeadAt(
  client: MirrorClient,
  newest: VerifiedHead,
  at: string,
): Promise<VerifiedHead> {
  const text = /^[A-Za-z][\w.-]*$/.test(at) ? await readSnapshot(client, newest, at) : at;
  if (!/^\d{1,15}$/.test(text))
    throw new ConfigError(
      "USAGE",
      `${JSON.stringify(at)} is neither a height nor the name of one; see: smalti log`,
    );
  const height = Number(text);
  if (height < 1 || height > newest.height)
    throw new AbsentError(
      `there is no height ${height}: they go from 1 to ${newest.height}; see: smalti log`,
    );
  return client.head(height);
}

async function readSnapshot(
  client: MirrorClient,
  head: VerifiedHead,
  name: string,
): Promise<string> {
  const entry = await client.entry(head, "snapshots", name);
  if (entry.kind !== "file" || entry.size > snapshotBytesMax) return "";
  return Buffer.from(await client.small(entry.digest, `/@${head.height}/snapshots/${name}`))
    .toString()
    .trim();
}
