import { statSync } from "node:fs";
import { type FileHandle, mkdir, open, readdir, rename, rm, utimes } from "node:fs/promises";
import { dirname, join } from "node:path";
import { LRUCache } from "lru-cache";
import { CodedError, codeOf, type Digest, isDigest } from "../../../core/base/index.ts";
import { lockDirectory } from "../../../io/files/index.ts";

/** Each file takes about 250 bytes of memory. */
const filesMax = 1_000_000;
const blockBytes = 4096;
/** A file's modification time records its last use to within this many milliseconds. */
const touchEveryMs = 1000;

/** Returns the disk space that a file of this length takes. */
export const diskBytes = (length: number): number => Math.ceil(length / blockBytes) * blockBytes;

interface Entry {
  readonly bytes: number;
  usedMs: number;
  readers: number;
}

export interface CacheOptions {
  /** A directory that nothing else uses. */
  readonly directory: string;
  readonly bytesMax: number;
}

/** Files named by digest, within a limit of disk space. It evicts the least recently used ones. */
export class CacheDirectory {
  readonly bytesMax: number;
  /** For incomplete files. It is emptied at each start. */
  readonly scratch: string;
  readonly #directory: string;
  /** Bound: `filesMax` and the downloads in progress. Only {@link reserve} evicts. */
  readonly #entries = new LRUCache<Digest, Entry>({
    maxSize: Number.MAX_SAFE_INTEGER,
    sizeCalculation: () => 1,
  });
  #lock: { release(): Promise<void> } | undefined;
  #bytes = 0;

  constructor({ directory, bytesMax }: CacheOptions) {
    this.#directory = directory;
    this.bytesMax = bytesMax;
    this.scratch = join(directory, "partial");
  }

  /** Locks the directory, and finds the files of earlier runs. Throws USAGE. */
  async load(): Promise<void> {
    try {
      this.#lock = await lockDirectory(this.#directory);
      if (this.#lock === undefined) throw new CodedError("BUSY", "another proxy uses it");
      await rm(this.scratch, { recursive: true, force: true });
      await mkdir(this.scratch);
      for (const [digest, entry] of await this.#list()) {
        this.#entries.set(digest, entry);
        this.#bytes += entry.bytes;
      }
      await this.reserve(0);
    } catch (error) {
      await this.close();
      const { message: reason } = error as Error;
      throw new CodedError(
        "USAGE",
        `cannot keep the cache in ${this.#directory}: ${reason}; choose another --cache-dir`,
      );
    }
  }

  async #list(): Promise<readonly (readonly [Digest, Entry])[]> {
    const found: [Digest, Entry][] = [];
    const shards = (await readdir(this.#directory)).filter((name) => /^[0-9a-f]{2}$/.test(name));
    for (const shard of shards)
      for (const name of await readdir(join(this.#directory, shard))) {
        if (!isDigest(name) || !name.startsWith(shard)) continue;
        const { size, mtimeMs } = statSync(this.#path(name));
        found.push([name, { bytes: diskBytes(size), usedMs: mtimeMs, readers: 0 }]);
      }
    return found.sort(([, a], [, b]) => a.usedMs - b.usedMs);
  }

  #path(digest: Digest): string {
    return join(this.#directory, digest.slice(0, 2), digest);
  }

  /** `bytes` includes reserved space. */
  get usage(): { readonly files: number; readonly bytes: number; readonly bytesMax: number } {
    return { files: this.#entries.size, bytes: this.#bytes, bytesMax: this.bytesMax };
  }

  has(digest: Digest): boolean {
    return this.#entries.has(digest);
  }

  /** Opens a file. It is not evicted until it is closed, since that would free no space. */
  async open(
    digest: Digest,
  ): Promise<{ readonly handle: FileHandle; close(): Promise<void> } | undefined> {
    const entry = this.#entries.get(digest);
    if (entry === undefined) return undefined;
    const path = this.#path(digest);
    const nowMs = Date.now();
    if (Math.abs(nowMs - entry.usedMs) > touchEveryMs) {
      entry.usedMs = nowMs;
      void utimes(path, nowMs / 1000, nowMs / 1000).catch(() => undefined);
    }
    entry.readers++;
    try {
      const handle = await open(path, "r");
      return { handle, close: () => handle.close().finally(() => entry.readers--) };
    } catch (error) {
      entry.readers--;
      // A lack of file descriptors says nothing about the file.
      if (!/^E[MN]FILE$/.test(codeOf(error))) await this.remove(digest);
      return undefined;
    }
  }

  /** Reserves space, and evicts files for it. Returns false if the files in use leave too little. */
  async reserve(bytes: number): Promise<boolean> {
    while (this.#bytes + bytes > this.bytesMax || this.#entries.size > filesMax) {
      const oldest = this.#oldestUnused();
      if (oldest === undefined) return false;
      await this.remove(oldest);
    }
    this.#bytes += bytes;
    return true;
  }

  #oldestUnused(): Digest | undefined {
    for (const digest of this.#entries.rkeys())
      if (this.#entries.peek(digest)?.readers === 0) return digest;
    return undefined;
  }

  release(bytes: number): void {
    this.#bytes -= bytes;
  }

  /** Adds a complete file, which takes over its reserved space. It is in use until the returned function is called. */
  async add(
    digest: Digest,
    { path, bytes }: { readonly path: string; readonly bytes: number },
  ): Promise<() => void> {
    await rename(path, this.#path(digest)).catch(async () => {
      await mkdir(dirname(this.#path(digest)), { recursive: true });
      await rename(path, this.#path(digest));
    });
    this.release(this.#entries.peek(digest)?.bytes ?? 0);
    const entry = { bytes, usedMs: 0, readers: 1 };
    this.#entries.set(digest, entry);
    return () => void entry.readers--;
  }

  async remove(digest: Digest): Promise<void> {
    const entry = this.#entries.peek(digest);
    if (entry === undefined) return;
    this.#entries.delete(digest);
    this.release(entry.bytes);
    await rm(this.#path(digest), { force: true });
  }

  async close(): Promise<void> {
    await this.#lock?.release();
  }
}
