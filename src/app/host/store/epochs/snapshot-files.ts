import { constants } from "node:fs";
import { join } from "node:path";
import { type Digest, equalBytes, isDigest, limits } from "../../../../core/base/index.ts";
import type { SnapshotRef } from "../../../../core/committee/index.ts";
import { sha256, sha256Text } from "../../../../core/crypto/index.ts";
import {
  ignoreAbsent,
  listIfPresent,
  unlessAbsent,
  writeFully,
} from "../../../../io/files/index.ts";
import type { FileSystem, OpenFile } from "../../../../io/ports/index.ts";

/** Name of the scratch file. It looks like a piece, so it is removed with other leftovers after a crash. */
const scratchName = sha256Text("scratch");

/** Name of the file that lists the history which this host stored beside a snapshot. */
export function historyListName(snapshot: Digest): Digest {
  return sha256Text(`history ${snapshot}`);
}

/** Name of the file with an offer of a snapshot, which proves it after the state store has been lost. */
export function offerName(snapshot: Digest): Digest {
  return sha256Text(`offer ${snapshot}`);
}

/** An offer is a checkpoint, a leaf and up to 64 hashes. */
const offerBytesMax = limits.noteBytesMax + 4096;

function ifIntact(ref: SnapshotRef, content: Uint8Array | undefined): Uint8Array | undefined {
  return content?.length === ref.bytes && sha256(content) === ref.digest ? content : undefined;
}

/** The error of an open file does not name it. */
function withPath(error: unknown, path: string): unknown {
  if (error instanceof Error) error.message += ` '${path}'`;
  return error;
}

/**
 * Stores the pieces of snapshots of the replicated state, one file each, named by its digest. They are not in the blob
 * store, because published content has different retention rules.
 */
export class SnapshotFiles {
  readonly #files: FileSystem;
  readonly #directory: string;
  #exclusive: Promise<unknown> = Promise.resolve();
  #creations = 0;
  /** The last write of each file that is being written. Bound: the open requests for pieces, and a creation. */
  readonly #writes = new Map<Digest, Promise<void>>();

  constructor(files: FileSystem, dataDirectory: string) {
    this.#files = files;
    this.#directory = join(dataDirectory, "snapshots");
  }

  /** Runs work after all earlier such work. Pieces must not be removed while an installation checks them. */
  exclusively<T>(work: () => Promise<T>): Promise<T> {
    const done = this.#exclusive.then(work);
    this.#exclusive = done.catch(() => undefined);
    return done;
  }

  /** Whether a snapshot is being created. No list names its pieces yet. */
  get isCreating(): boolean {
    return this.#creations > 0;
  }

