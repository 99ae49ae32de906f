import { access, constants } from "node:fs/promises";
import { availableParallelism } from "node:os";
import { setImmediate } from "node:timers/promises";
import type { Tinypool } from "tinypool";
import { type HashedFile, hashFile, hashFileOnTwoCores } from "./hash-file.ts";

/** Smaller files are hashed before a thread would have started. */
const worthThreadsBytes = 16 * 1024 * 1024;

/** Hashes files in up to one thread a core. A single large file is hashed by two of them. */
export class HashPool {
  #pool: Promise<Tinypool> | undefined;
  /** Large files that were asked for so far. */
  #large = 0;
  readonly #stop = new AbortController();

  async hash(file: string, bytes: number): Promise<HashedFile> {
    if (bytes < worthThreadsBytes) return hashFile(file);
    this.#large++;
    // A scan names the next files in the same turn.
    await setImmediate();
    this.#stop.signal.throwIfAborted();
    const isAlone = this.#large === 1;
    this.#pool ??= openPool();
    const pool = await this.#pool;
    const run = async <T>(name: "hashFile" | "hashChunks", of: unknown): Promise<T> => {
      this.#stop.signal.throwIfAborted();
      return pool.run(of, { name });
    };
    if (isAlone) return hashFileOnTwoCores(file, (piece) => run("hashChunks", piece));
    return run<HashedFile>("hashFile", file).catch(async (error: unknown) => {
      // The error of a thread has no code. If the file is gone or forbidden, this one has.
      await access(file, constants.R_OK);
      throw error;
    });
  }

  /** Also ends the hashing of large files. */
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
    maxThreads: availableParallelism(),
  });
}
