import type { RecordLog, StateStore } from "../../../../io/ports/index.ts";
import { logKeys, logSpaces } from "../keys.ts";
import { removeKeys } from "../remove-keys.ts";
import { positionOf } from "./positions.ts";

/** The history to drop: batches up to `commit`, and records of epochs before `epoch`. */
export interface Before {
  readonly commit: number;
  readonly epoch: number;
}

/**
 * Drops the history that led to the beginning of the present epoch: batches, their certificates, and blocks. A quorum
 * has confirmed that it stores the state there, so new hosts begin with that. Log segments that are older as a whole
 * are emptied.
 */
export async function dropHistory(
  { state, log }: { readonly state: StateStore; readonly log: RecordLog },
  { commit, epoch }: Before,
): Promise<void> {
  await removeKeys(state, { start: logKeys.batch(0), end: logKeys.batch(commit + 1) });
  await removeKeys(state, { start: logKeys.certificate(0), end: logKeys.certificate(commit + 1) });
  const places = { start: `${logSpaces.place}/`, end: `${logSpaces.place}0` };
  await removeKeys(state, places, (key) => epochOfPlace(key) < epoch);
  await log.forget(positionOf(state.get(logKeys.began)));
}

/** Returns the epoch in the key of a place. Keys of the first epoch do not contain one. */
function epochOfPlace(key: string): number {
  const [, epoch, place] = key.split("/");
  return place === undefined ? 0 : Number.parseInt(epoch ?? "0", 16);
}
