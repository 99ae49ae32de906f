import type { RecordLog, StateStore } from "../../../../io/ports/index.ts";
import { logKeys, logSpaces } from "../keys.ts";
import { removeKeys } from "../remove-keys.ts";
import { decodeLogPosition } from "./positions.ts";

/** The history to drop: batches up to `commit`, and records of epochs before `epoch`. */
export interface HistoryCutoff {
  readonly commit: number;
  readonly epoch: number;
}

/**
 * Drops the history before the current epoch: batches, their certificates, and blocks. A quorum has confirmed that it
 * stores the snapshot at the epoch's start, so new hosts begin with that. Segments of the write-ahead log that end
 * before the epoch are emptied.
 */
export async function dropHistory(
  { state, log }: { readonly state: StateStore; readonly log: RecordLog },
  { commit, epoch }: HistoryCutoff,
): Promise<void> {
  await removeKeys(state, { start: logKeys.batch(0), end: logKeys.batch(commit + 1) });
  await removeKeys(state, { start: logKeys.certificate(0), end: logKeys.certificate(commit + 1) });
  const roundKeys = { start: `${logSpaces.round}/`, end: `${logSpaces.round}0` };
  await removeKeys(state, roundKeys, (key) => epochInRoundKey(key) < epoch);
  await log.dropBefore(decodeLogPosition(state.get(logKeys.epochStart)));
}

/** Returns the epoch in the key of a round. Keys of the first epoch do not contain one. */
function epochInRoundKey(key: string): number {
  const [, epoch, round] = key.split("/");
  return round === undefined ? 0 : Number.parseInt(epoch ?? "0", 16);
}
