import { access, constants } from "node:fs/promises";
import { availableParallelism } from "node:os";
import { setImmediate } from "node:timers/promises";
import type { Tinypool } from "tinypool";
import { type HashedFile, hashFile, hashFileOnTwoCores } from "./hash-file.ts";

/** Hashing a smaller file takes less time than starting a thread. */
const threadedBytesMin = 16 * 1024 * 1024;

/** Hashes files in up to one thread per core. A single large file is hashed by two threads. */
export class HashPool {
  #pool: Promise<Tinypool> | undefined;
  /** Number of large files submitted so far. */
  #largeFileCount = 0;
  readonly #stop = new AbortController();

  async hash(file: string, bytes: number): Promise<HashedFile> {
    if (bytes < threadedBytesMin && this.#largeFileCount < 2) return hashFile(file);
    this.#largeFileCount++;
    // A scan submits its next files in the same iteration of the event loop.
    await setImmediate();
    this.#stop.signal.throwIfAborted();
    const isOnlyLargeFile = this.#largeFileCount === 1;
    this.#pool ??= openPool();
    const pool = await this.#pool;
    const run = async <T>(name: "hashFileSync" | "hashChunks", input: unknown): Promise<T> => {
      this.#stop.signal.throwIfAborted();
      return pool.run(input, { name });
    };
    if (isOnlyLargeFile) return hashFileOnTwoCores(file, (piece) => run("hashChunks", piece));
    return run<HashedFile>("hashFileSync", file).catch(async (error: unknown) => {
      // An error from a thread has no code. If the file is missing or unreadable, this call throws one that has.
      await access(file, constants.R_OK);
      throw error;
    });
  }

  /** Also aborts the hashing of large files. */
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
    // A thread does not start with some flags of its process, such as `--input-type`.
    execArgv: [],
    minThreads: 1,
    // By default a thread ends whenever it has no file, and the next one loads its code again.
    idleTimeout: 60_000,
    maxThreads: availableParallelism(),
  });
}
