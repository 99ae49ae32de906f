import { constants } from "node:fs";
import { copyFile, readdir, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import { BoundedMap, BoundedSet, type Digest, isDigest } from "../../core/base/index.ts";
import { ignoreAbsent, probeFile } from "../files/index.ts";
import type { Disposables } from "./disk-budget.ts";
import { Uploads } from "./uploads.ts";

/** Time after which an untouched partial file is abandoned, milliseconds. */
const expiryMs = 7 * 86_400_000;
/** A file that is written in parts counts as in use for this long after the last one, milliseconds. */
const partPauseMs = 60_000;
const filesInPartsMax = 1024;
/** The uploads of one blob that a client may run beside the first. Each begins by copying what that one has. */
const forksMax = 7;

/** A blob, and the client that sends it. */
export interface ClientBlob {
  readonly digest: Digest;
  readonly by?: string | undefined;
}

interface PartialFile {
  readonly digest: Digest;
  readonly path: string;
  readonly allocatedBytes: number;
  readonly mtimeMs: number;
}

/** The files of large blobs that have not arrived completely. Deleting one costs only its progress. */
export class PartialFiles implements Disposables {
  readonly directory: string;
  /** The files that are being written from start to end. */
  readonly uploads: Uploads = new Uploads();
  /** Path → when a part was last written. */
  readonly #partWrittenMs = new BoundedMap<string, number>(filesInPartsMax, "least-recent");
  readonly #neverSynced = new BoundedSet<string>(filesInPartsMax, "oldest");

  /** `directory` is that of the blob store. */
  constructor(directory: string) {
    this.directory = join(directory, "partial");
  }

  path({ digest, by: client }: ClientBlob): string {
    return join(this.directory, client === undefined ? digest : `${digest}.${client}`);
  }

  async size(blob: ClientBlob): Promise<number> {
    return probeFile(this.path(blob))?.size ?? 0;
  }

  /** Names a further file of the same client, into which nothing is being uploaded. */
  unusedFork<Blob extends ClientBlob>(blob: Blob): Blob | undefined {
    return Array.from({ length: forksMax }, (_, i) => ({
      ...blob,
      by: `${blob.by ?? ""}fork${i}`,
    })).find((fork) => !this.uploads.has(this.path(fork)));
  }

  /** Copies what a file has so far, if it still exists. */
  async copy(from: ClientBlob, to: ClientBlob): Promise<void> {
    await copyFile(this.path(from), this.path(to), constants.COPYFILE_FICLONE).catch(ignoreAbsent);
  }

  /** The bytes that a file takes on the disk. One that is written in parts has holes. */
  allocatedBytes(blob: ClientBlob): number {
    return 512 * (probeFile(this.path(blob))?.blocks ?? 0);
  }

  /** Call it before a file may be synced. Returns true if that has certainly never been tried. */
  beginSyncs(blob: ClientBlob): boolean {
    return this.#neverSynced.delete(this.path(blob));
  }

  onPart(blob: ClientBlob): void {
    if (!probeFile(this.path(blob))) this.#neverSynced.add(this.path(blob));
    this.#partWrittenMs.set(this.path(blob), performance.now());
  }

  /** Removes a client's file, unless it is being uploaded. */
  async remove(blob: ClientBlob): Promise<void> {
    const path = this.path(blob);
    if (!this.uploads.has(path) && probeFile(path)) await rm(path, { force: true });
  }

  /** Removes the files that were abandoned, or whose blob needs none. Returns the bytes freed. */
  removeStale(isUnneeded: (digest: Digest) => boolean): Promise<number> {
    const expiredMs = Date.now() - expiryMs;
    return this.#removeAll(({ digest, mtimeMs }) => isUnneeded(digest) || mtimeMs <= expiredMs);
  }

  async bytes(): Promise<number> {
    let bytes = 0;
    for await (const { allocatedBytes } of this.#list()) bytes += allocatedBytes;
    return bytes;
  }

  dispose(): Promise<number> {
    const pausedMs = performance.now() - partPauseMs;
    return this.#removeAll(({ path }) => (this.#partWrittenMs.get(path) ?? pausedMs) <= pausedMs);
  }

  async #removeAll(isChosen: (file: PartialFile) => boolean): Promise<number> {
    let bytes = 0;
    for await (const file of this.#list()) {
      if (this.uploads.has(file.path) || !isChosen(file)) continue;
      await rm(file.path, { force: true });
      bytes += file.allocatedBytes;
    }
    return bytes;
  }

  async *#list(): AsyncGenerator<PartialFile> {
    for (const name of (await readdir(this.directory).catch(ignoreAbsent)) ?? []) {
      const path = join(this.directory, name);
      const digest = name.slice(0, 64);
      const stats = await stat(path).catch(ignoreAbsent);
      if (stats !== undefined && isDigest(digest))
        yield { digest, path, allocatedBytes: 512 * stats.blocks, mtimeMs: stats.mtimeMs };
    }
  }
}
