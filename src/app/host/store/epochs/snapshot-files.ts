import { constants } from "node:fs";
import { join } from "node:path";
import { type Digest, isDigest } from "../../../../core/base/index.ts";
import type { SnapshotRef } from "../../../../core/committee/index.ts";
import { sha256 } from "../../../../core/crypto/index.ts";
import { writeFully } from "../../../../io/files/index.ts";
import type { FileSystem } from "../../../../io/ports/index.ts";

/**
 * Stores the pieces of snapshots of the replicated state, one file each, named by its digest. They are not in the blob
 * store, because published content has different retention rules.
 */
export class SnapshotFiles {
  readonly #files: FileSystem;
  readonly #directory: string;

  constructor(files: FileSystem, dataDirectory: string) {
    this.#files = files;
    this.#directory = join(dataDirectory, "snapshots");
  }

  /** Reads a piece or a list; `undefined` if the file is missing or damaged. */
  async read({ digest, bytes }: SnapshotRef): Promise<Uint8Array | undefined> {
    const file = await this.#files
      .open(join(this.#directory, digest), constants.O_RDONLY)
      .catch(() => undefined);
    if (file === undefined) return undefined;
    try {
      const content = Buffer.alloc(bytes);
      const { bytesRead } = await file.read(content, 0, bytes, 0);
      return bytesRead === bytes && sha256(content) === digest ? content : undefined;
    } finally {
      await file.close();
    }
  }

  /** Yields the names and lengths of all files. */
  async *all(): AsyncGenerator<SnapshotRef> {
    for (const digest of await this.#files.readdir(this.#directory).catch(() => [])) {
      if (!isDigest(digest)) continue;
      const file = await this.#files.open(join(this.#directory, digest), constants.O_RDONLY);
      const { size } = await file.stat().finally(() => file.close());
      yield { digest, bytes: size };
    }
  }

  /** Writes a piece whose digest the caller has checked. The file's name is durable once {@link sync} has resolved. */
  async put({ digest }: SnapshotRef, content: Uint8Array): Promise<void> {
    await this.#files.mkdir(this.#directory);
    const flags = constants.O_RDWR | constants.O_CREAT | constants.O_TRUNC;
    const file = await this.#files.open(join(this.#directory, digest), flags);
    try {
      await writeFully(file, [content], 0);
      await file.datasync();
    } finally {
      await file.close();
    }
  }

  /** Makes the names of all pieces written so far durable. */
  async sync(): Promise<void> {
    await this.#files.syncDirectory(this.#directory);
  }

  /** Removes all pieces that are not in `retained`. */
  async keepOnly(retained: ReadonlySet<Digest>): Promise<void> {
    const names = await this.#files.readdir(this.#directory).catch(() => []);
    for (const name of names)
      if (isDigest(name) && !retained.has(name))
        await this.#files.unlink(join(this.#directory, name));
    if (names.length > 0) await this.sync();
  }
}
