import { availableParallelism } from "node:os";
import type { Tinypool } from "tinypool";
import { type HashedFile, hashFile, hashFileOnTwoCores } from "./hash-file.ts";

/** Smaller files are hashed before a thread would have started. */
const worthThreadsBytes = 16 * 1024 * 1024;

/** Hashes large files: one in the main thread, and others that come meanwhile in up to one thread a core. */
export class HashPool {
  #pool: Promise<Tinypool> | undefined;
  #isBusy = false;
  readonly #stop = new AbortController();

  hash(file: string, bytes: number): Promise<HashedFile> {
    if (bytes < worthThreadsBytes) return hashFile(file);
    return this.#isBusy ? this.#inThread(file) : this.#here(file);
  }

  async #here(file: string): Promise<HashedFile> {
    this.#isBusy = true;
    try {
      const hash = this.#pool === undefined ? hashFileOnTwoCores : hashFile;
      return await hash(file, this.#stop.signal);
    } finally {
      this.#isBusy = false;
    }
  }

  async #inThread(file: string): Promise<HashedFile> {
    this.#pool ??= openPool();
    return (await this.#pool).run(file, { name: "hashFile" });
  }

  /** Ends the hashing of large files, too. */
  async close(): Promise<void> {
    this.#stop.abort();
    await (await this.#pool)?.destroy();
  }
}

async function openPool(): Promise<Tinypool> {
  // Loaded on demand: most commands hash no large file.
  const { Tinypool } = await import("tinypool");
  const filename = new URL("./hash-file.js", import.meta.url).href;
  return new Tinypool({
    filename,
    runtime: "worker_threads",
    minThreads: 1,
    maxThreads: availableParallelism(),
  });
}
