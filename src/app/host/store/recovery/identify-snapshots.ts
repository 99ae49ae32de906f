import { equalBytes } from "../../../../core/base/index.ts";
import { lineageOf, type Network } from "../../../../core/committee/index.ts";
import { rootOf } from "../../../../core/crypto/index.ts";
import { decodeState, isSlice, readPiece } from "../../../../core/mirror/index.ts";
import type { SnapshotFiles } from "../epochs/snapshot-files.ts";
import {
  type EpochSnapshot,
  findCompleteSnapshots,
  type GroupSnapshot,
  readPieceList,
} from "../epochs/stored-snapshots.ts";

/**
 * Finds the complete snapshots of a network and its ancestors, without the state store. A snapshot names only the number
 * of its epoch, and a group that began with a split counts anew. So there the log of its state tells the group.
 */
export async function identifySnapshots(
  files: SnapshotFiles,
  network: Network,
): Promise<readonly GroupSnapshot[]> {
  const lineage = lineageOf(network);
  const epochMax = lineage.reduce((highest, { epoch }) => Math.max(highest, epoch), 0);
  const snapshots = await findCompleteSnapshots(files, epochMax);
  if (lineage.every(({ group }) => group === network.group))
    return snapshots.map((snapshot) => ({ ...snapshot, group: network.group }));
  const identified: GroupSnapshot[] = [];
  for (const snapshot of snapshots) {
    const root = await logRootOf(files, snapshot);
    const begun = lineage.find(
      ({ epoch, parent }) =>
        epoch === snapshot.epoch && parent && root && equalBytes(parent.at.root, root),
    );
    if (begun !== undefined) identified.push({ ...snapshot, group: begun.group });
  }
  return identified;
}

async function logRootOf(
  files: SnapshotFiles,
  snapshot: EpochSnapshot,
): Promise<Uint8Array | undefined> {
  const list = await readPieceList(files, snapshot);
  const slices: Uint8Array[] = [];
  for (const piece of list.ok ? list.value.pieces : []) {
    const bytes = await files.read(piece);
    const entries = bytes && readPiece(bytes);
    if (entries?.ok) slices.push(...entries.value.filter(isSlice).map(([, value]) => value));
  }
  const state = decodeState(Buffer.concat(slices));
  return state.ok ? rootOf(state.value.log) : undefined;
}
