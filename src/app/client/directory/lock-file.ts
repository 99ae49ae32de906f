import { constants } from "node:fs";
import { open } from "node:fs/promises";
import { ignoreAbsent, type Lock, lockOpenFile, tryLock } from "../../../io/files/index.ts";
import { ExportError } from "./export-error.ts";
import { lstatIfPresent } from "./local-directory.ts";

/** The lock of a file. The kernel releases it however the process ends. */
export interface FileLock extends Lock {
  /** False once the file has been removed or replaced, so that another process can lock its path. */
  isHeld(): boolean;
}

/**
 * Locks a file, and creates it if necessary. Returns `undefined` if another run has it, or is just removing it. The lock
 * holds between containers and NFS clients; without file locks, it holds within one network namespace.
 */
export async function tryLockFile(path: string): Promise<FileLock | undefined> {
  const { O_RDWR, O_CREAT, O_NOFOLLOW } = constants;
  if (lstatIfPresent(path)?.isFile() === false)
    throw new ExportError("UNSAFE_TARGET", `${path} is in the way: it is not a file; remove it`);
  const file = await open(path, O_RDWR | O_CREAT | O_NOFOLLOW).catch(ignoreAbsent);
  if (file === undefined) return undefined;
  let socket: Lock | undefined;
  const release = (): Promise<void> => file.close().finally(() => socket?.release());
  try {
    const { dev, ino } = await file.stat();
    const isHeld = (): boolean => lstatIfPresent(path)?.ino === ino;
    const outcome = lockOpenFile(file);
    if (outcome === "unsupported") socket = await tryLock(`${dev}-${ino}`);
    if ((outcome === "locked" || socket !== undefined) && isHeld()) return { isHeld, release };
  } catch (error) {
    await release();
    throw error;
  }
  await release();
  return undefined;
}
