import { isOutOfSpace } from "../files/index.ts";
import { DiskFullError } from "../ports/index.ts";

/** Whether an operation found the disk full, by the system's error or by ours. */
export const isDiskFull = (error: unknown): boolean =>
  isOutOfSpace(error) || error instanceof DiskFullError;

/**
 * Whether an error, however it was wrapped, is a write that was given up for lack of space. That leaves the disk as a
 * crash would. A bare ENOSPC does not count: it may come from a sync that has dropped data.
 */
export function isAbandonedWrite(error: unknown): boolean {
  return (
    error instanceof DiskFullError || (error instanceof Error && isAbandonedWrite(error.cause))
  );
}
