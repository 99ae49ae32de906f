import { open, readFile, rename, rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import { lstatIfPresent } from "../../directory/index.ts";

/** Atomically replaces a file that a web server reads. Call `syncDirectory` to make its name durable. */
export async function replacePublicFile(
  path: string,
  content: Uint8Array | string,
  { timeS, scratch = dirname(path) }: { readonly timeS?: number; readonly scratch?: string } = {},
): Promise<void> {
  // One name for all, so that crashes leave at most one such file.
  const temporary = join(scratch, ".part");
  await rm(temporary, { force: true });
  const file = await open(temporary, "wx", 0o666);
  try {
    await file.writeFile(content);
    if (timeS !== undefined) await file.utimes(timeS, timeS);
    await file.datasync();
  } finally {
    await file.close();
  }
  await rename(temporary, path);
}

/** For `catch`: turns a missing file into `undefined`. */
export function undefinedIfMissing(error: NodeJS.ErrnoException): undefined {
  if (error.code !== "ENOENT") throw error;
}

/** Returns `undefined` for anything but a file: a pipe would block, and a link could lead to private data. */
export async function readRegularFile(path: string): Promise<Buffer | undefined> {
  return lstatIfPresent(path)?.isFile() ? readFile(path) : undefined;
}
