import { opendirSync } from "node:fs";
import { mkdir, readdir, rename, rm, rmdir } from "node:fs/promises";
import { dirname, join } from "node:path";
import { probeFile, syncDirectory, unlessAbsent } from "../files/index.ts";

/** The name of a file of a large blob: its digest, and the extension of a checksum file or a recipe (delta). */
const fileName = /^[0-9a-f]{64}(\.[a-z.]+)?$/;
const shardName = /^[0-9a-f]{2}$/;

/** Returns the local path of a blob store's file. `name` is its name in a bucket, which has no shards. */
export function localPath(directory: string, name: string): string {
  return join(directory, name.replace(/^large\/(..)/, "large/$1/$1"));
}

/**
 * The directory of large files. It has 256 shards, subdirectories named by the first byte of the digest, because the
 * index of one ext4 directory is full at a few million names.
 */
export class LargeDirectory {
  readonly #root: string;
  /** Shards whose own names are known to be durable. Bound: 256. */
  readonly #durable = new Set<string>();

  /** `directory` is that of the blob store. */
  constructor(directory: string) {
    this.#root = join(directory, "large");
  }

  /** Returns the path of a file, whose name begins with a digest. */
  path(name: string): string {
    return join(this.#root, name.slice(0, 2), name);
  }

  /** Creates the shard of a file durably, unless it exists. */
  async prepare(name: string): Promise<void> {
    const shard = dirname(this.path(name));
    if (this.#durable.has(shard) && probeFile(shard)) return;
    this.#durable.delete(shard);
    await mkdir(shard, { recursive: true, mode: 0o700 });
    await syncDirectory(this.#root);
    this.#durable.add(shard);
  }

  /** Makes the names in the shards of these files durable. */
  async sync(names: readonly string[]): Promise<void> {
    for (const shard of new Set(names.map((name) => dirname(this.path(name)))))
      await unlessAbsent(shard, syncDirectory);
  }

  /** Yields the names of all files, one shard at a time. */
  async *list(): AsyncGenerator<readonly string[]> {
    for (const shard of await this.#shards())
      yield (await readdir(shard)).filter((name) => fileName.test(name));
  }

  async #shards(): Promise<readonly string[]> {
    const names = (await readdir(this.#root)).filter((name) => shardName.test(name));
    return names.map((name) => join(this.#root, name));
  }

  /** Whether a file lies outside the shards, as all do before data format 3. */
  get hasFlatFiles(): boolean {
    for (const _ of this.#flatFiles()) return true;
    return false;
  }

  /** Streams the names, since there may be millions. */
  *#flatFiles(): Generator<string> {
    const listing = opendirSync(this.#root);
    try {
      for (let entry = listing.readSync(); entry !== null; entry = listing.readSync())
        if (fileName.test(entry.name)) yield entry.name;
    } finally {
      listing.closeSync();
    }
  }

  /** Moves every flat file into its shard. After a crash, each file is in one of the two places, or in both. */
  async fanOut(): Promise<void> {
    // Some file systems skip names if the directory changes while it is listed.
    while (this.hasFlatFiles)
      for (const name of this.#flatFiles()) {
        await this.prepare(name);
        await move(join(this.#root, name), this.path(name));
      }
    for (const shard of await this.#shards()) await syncDirectory(shard);
    await syncDirectory(this.#root);
  }

  /** The inverse of {@link fanOut}. */
  async flatten(): Promise<void> {
    for (const shard of await this.#shards()) {
      for (const name of await readdir(shard))
        await move(join(shard, name), join(this.#root, name));
      await syncDirectory(this.#root);
      await rmdir(shard);
    }
    await syncDirectory(this.#root);
  }
}

async function move(from: string, to: string): Promise<void> {
  await rename(from, to);
  // If both names are links to one file, `rename` does nothing.
  await rm(from, { force: true });
}
