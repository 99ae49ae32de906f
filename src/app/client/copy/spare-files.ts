// Finds content among the local files that a tree no longer has, as after a directory was renamed.

import { createHash, type Hash } from "node:crypto";
import { createReadStream, readFileSync } from "node:fs";
import { type Digest, limits } from "../../../core/base/index.ts";
import type { LocalDirectory } from "../directory/index.ts";

/** The most files that are considered. */
const filesMax = 200_000;

/** Returns the SHA-256 state of a file. */
export async function hashFile(path: string): Promise<Hash> {
  const hash = createHash("sha256");
  for await (const piece of createReadStream(path, { highWaterMark: limits.blobChunkBytes }))
    hash.update(piece as Buffer);
  return hash;
}

/** For a small file, trips to the thread pool would cost more than the read. */
export async function digestOfFile(path: string, size: number): Promise<string> {
  const isSmall = size <= limits.blobChunkBytes;
  return (isSmall ? createHash("sha256").update(readFileSync(path)) : await hashFile(path)).digest(
    "hex",
  );
}

/** Reads a file only if content of its size is wanted, and at most once. */
export class SpareFiles {
  readonly #directory: LocalDirectory;
  readonly #paths: Iterable<string>;
  /** By size. Bound: `filesMax`. */
  #unread: Map<number, string[]> | undefined;
  /** Digest → path. Bound: the same. */
  readonly #read = new Map<string, string>();

  constructor(directory: LocalDirectory, paths: Iterable<string>) {
    this.#directory = directory;
    this.#paths = paths;
  }

  /** Returns the location of a file that had this content when it was read. */
  async find({
    digest,
    size,
  }: {
    readonly digest: Digest;
    readonly size: number;
  }): Promise<string | undefined> {
    this.#unread ??= this.#bySize();
    const candidates = this.#unread.get(size) ?? [];
    while (!this.#read.has(digest) && candidates.length > 0) {
      const path = candidates.pop() ?? "";
      // A file that cannot be read only costs a download.
      const found = await digestOfFile(this.#directory.pathOf(path), size).catch(() => undefined);
      if (found !== undefined) this.#read.set(found, path);
    }
    const path = this.#read.get(digest);
    return path !== undefined && this.#directory.stat(path)?.isFile()
      ? this.#directory.pathOf(path)
      : undefined;
  }

  #bySize(): Map<number, string[]> {
    const sizes = new Map<number, string[]>();
    for (const path of Iterator.from(this.#paths).take(filesMax)) {
      const stat = this.#directory.stat(path);
      if (stat?.isFile() && stat.size > 0) sizes.getOrInsert(stat.size, []).push(path);
    }
    // The files of a renamed directory are wanted in their order.
    for (const paths of sizes.values()) paths.reverse();
    return sizes;
  }
}
