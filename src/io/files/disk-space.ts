import { statfsSync } from "node:fs";
import { constants } from "node:os";

const reserveBytesMax = 256 * 1024 * 1024;

/** The space on a file system. */
export interface DiskSpace {
  readonly freeBytes: number;
  /** What content must leave free: an eighth of a small disk, otherwise 256 MiB. */
  readonly reserveBytes: number;
}

/** Measures the file system of a directory. One that reports no size, as some FUSE mounts do, counts as unlimited. */
export function diskSpace(directory: string): DiskSpace {
  const { bavail, blocks, bsize } = statfsSync(directory);
  if (blocks === 0) return { freeBytes: Number.POSITIVE_INFINITY, reserveBytes: reserveBytesMax };
  const reserveBytes = Math.min(reserveBytesMax, Math.floor((blocks * bsize) / 8));
  return { freeBytes: bavail * bsize, reserveBytes };
}

/** Whether a system call failed because the disk is full, or a quota is exhausted. */
export function isOutOfSpace(error: unknown): boolean {
  const { code, errno } = (error ?? {}) as NodeJS.ErrnoException;
  // Node 20 has no name for EDQUOT.
  return code === "ENOSPC" || code === "EDQUOT" || errno === -constants.errno.EDQUOT;
}
