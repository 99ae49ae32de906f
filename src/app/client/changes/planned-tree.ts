import { createHash } from "node:crypto";
import { readFile } from "node:fs/promises";
import { type Digest, limits } from "../../../core/base/index.ts";
import type { Difference, Leaf } from "../../../core/mirror/index.ts";
import { fetchDescents, type MirrorClient } from "../verify/index.ts";

/** A published tree, and the differences that an update would apply to it. */
export interface PlannedTree {
  readonly client: MirrorClient;
  readonly treeRoot: Digest | undefined;
  readonly differences: Iterable<Difference>;
  /** The local file with the new content of a path; `undefined` if only the network has it. */
  readonly localFile: (path: string) => string | undefined;
}

/** The entries at a path before and after the update. They are the same object if it does not change. */
export type Versions = Pick<Difference, "before" | "after">;
type FileLeaf = Extract<Leaf, { kind: "file" }>;

/** Looks up many paths with one pass over the differences. */
export async function fetchVersions(
  { client, treeRoot, differences }: PlannedTree,
  paths: readonly string[],
): Promise<(path: string) => Versions> {
  const unchanged = new Set(paths);
  const versions = new Map<string, Versions>();
  for (const difference of differences) {
    if (unchanged.size === 0) break;
    if (unchanged.delete(difference.path)) versions.set(difference.path, difference);
  }
  const descents =
    treeRoot === undefined ? [] : await fetchDescents(client, treeRoot, [...unchanged]);
  for (const [path, { entry, depth }] of descents)
    if (entry?.kind !== "directory" && depth === path.split("/").length)
      versions.set(path, { before: entry, after: entry });
  return (path) => versions.get(path) ?? { before: undefined, after: undefined };
}

/** Reads a file into memory, from `localFile` if there is one. The caller limits its size. */
export async function readContent(
  client: MirrorClient,
  leaf: FileLeaf,
  localFile?: string,
): Promise<Uint8Array> {
  if (localFile !== undefined) return readFile(localFile);
  const pieces: Uint8Array[] = [];
  if (leaf.size <= limits.packedBlobBytesMax)
    for await (const { bytes } of client.smallBlobs([leaf.digest])) pieces.push(Buffer.from(bytes));
  else
    await client.large(leaf, {
      offset: async () => Buffer.concat(pieces).length,
      hash: async () => createHash("sha256").update(Buffer.concat(pieces)),
      write: async (piece) => void pieces.push(Buffer.from(piece)),
      reset: async () => void pieces.splice(0),
    });
  return Buffer.concat(pieces);
}
