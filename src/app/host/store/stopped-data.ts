import { join } from "node:path";
import { listIfPresent } from "../../../io/files/index.ts";
import { type StateStore, StorageError } from "../../../io/ports/index.ts";
import { readGroupEpoch } from "./epochs/group-epoch.ts";
import { hasLog } from "./missing-log.ts";

/**
 * Opens the state of a stopped host for a command. It refuses what a start would create or rebuild, since that may be a
 * mount point without its volume. Throws STORAGE_DATA_LOST, STORAGE_STATE_CORRUPT.
 */
export async function openExistingState<State extends StateStore>(
  directory: string,
  openState: (path: string) => Promise<State>,
): Promise<State> {
  if (!(await hasLog(directory)))
    throw new StorageError(
      "STORAGE_DATA_LOST",
      `${directory} has no records in its write-ahead log; if the host has had content, mount its volume, and otherwise there is nothing to check or convert`,
    );
  const path = join(directory, "state");
  const hasDirectory = (await listIfPresent(directory)).includes("state");
  const state = hasDirectory ? await openState(path) : undefined;
  if (state !== undefined && readGroupEpoch(state) !== undefined) return state;
  await state?.close();
  throw new StorageError(
    "STORAGE_STATE_CORRUPT",
    `${directory} has no state: mount its volume, or start the host, which rebuilds it, and try again`,
  );
}
