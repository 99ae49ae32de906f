import { statfsSync } from "node:fs";
import { constants } from "node:os";

const reserveBytesMax = 256 * 1024 * 1024;
const ballastBytesMax = 16 * 1024 * 1024;

/** The space on a file system. */
export interface DiskSpace {
  readonly freeBytes: number;
  readonly totalBytes: number;
  /** What content must leave free: an eighth of a small disk, otherwise 256 MiB. */
  readonly reserveBytes: number;
  /** The size of a ballast file: a quarter of the reserve, up to 16 MiB. */
  readonly ballastBytes: number;
}

/** Measures the file system of a directory. One that reports no size, as some FUSE mounts do, counts as unlimited. */
export function diskSpace(directory: string): DiskSpace {
  const { bavail, blocks, bsize } = statfsSync(directory);
  const totalBytes = blocks === 0 ? Number.POSITIVE_INFINITY : blocks * bsize;
  const reserveBytes = Math.min(reserveBytesMax, Math.floor(totalBytes / 8));
  const ballastBytes = Math.min(ballastBytesMax, Math.floor(reserveBytes / 4));
  return {
    freeBytes: blocks === 0 ? totalBytes : bavail * bsize,
    totalBytes,
    reserveBytes,
    ballastBytes,
  };
}

/** Whether a system call failed because the disk is full, or a quota is exhausted. */
export function isOutOfSpace(error: unknown): boolean {
  const { code, errno } = (error ?? {}) as NodeJS.ErrnoException;
  // Node has no name for EDQUOT.
  return code === "ENOSPC" || code === "EDQUOT" || errno === -constants.errno.EDQUOT;
}
