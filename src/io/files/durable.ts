import { constants } from "node:fs";
import { mkdir, open, readdir, rename, rm, unlink } from "node:fs/promises";
import { dirname } from "node:path";
import { CodedError } from "../../core/base/index.ts";
import type { FileSystem, OpenFile } from "../ports/index.ts";
import { NodeFile } from "./node-file.ts";

/** Makes the names of the files in a directory durable. */
export async function syncDirectory(directory: string): Promise<void> {
  const handle = await open(directory, constants.O_RDONLY | constants.O_DIRECTORY);
  try {
    await handle.sync();
  } finally {
    await handle.close();
  }
}

/** Gives concurrent writes of one process different temporary files. */
let writes = 0;

/** Replaces a file atomically: temporary file, fsync, rename, fsync of the directory. A cache can omit the syncs. */
export async function replaceFile(
  path: string,
  content: Uint8Array | string,
  { mode = 0o600, isDurable = true }: { readonly mode?: number; readonly isDurable?: boolean } = {},
): Promise<void> {
  const temporary = `${path}.${process.pid}-${writes++}.tmp`;
  const flags = constants.O_WRONLY | constants.O_CREAT | constants.O_TRUNC | constants.O_NOFOLLOW;
  try {
    const handle = await open(temporary, flags, mode);
    try {
      await handle.writeFile(content);
      if (isDurable) await handle.sync();
    } finally {
      await handle.close();
    }
    await rename(temporary, path);
  } catch (error) {
    // On a full disk, the leftovers of each attempt would fill it further.
    await rm(temporary, { force: true });
    throw error;
  }
  if (isDurable) await syncDirectory(dirname(path));
}

/** Most buffers per system call. The limit is 1024 (IOV_MAX). */
const partsMax = 1000;

/**
 * Writes all parts consecutively from `position` on. Returns the position after the last one. Throws ENOSPC after a
 * short write, because the system reports a full disk only to the next write.
 */
export async function writeFully(
  file: Pick<OpenFile, "writev">,
  parts: readonly Uint8Array[],
  position: number,
): Promise<number> {
  let offset = position;
  for (let i = 0; i < parts.length; i += partsMax) {
    const batch = parts.slice(i, i + partsMax);
    const length = batch.reduce((sum, part) => sum + part.length, 0);
    const { bytesWritten } = await file.writev(batch, offset);
    if (bytesWritten !== length) {
      const message = `only ${bytesWritten} of ${length} bytes were written: the disk is full, or a quota is exhausted`;
      throw Object.assign(new CodedError("ENOSPC", message), { syscall: "writev" });
    }
    offset += length;
  }
  return offset;
}

/** The local file system. It creates files with mode 0600 and directories with 0700, and follows no symbolic links. */
export const nodeFiles: FileSystem = {
  open: async (path, flags) =>
    new NodeFile(await open(path, flags | constants.O_NOFOLLOW, 0o600), path),
  mkdir: async (path) => void (await mkdir(path, { recursive: true, mode: 0o700 })),
  readdir: (path) => readdir(path),
  unlink: (path) => unlink(path),
  rename: (from, to) => rename(from, to),
  syncDirectory,
};
