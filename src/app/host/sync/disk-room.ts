import { bytesText } from "../../../core/base/index.ts";
import { DiskFullError } from "../../../io/ports/index.ts";

/** Returns the bytes that a download may use. With priority, that includes most of the disk's reserve. */
export type DiskRoom = (need: { readonly hasPriority: boolean }) => number;

export function diskFullError(lackingBytes: number): DiskFullError {
  return new DiskFullError(
    `the disk needs ${bytesText(Math.ceil(lackingBytes))} more room; add space, or free some: smalti gc`,
  );
}

/** Throws DISK_FULL unless a write fits. */
export function requireRoom(bytes: number, roomBytes: number): void {
  if (bytes > roomBytes) throw diskFullError(bytes - roomBytes);
}
