import { fdatasyncSync, readSync, writevSync } from "node:fs";
import type { FileHandle } from "node:fs/promises";
import type { OpenFile } from "../ports/index.ts";
import { PinnedPath } from "./pinned-path.ts";

/** Up to this many bytes are written synchronously, because a round trip through the thread pool would cost more. */
const inlineBytesMax = 64 * 1024;
/** If syncs take longer than this on average, milliseconds, they run in the thread pool. */
const inlineSyncMsMax = 4;
/** Weight of the newest sync in that moving average. */
const smoothingFactor = 1 / 8;
/** Number of syncs in the thread pool after which a slow disk is tried synchronously again. */
const retryInlineAfter = 1024;

/**
 * A file of a record log or guard. While the disk is fast, it writes and syncs small amounts synchronously: a host
 * waits for each sync anyway, and two round trips through the thread pool take longer than the disk. Large writes and
 * slow disks use the pool, so that they do not block the event loop. `O_DSYNC` and preallocation gain nothing on ext4.
 *
 * A sync or truncation succeeds only if the path still names this file. Otherwise a restart would not see it.
 */
export class NodeFile implements OpenFile {
  readonly #handle: FileHandle;
  readonly #path: string;
  #pinned: PinnedPath | undefined;
  /** Bytes written since the last sync. */
  #unsyncedBytes = 0;
  /** Moving average of the duration of a synchronous sync, milliseconds. */
  #averageSyncMs = 0;
  /** Syncs in the thread pool since the disk became slow. */
  #pooledSyncs = 0;

  constructor(handle: FileHandle, path: string) {
    this.#path = path;
    this.#handle = handle;
  }

  read(
    into: Uint8Array,
    offset: number,
    length: number,
    position: number,
  ): Promise<{ readonly bytesRead: number }> {
    return this.#handle.read(into, offset, length, position);
  }

  readNow(into: Uint8Array, position: number): number {
    return readSync(this.#handle.fd, into, 0, into.length, position);
  }

  write(
    bytes: Uint8Array,
    offset: number,
    length: number,
    position: number,
  ): Promise<{ readonly bytesWritten: number }> {
    return this.writev([bytes.subarray(offset, offset + length)], position);
  }

  async writev(
    parts: readonly Uint8Array[],
    position: number,
  ): Promise<{ readonly bytesWritten: number }> {
    const length = parts.reduce((sum, part) => sum + part.length, 0);
    this.#unsyncedBytes += length;
    if (length > inlineBytesMax) return this.#handle.writev([...parts], position);
    return { bytesWritten: writevSync(this.#handle.fd, parts, position) };
  }

  async datasync(): Promise<void> {
    const isSmall = this.#unsyncedBytes <= inlineBytesMax;
    this.#unsyncedBytes = 0;
    if (isSmall && this.#isDiskFast) this.#syncInline();
    else await this.#handle.datasync();
    this.verifyPath();
  }

  verifyPath(): void {
    this.#pinned ??= new PinnedPath(this.#path, this.#handle.fd);
    this.#pinned.verify();
  }

  #syncInline(): void {
    const startedMs = performance.now();
    fdatasyncSync(this.#handle.fd);
    this.#averageSyncMs += smoothingFactor * (performance.now() - startedMs - this.#averageSyncMs);
  }

  get #isDiskFast(): boolean {
    if (this.#averageSyncMs <= inlineSyncMsMax) return true;
    if (++this.#pooledSyncs < retryInlineAfter) return false;
    this.#pooledSyncs = 0;
    this.#averageSyncMs = 0;
    return true;
  }

  async truncate(length: number): Promise<void> {
    this.verifyPath();
    await this.#handle.truncate(length);
  }

  stat(): Promise<{ readonly size: number }> {
    return this.#handle.stat();
  }

  close(): Promise<void> {
    return this.#handle.close();
  }
}
