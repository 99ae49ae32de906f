import { equalBytes, fromHex } from "../../../../core/base/index.ts";
import type { SnapshotRef } from "../../../../core/committee/index.ts";
import { readSnapshotList } from "../../../../core/mirror/index.ts";
import type { StateStore } from "../../../../io/ports/index.ts";
import { logKeys } from "../keys.ts";
import { historyListName, type SnapshotFiles } from "./snapshot-files.ts";
import { type EpochSnapshot, historyPieces, storedSnapshots } from "./stored-snapshots.ts";

/** A file of a snapshot that is missing, damaged or unreadable. */
interface DamagedPiece {
  readonly epoch: number;
  readonly name: string;
  readonly isRepaired: boolean;
}

/** The snapshots to check. */
export interface CheckedSnapshots {
  readonly state: Pick<StateStore, "get">;
  readonly snapshots: SnapshotFiles;
  /** Returns a verified piece, if another host has it. Without it, nothing is repaired. */
  readonly fetchPiece: ((piece: SnapshotRef) => Promise<Uint8Array | undefined>) | undefined;
  readonly signal: AbortSignal;
}

/** Reads all files of the stored snapshots, and yields those that are not intact. */
export async function* checkSnapshots(data: CheckedSnapshots): AsyncGenerator<DamagedPiece> {
  // A running host may have replaced the snapshot meanwhile.
  for (const snapshot of storedSnapshots(data.state))
    for await (const damage of checkSnapshot(data, snapshot))
      if (storedSnapshots(data.state).some(({ digest }) => digest === snapshot.digest))
        yield { ...damage, epoch: snapshot.epoch };
}

type Damage = Omit<DamagedPiece, "epoch">;

async function* checkSnapshot(
  data: CheckedSnapshots,
  snapshot: EpochSnapshot,
): AsyncGenerator<Damage> {
  const { state, snapshots } = data;
  const listed = yield* checkPiece(data, snapshot);
  const list = listed && readSnapshotList(listed);
  const history = await historyPieces(snapshots, snapshot).catch(() => undefined);
  for (const piece of [...(list?.ok ? list.value.pieces : []), ...(history ?? [])])
    yield* checkPiece(data, piece);
  const owner = state.get(logKeys.historyListOf);
  const isListExpected = owner !== undefined && equalBytes(owner, fromHex(snapshot.digest));
  const isListMissing = async (): Promise<boolean> =>
    isListExpected && (await snapshots.readHistoryList(snapshot.digest)) === undefined;
  if (history === undefined || (await isListMissing()))
    yield { name: historyListName(snapshot.digest), isRepaired: false };
}

/** Yields the piece if it is not intact. Returns its content, if this host or another one has it. */
async function* checkPiece(
  { snapshots, fetchPiece, signal }: CheckedSnapshots,
  piece: SnapshotRef,
): AsyncGenerator<Damage, Uint8Array | undefined> {
  signal.throwIfAborted();
  const stored = await snapshots.read(piece).catch(() => undefined);
  if (stored !== undefined) return stored;
  const bytes = await fetchPiece?.(piece);
  if (bytes !== undefined) {
    await snapshots.put(piece, bytes);
    await snapshots.sync();
    yield { name: piece.digest, isRepaired: true };
    return bytes;
  }
  yield { name: piece.digest, isRepaired: false };
  return undefined;
}