  async whileCreating<T>(create: () => Promise<T>): Promise<T> {
    await this.exclusively(async () => this.#creations++);
    return create().finally(() => this.#creations--);
  }

  /** Reads a piece or a list; `undefined` if the file is missing or damaged. Throws errors of the disk. */
  async read(ref: SnapshotRef): Promise<Uint8Array | undefined> {
    return ifIntact(ref, await this.#unlessAbsent(ref.digest, ref.bytes));
  }

  /** Like {@link read}, but it does not list the directory to prove absence. Nothing may be removed on its word. */
  async find(ref: SnapshotRef): Promise<Uint8Array | undefined> {
    return ifIntact(ref, await this.#readUpTo(ref.digest, ref.bytes).catch(ignoreAbsent));
  }

  /** Reads the file {@link historyListName}, unverified; `undefined` if it is missing. */
  readHistoryList(snapshot: Digest): Promise<Uint8Array | undefined> {
    return this.#unlessAbsent(historyListName(snapshot), limits.snapshotListBytesMax);
  }

  /** Reads the file {@link offerName}, unverified; `undefined` if it is missing. */
  readOffer(snapshot: Digest): Promise<Uint8Array | undefined> {
    return this.#readUpTo(offerName(snapshot), offerBytesMax).catch(ignoreAbsent);
  }

  async putOffer(snapshot: Digest, offer: Uint8Array): Promise<void> {
    await this.put({ digest: offerName(snapshot) }, offer);
    await this.sync();
  }

  #unlessAbsent(name: Digest, bytes: number): Promise<Uint8Array | undefined> {
    return unlessAbsent(
      join(this.#directory, name),
      () => this.#readUpTo(name, bytes),
      this.#files,
    );
  }

  async #readUpTo(name: Digest, bytes: number): Promise<Uint8Array> {
    const path = join(this.#directory, name);
    const file = await this.#files.open(path, constants.O_RDONLY);
    try {
      const content = Buffer.alloc(bytes);
      // A read that meets a bad sector returns the bytes before it. Only the next one fails.
      let offset = 0;
      while (offset < bytes) {
        const { bytesRead } = await file.read(content, offset, bytes - offset, offset);
        if (bytesRead === 0) break;
        offset += bytesRead;
      }
      return content.subarray(0, offset);
    } catch (error) {
      throw withPath(error, path);
    } finally {
      await file.close();
    }
  }

  /** Opens an empty file for temporary data. */
  openScratch(): Promise<OpenFile> {
    return this.#create(scratchName);
  }

  async removeScratch(): Promise<void> {
    await this.#files.unlink(join(this.#directory, scratchName)).catch(() => undefined);
  }

  async #create(name: Digest): Promise<OpenFile> {
    await this.#files.mkdir(this.#directory);
    const flags = constants.O_RDWR | constants.O_CREAT | constants.O_TRUNC;
    return this.#files.open(join(this.#directory, name), flags);
  }

  async names(): Promise<readonly Digest[]> {
    return (await listIfPresent(this.#directory, this.#files)).filter(isDigest);
  }

  /** Yields the names and lengths of all files. */
  async *all(): AsyncGenerator<SnapshotRef> {
    for (const digest of await this.names()) {
      const file = await this.#files.open(join(this.#directory, digest), constants.O_RDONLY);
      const { size } = await file.stat().finally(() => file.close());
      yield { digest, bytes: size };
    }
  }

  /** Writes a piece whose digest the caller has checked. The file's name is durable once {@link sync} has resolved. */
  put({ digest }: Pick<SnapshotRef, "digest">, content: Uint8Array): Promise<void> {
    return this.#inTurn(digest, () => this.#put(digest, content));
  }

  /** Syncs a stored piece, which a killed process may have only written. If that fails, it replaces the file. */
  makeDurable(name: Digest, content: Uint8Array): Promise<void> {
    return this.#inTurn(name, () => this.#makeDurable(name, content));
  }

  /** Runs the writes of one file one after another: two sources, and a creation, may all supply the same piece. */
  #inTurn(name: Digest, write: () => Promise<void>): Promise<void> {
    const done = (this.#writes.get(name)?.then(write, write) ?? write()).finally(() => {
      if (this.#writes.get(name) === done) this.#writes.delete(name);
    });
    this.#writes.set(name, done);
    return done;
  }

  async #put(digest: Digest, content: Uint8Array): Promise<void> {
    const stored = await this.#readUpTo(digest, content.length + 1)
      .catch(ignoreAbsent)
      .catch(() => "unreadable" as const);
    if (stored === undefined) return this.#writeNew(digest, content);
    const isIntact = stored !== "unreadable" && equalBytes(stored, content);
    return isIntact ? this.#makeDurable(digest, content) : this.#replace(digest, content);
  }

  async #makeDurable(name: Digest, content: Uint8Array): Promise<void> {
    try {
      const file = await this.#files.open(join(this.#directory, name), constants.O_RDWR);
      await file.datasync().finally(() => file.close());
    } catch {
      await this.#replace(name, content);
    }
  }

  /** The old file stays until the new one is durable. It may be intact, and a snapshot may count on it. */
  async #replace(name: Digest, content: Uint8Array): Promise<void> {
    const temporary = sha256Text(`replacement ${name}`);
    await this.#writeNew(temporary, content);
    const path = join(this.#directory, temporary);
    await this.#files.rename(path, join(this.#directory, name)).catch(async (error: unknown) => {
      await this.#files.unlink(path).catch(() => undefined);
      throw error;
    });
  }

  async #writeNew(name: Digest, content: Uint8Array): Promise<void> {
    const path = join(this.#directory, name);
    const file = await this.#create(name);
    try {
      await writeFully(file, [content], 0);
      await file.datasync();
    } catch (error) {
      // After a failed sync, the file would look intact for as long as it is cached.
      await this.#files.unlink(path).catch(() => undefined);
      throw withPath(error, path);
    } finally {
      await file.close();
    }
  }

  /** Makes the names of all pieces written so far durable. */
  async sync(): Promise<void> {
    await this.#files.syncDirectory(this.#directory);
  }

  /** Removes all pieces that are not in `retained`. If there are any, it awaits `before` first. */
  async keepOnly(retained: ReadonlySet<Digest>, before: () => Promise<void>): Promise<void> {
    const orphans = (await this.names()).filter((name) => !retained.has(name));
    if (orphans.length === 0) return;
    await before();
    const errors: unknown[] = [];
    for (const name of orphans)
      await this.#files.unlink(join(this.#directory, name)).catch((error) => errors.push(error));
    await this.sync();
    if (errors.length > 0) throw errors[0];
  }
}
