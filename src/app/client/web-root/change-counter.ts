import { closeSync, constants, fsyncSync, openSync, readFileSync, writeSync } from "node:fs";
import { join } from "node:path";
import { lstatIfPresent } from "../directory/index.ts";

const fileName = "changes";

/** Returns how many updates have changed a web root, as a directory has recorded it; `NaN` if that is damaged. */
export function readCounter(directory: string): number {
  const file = join(directory, fileName);
  return lstatIfPresent(file)?.isFile() ? Number(readFileSync(file, "utf8")) : 0;
}

/** Overwrites the counter in place, so that a takedown needs no free space. */
export function writeCounter(directory: string, count: number): void {
  const { O_WRONLY, O_CREAT, O_NOFOLLOW } = constants;
  const fd = openSync(join(directory, fileName), O_WRONLY | O_CREAT | O_NOFOLLOW);
  try {
    writeSync(fd, `${count}\n`.padStart(16));
    fsyncSync(fd);
  } finally {
    closeSync(fd);
  }
}
