import type { PublicKey } from "../../core/base/index.ts";
import { messageOf } from "../../core/base/index.ts";
import { StorageError } from "../ports/index.ts";
import { type DirectoryLock, lockDirectory } from "./directory-lock.ts";
import { lockIdentity } from "./identity-lock.ts";

/**
 * Takes the locks that a process needs before it opens a data directory. That of the identity also keeps out copies of
 * the home, and releases up to 0.3.0, but only within one network namespace. Throws IDENTITY_IN_USE, STORAGE_OPEN_FAILED.
 */
export async function lockStore(dataDirectory: string, nodeKey: PublicKey): Promise<DirectoryLock> {
  const identity = await lockIdentity(nodeKey);
  try {
    const directory = await lockDirectory(dataDirectory);
    if (directory === undefined)
      throw new StorageError(
        "IDENTITY_IN_USE",
        `another process uses ${dataDirectory}, probably in another container or on another machine. Stop it first, or run this command where it runs (docker exec, kubectl exec)`,
      );
    return { ...directory, release: () => directory.release().finally(() => identity.release()) };
  } catch (error) {
    await identity.release();
    if (error instanceof StorageError) throw error;
    const message = `cannot open ${dataDirectory}: ${messageOf(error)}; mount or repair the disk, or correct its permissions, and start again`;
    throw new StorageError("STORAGE_OPEN_FAILED", message, { cause: error });
  }
}
