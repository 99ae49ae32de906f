import { lstatSync } from "node:fs";
import { chmod, lstat } from "node:fs/promises";
import { dirname } from "node:path";
import { hasCode } from "../../core/base/index.ts";
import type { SharedBlobs, SizedBlob } from "../ports/index.ts";
import type { LargeBlobs } from "./large-blobs.ts";

/** Others can open a shared file if they reach its directory and know its digest. They can list nothing. */
const modes = { file: 0o644, directory: 0o711 };

/** Opens up each file when a client first requests it, so that content which was never served stays private. */
export class SharedFiles implements SharedBlobs {
  readonly #large: LargeBlobs;
  readonly #expand: (blob: SizedBlob) => Promise<void>;
  /** Bound: 256 shards. */
  readonly #openShards = new Set<string>();
  #expanding: Promise<void> | undefined;
  #isClosed = false;
  #retryAtMs = 0;

  constructor(large: LargeBlobs, expand: (blob: SizedBlob) => Promise<void>) {
    this.#large = large;
    this.#expand = expand;
  }

  async share(
    blob: SizedBlob,
    { isCurrent }: { readonly isCurrent: boolean },
  ): Promise<string | undefined> {
    const { files } = this.#large;
    const path = files.path(blob.digest);
    const shard = blob.digest.slice(0, 2);
    try {
      const stats = files.blocking.attempt(() => lstatSync(path)) ?? (await lstat(path));
      if (!stats.isFile() || stats.size !== blob.size) return undefined;
      if ((stats.mode & modes.file) !== modes.file || !this.#openShards.has(shard)) {
        for (const directory of [dirname(dirname(path)), dirname(path)])
          await chmod(directory, modes.directory);
        await chmod(path, modes.file);
        this.#openShards.add(shard);
      }
      return `${shard}/${blob.digest}`;
    } catch (error) {
      // The host then reads the blob itself, and reports what is wrong with it.
      if (isCurrent && hasCode(error, "ENOENT") && !this.#isClosed)
        this.#expanding ??= this.#tryExpand(blob).finally(() => {
          this.#expanding = undefined;
        });
      return undefined;
    }
  }

  async #tryExpand(blob: SizedBlob): Promise<void> {
    const startMs = performance.now();
    if (startMs < this.#retryAtMs) return;
    try {
      if (this.#large.budget.availableBytes > 2 * blob.size) await this.#expand(blob);
    } catch {
      // The recipe stays, and a later request tries again. Failures take at most 1 % of the time.
      this.#retryAtMs = startMs + 100 * (performance.now() - startMs);
    }
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#expanding;
  }
}
