import { randomUUID } from "node:crypto";
import { closeSync, openSync, readSync, unlinkSync, writeSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { CodedError, hasCode } from "../../../core/base/index.ts";

/** Appended bytes are written once there are so many. */
const bufferedBytesMax = 256 * 1024;

/** Where a record is in its file: the offset and the length, in bytes. */
export interface Extent {
  readonly at: number;
  readonly bytes: number;
}

/** A file of records that only grows. It is never synced: whatever it holds can be computed again. */
export class ScratchFile {
  readonly path: string;
  #fd: number | undefined;
  #written = 0;
  /** Bound: `bufferedBytesMax`. */
  #buffered: Uint8Array[] = [];
  #length = 0;

  /** Opens a file for reading (`r`), or creates one (`wx+`). Throws system errors. */
  constructor(path: string, flags: "r" | "wx+") {
    this.path = path;
    this.#fd = openSync(path, flags, 0o600);
  }

  /** Creates a file without a name, so that nothing remains of it however the process ends. */
  static temporary(directory: string = tmpdir()): ScratchFile {
    const file = new ScratchFile(join(directory, `smalti-${randomUUID()}`), "wx+");
    unlinkSync(file.path);
    return file;
  }

  /** Throws STORAGE_WRITE_FAILED if the disk is full. */
  append(record: Uint8Array): Extent {
    const at = this.#length;
    this.#buffered.push(record);
    this.#length += record.length;
    if (this.#length - this.#written >= bufferedBytesMax) this.#flush();
    return { at, bytes: record.length };
  }

  /** Writes what was appended, and then replaces the first bytes of the file. */
  setHeader(header: Uint8Array): void {
    this.#flush();
    this.#write(header, 0);
  }

  /** Returns fewer bytes if the file ends earlier. */
  read({ at, bytes }: Extent): Buffer {
    if (at + bytes > this.#written) this.#flush();
    const buffer = Buffer.allocUnsafe(bytes);
    return buffer.subarray(0, readSync(this.#fd ?? -1, buffer, 0, bytes, at));
  }

  close(): void {
    if (this.#fd !== undefined) closeSync(this.#fd);
    this.#fd = undefined;
  }

  #flush(): void {
    if (this.#buffered.length === 0) return;
    this.#write(Buffer.concat(this.#buffered), this.#written);
    this.#buffered = [];
    this.#written = this.#length;
  }

  #write(bytes: Uint8Array, at: number): void {
    try {
      for (let done = 0; done < bytes.length;)
        done += writeSync(this.#fd ?? -1, bytes, done, bytes.length - done, at + done);
    } catch (cause) {
      if (!hasCode(cause, "ENOSPC")) throw cause;
      throw new CodedError(
        "STORAGE_WRITE_FAILED",
        `${dirname(this.path)} has no space left for a list of files; free some, or choose another disk with TMPDIR or --home`,
        { cause },
      );
    }
  }
}
