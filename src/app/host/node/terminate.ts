import { StorageError } from "../../../io/ports/index.ts";
import { isAbandonedWrite } from "../../../io/storage/index.ts";
import type { HostStore } from "../store/index.ts";

/** Reports a fatal error. First it marks the disk, if the error leaves in doubt what this host has signed. */
export async function terminateHost(
  error: unknown,
  host: { readonly store: Pick<HostStore, "markFailed">; readonly fatal: (error: unknown) => void },
): Promise<void> {
  // These imply nothing about the write-ahead log and the guard, which decide whether this host may sign.
  const isHarmless = ({ code }: StorageError): boolean =>
    code === "STORAGE_STATE_CORRUPT" || isAbandonedWrite(error);
  if (error instanceof StorageError && !isHarmless(error))
    await host.store.markFailed(error.message);
  host.fatal(error);
}
