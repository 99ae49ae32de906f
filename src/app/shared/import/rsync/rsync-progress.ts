import { lstat, readdir } from "node:fs/promises";
import { join } from "node:path";
import { transferClock } from "../../http/index.ts";
import { isImplausiblySlow } from "../retries.ts";

/** Tells whether the passes of an interrupted rsync transfer get further. */
export class PassProgress {
  readonly #partialDirectory: string;
  readonly #now = transferClock();
  readonly #startedMs = this.#now();
  /** The length of the file that this pass has last begun. rsync names a file before it receives it. */
  #begunBytes: number | undefined;
  #hasFinishedFile = false;
  #finishedBytes = 0;
  #bestPartialBytes = 0;

  constructor(partialDirectory: string) {
    this.#partialDirectory = partialDirectory;
  }

  noteFile(bytes: number): void {
    this.#hasFinishedFile ||= this.#begunBytes !== undefined;
    this.#finishedBytes += this.#begunBytes ?? 0;
    this.#begunBytes = bytes;
  }

  /** Ends a pass. Returns whether it has finished a file, or left more of an unfinished one than any pass before. */
  async endPass(): Promise<boolean> {
    const partialBytes = await this.#partialBytes();
    const isFurther = this.#hasFinishedFile || partialBytes > this.#bestPartialBytes;
    if (isFurther) this.#bestPartialBytes = partialBytes;
    [this.#begunBytes, this.#hasFinishedFile] = [undefined, false];
    const elapsedMs = this.#now() - this.#startedMs;
    return isFurther && !isImplausiblySlow(this.#finishedBytes + partialBytes, elapsedMs);
  }

  async #partialBytes(): Promise<number> {
    let bytes = 0;
    for (const name of await readdir(this.#partialDirectory).catch(() => []))
      bytes += (await lstat(join(this.#partialDirectory, name)).catch(() => undefined))?.size ?? 0;
    return bytes;
  }
}
