import { mkdir, mkdtemp, rm } from "node:fs/promises";
import { join } from "node:path";
import { BusyError } from "../../shared/async/index.ts";

/** Temporary disk space for large files that cannot be verified in parts. */
export class ScratchSpace {
  readonly #directory: string;
  readonly #bytesMax: number;
  #bytes = 0;

  /** A single file may exceed `bytesMax`. */
  constructor(directory: string, bytesMax: number) {
    this.#directory = directory;
    this.#bytesMax = bytesMax;
  }

  /** Gives `read` a directory for a file of `size` bytes. Throws {@link BusyError} if the space is taken. */
  async *use(
    size: number,
    read: (directory: string) => AsyncIterable<Uint8Array>,
  ): AsyncGenerator<Uint8Array> {
    if (this.#bytes > 0 && this.#bytes + size > this.#bytesMax) throw new BusyError();
    this.#bytes += size;
    let directory: string | undefined;
    try {
      await mkdir(this.#directory, { recursive: true });
      directory = await mkdtemp(join(this.#directory, "smalti-light-"));
      yield* read(directory);
    } finally {
      this.#bytes -= size;
      if (directory !== undefined) await rm(directory, { recursive: true, force: true });
    }
  }
}
