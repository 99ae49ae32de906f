import { randomBytes } from "node:crypto";
import { rm, stat } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { diskSpace, ignoreAbsent, nodeFiles, replaceFile } from "../files/index.ts";
import { DiskFullError, type FileSystem } from "../ports/index.ts";
import { type Disposables, type Need, roomIn } from "./disk-budget.ts";
import { isDiskFull } from "./disk-full.ts";
import { PartialFiles } from "./partial-files.ts";
import { retryingFiles } from "./retrying-files.ts";

const checkEveryMs = 3000;
const retryMs = 500;
/** Ballast is created once less than this multiple of the reserve is free: always on a small disk, else below 4 GiB. */
const nearlyFullFactor = 16;

/** The write-ahead log would use up a common ballast, so garbage collection has its own. */
const purposes = ["log", "gc"] as const;

/**
 * Keeps a host working on a disk that something other than content has filled. It holds space in ballast files, deletes
 * them and the partial files when the disk is full, and lets vital writes wait for more.
 */
export class DiskReserve {
  /** A file system whose writes wait for space until {@link stop}. */
  readonly files: FileSystem = retryingFiles(nodeFiles, (write) => this.retryWhileFull(write));
  /** An open blob store replaces this, because it knows which partial files are in use. */
  disposables: Pick<Disposables, "dispose">;
  readonly #directory: string;
  readonly #onError: (error: unknown) => void;
  readonly #stop = new AbortController();
  #running: Promise<void> = Promise.resolve();
  #waitingWrites = 0;

  constructor(dataDirectory: string, onError: (error: unknown) => void) {
    this.#directory = dataDirectory;
    this.#onError = onError;
    this.disposables = new PartialFiles(join(dataDirectory, "blobs"));
  }

  /** Why the host cannot go on; `undefined` if no write waits. */
  get problem(): string | undefined {
    if (this.#waitingWrites === 0) return undefined;
    return "the disk is full: this host serves what it has, and follows again once its operator adds space, or frees some; see: smalti check";
  }

  /** Resolves once there is as much room to open the store as it can make. */
  async start(): Promise<void> {
    await this.#adjust().catch(this.#onError);
    this.#running = this.#run();
  }

  /** Makes waiting writes fail. */
  stop(): Promise<void> {
    this.#stop.abort();
    return this.#running;
  }

  /** Frees the space that a garbage collection needs to record its removals. */
  async prepareCollection(): Promise<void> {
    const { freeBytes, ballastBytes } = diskSpace(this.#directory);
    if (freeBytes < ballastBytes) await rm(this.#path("gc"), { force: true });
  }

  /** The bytes that a download may use. The write-ahead log and the state need the rest. */
  roomBytes(need: Pick<Need, "hasPriority">): number {
    return roomIn(this.#directory, need);
  }

  #path(purpose: (typeof purposes)[number]): string {
    return join(this.#directory, `ballast-${purpose}`);
  }

  /** Returns false once it is stopped. */
  #pause(ms: number, { ref }: { readonly ref: boolean }): Promise<boolean> {
    return sleep(ms, true, { signal: this.#stop.signal, ref }).catch(() => false);
  }

  async #run(): Promise<void> {
    for (let hasFailed = false; await this.#pause(checkEveryMs, { ref: false });)
      try {
        await this.#adjust();
        hasFailed = false;
      } catch (error) {
        if (!hasFailed) this.#onError(error);
        hasFailed = true;
      }
  }

  async #adjust(): Promise<void> {
    const { freeBytes, reserveBytes, ballastBytes } = diskSpace(this.#directory);
    if (freeBytes < ballastBytes) return this.#makeRoom();
    const canAfford = freeBytes >= reserveBytes + purposes.length * ballastBytes;
    if (!canAfford || freeBytes >= nearlyFullFactor * reserveBytes) return;
    for (const path of purposes.map((purpose) => this.#path(purpose)))
      if ((await stat(path).catch(ignoreAbsent)) === undefined)
        // A file system may compress zeros.
        await replaceFile(path, randomBytes(ballastBytes));
  }

  async #makeRoom(): Promise<void> {
    await rm(this.#path("log"), { force: true });
    await this.disposables.dispose();
  }

  /** Repeats a write for as long as it finds the disk full. Throws DISK_FULL after {@link stop}. */
  async retryWhileFull<T>(write: () => Promise<T>): Promise<T> {
    for (let attempt = 0; ; attempt++)
      try {
        return await write();
      } catch (error) {
        if (!isDiskFull(error)) throw error;
        if (attempt === 0) await this.#makeRoom().catch(this.#onError);
        else if (!(await this.#awaitSpace()))
          throw new DiskFullError("the host stopped while a write waited for disk space", {
            cause: error,
          });
      }
  }

  #awaitSpace(): Promise<boolean> {
    this.#waitingWrites++;
    return this.#pause(retryMs, { ref: true }).finally(() => this.#waitingWrites--);
  }
}
