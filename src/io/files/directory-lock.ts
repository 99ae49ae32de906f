import { constants } from "node:fs";
import { type FileHandle, mkdir, open, stat } from "node:fs/promises";
import { join } from "node:path";
import { tryLock } from "fs-native-extensions";
import { codeOf } from "../../core/base/index.ts";
import type { Lock } from "./identity-lock.ts";

/** How a platform or a file system says that it has no locks. Bound: constant. */
const unsupportedCodes: ReadonlySet<unknown> = new Set(["ENOSYS", "ENOTSUP", "ENOLCK", "EINVAL"]);

/** The lock of a directory. */
export interface DirectoryLock extends Lock {
  /** False if this platform or file system has no file locks. */
  readonly isEnforced: boolean;
}

/**
 * Locks a directory, and creates it if necessary. Returns `undefined` if it is locked already. The lock is on a file,
 * so it holds between users, containers and NFS clients, and the kernel releases it however the process ends.
 */
export async function lockDirectory(directory: string): Promise<DirectoryLock | undefined> {
  await mkdir(directory, { recursive: true, mode: 0o700 });
  const flags = constants.O_RDWR | constants.O_CREAT | constants.O_NOFOLLOW;
  const file = await open(join(directory, "lock"), flags, 0o600);
  const release = (): Promise<void> => file.close();
  try {
    await giveToOwner(file, directory);
    const outcome = lockOpenFile(file);
    if (outcome !== "busy") return { isEnforced: outcome === "locked", release };
  } catch (error) {
    await release();
    throw error;
  }
  await release();
  return undefined;
}

/** Locks a file that is open for writing, until it is closed. */
export function lockOpenFile({ fd }: FileHandle): "locked" | "busy" | "unsupported" {
  try {
    return tryLock(fd) ? "locked" : "busy";
  } catch (error) {
    if (unsupportedCodes.has(codeOf(error))) return "unsupported";
    throw error;
  }
}

/** A file that root created would keep the directory's owner out. */
async function giveToOwner(file: FileHandle, directory: string): Promise<void> {
  const { uid, gid } = await stat(directory);
  const own = await file.stat();
  // A container may lack the capability.
  if (own.uid === 0 && uid !== 0 && own.nlink === 1)
    await file.chown(uid, gid).catch(() => undefined);
}
