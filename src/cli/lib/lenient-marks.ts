import type { HighWaterMark, MarkFile, MarkStore } from "../../app/client/verify/index.ts";
import { printStderr } from "./output.ts";

/** If the file cannot be read or written, warns once, and keeps the mark in memory. */
export function lenientMarks(file: MarkFile): MarkStore {
  let unsaved: HighWaterMark | undefined;
  let hasWarned = false;
  const warn = (what: string, error: NodeJS.ErrnoException): undefined => {
    // A damaged file is an error: forgetting what was seen would allow a rollback.
    if (error.syscall === undefined) throw error;
    if (!hasWarned)
      printStderr(
        `smalti: ${what} ${file.path} (${String(error.code)}): a mirror could roll back to an older state unnoticed; choose another directory with --state`,
      );
    hasWarned = true;
  };
  return {
    read: async () =>
      unsaved ??
      file.read().catch((error) => warn("cannot read the newest height seen from", error)),
    write: async (mark) => {
      try {
        await file.write(mark);
        unsaved = undefined;
      } catch (error) {
        warn("cannot save the newest height seen to", error as NodeJS.ErrnoException);
        unsaved = mark;
      }
    },
  };
}
