import { bigEndian, defined, equalBytes, fail } from "../../../../core/base/index.ts";
import {
  epochOf,
  lineageOf,
  type Network,
  type NetworkParent,
  type SnapshotRef,
} from "../../../../core/committee/index.ts";
import { rootOf } from "../../../../core/crypto/index.ts";
import {
  decodeState,
  isSlice,
  keySpaces,
  type MirrorState,
  readPiece,
  replicatedSpaces,
  type SnapshotList,
  stateKeys,
} from "../../../../core/mirror/index.ts";
import { type StateStore, StorageError } from "../../../../io/ports/index.ts";
import { logKeys } from "../keys.ts";
import { removeKeys } from "../remove-keys.ts";
import { readMirrorState } from "../stored-state.ts";
import { EntryReplacer, writeEntries } from "./entry-replacer.ts";
import { firstCheckpointWrite } from "./epoch-end.ts";
import { encodeGroupEpoch, readGroupEpoch } from "./group-epoch.ts";
import type { SnapshotFiles } from "./snapshot-files.ts";
import {
  type EpochSnapshot,
  encodeSnapshotRef,
  filesOf,
  hasAllPieces,
  historyPieces,
  namesToKeep,
  omitsHistory,
  readPieceList,
  readSnapshotRef,
  type SnapshotStores,
} from "./stored-snapshots.ts";
import { historySpaces } from "./write-pieces.ts";

/**
 * Installs a snapshot whose pieces are all stored. The data then equal those of a host that executed everything up to
 * the beginning of the epoch. A crash during the installation leaves the data unusable until it is repeated (see {@link
 * unfinishedTransfer}).
 */
export async function installSnapshot(
  stores: SnapshotStores,
  source: RestoreSource,
): Promise<void> {
  const { state } = stores;
  // The installation may fit without that space. Otherwise it fails with an error of its own.
  await removeOtherSnapshots(stores, source.snapshot).catch(() => undefined);
  const lastBeforeGap = state.get(logKeys.past) ?? bigEndian(lastExecutedBatch(state), 6);
  // Batches that this host accepted but never executed may be void, so they are fetched again.
  for (const key of [logKeys.batch, logKeys.certificate])
    await removeKeys(state, { start: key(lastExecutedBatch(state) + 1), end: key(2 ** 47) });
  const { ended, encoded, next } = await restoreSnapshot(stores, source);
  state.write([
    [stateKeys.mirror, encoded],
    [stateKeys.certifiedState, undefined],
    firstCheckpointWrite(defined(epochOf(source.newest, source.snapshot.epoch), "it was restored")),
    [logKeys.group, encodeGroupEpoch(next.network)],
    [logKeys.snapshot, encodeSnapshotRef(source.snapshot)],
    [logKeys.past, lastBeforeGap],
    [stateKeys.firstHeight, bigEndian(ended.height, 6)],
    [logKeys.unconfirmedSnapshot, undefined],
    [logKeys.transfer, undefined],
  ]);
  await state.flushed();
}

/** Keeps the pieces of a newer snapshot, or a faulty source could undo that download with each old one that it has. */
async function removeOtherSnapshots(
  { state, snapshots }: SnapshotStores,
  snapshot: EpochSnapshot,
): Promise<void> {
  const installed = await filesOf(snapshots, [snapshot]);
  if (!installed.isComplete) return;
  const newest = await filesOf(snapshots, [readSnapshotRef(state, logKeys.fetching) ?? []].flat());
  const kept = new Set([installed, newest].flatMap(namesToKeep));
  state.write([
    [logKeys.snapshot, undefined],
    [logKeys.inheritedSnapshot, undefined],
    [logKeys.unconfirmedSnapshot, undefined],
  ]);
  await snapshots.exclusively(() => snapshots.keepOnly(kept, () => state.flushed()));
}

interface RestoreSource {
  readonly snapshot: EpochSnapshot;
  readonly newest: Network;
}

/**
 * Replaces the replicated entries with a snapshot. If that omits history, this host keeps its own. Returns the state at
 * the end of the previous epoch, and that end.
 */
export async function restoreSnapshot(
  { state, snapshots: files }: SnapshotStores,
  { snapshot, newest }: RestoreSource,
): Promise<{
  readonly ended: MirrorState;
  readonly encoded: Uint8Array;
  readonly next: NetworkParent;
}> {
  const list = await readPieceList(files, snapshot);
  const next = epochOf(newest, snapshot.epoch);
  if (!list.ok || next?.parent === undefined)
    throw brokenSnapshotError("its list of pieces is missing");
  const isPartial = omitsHistory(list.value);
  const keepsHistory = isPartial && !hasVoidHistory(state, next);
  const replacer = new EntryReplacer(state, keepsHistory ? historySpaces : []);
  const encoded = await restorePieces(files, list.value, replacer);
  const { at } = next.parent;
  const decoded = decodeState(encoded);
  const hasExpectedSize = decoded.ok && decoded.value.log.size === at.size;
  if (!hasExpectedSize || !equalBytes(rootOf(decoded.value.log), at.root))
    throw brokenSnapshotError("it is not the state at the end of the previous epoch");
  const { height } = decoded.value;
  if (keepsHistory) await removeChangesAbove(state, height);
  else state.write([[stateKeys.directoriesDeadline, undefined]]);
  if (isPartial) await restoreHistory({ state, snapshots: files }, snapshot);
  state.write([[stateKeys.directoriesFrom, isPartial ? bigEndian(height, 6) : undefined]]);
  return { ended: decoded.value, encoded, next: next.parent };
}

/** Passes the entries of all pieces to `replacer`. Returns the encoded {@link MirrorState}. */
async function restorePieces(
  files: SnapshotFiles,
  { pieces }: SnapshotList,
  replacer: EntryReplacer,
): Promise<Uint8Array> {
  const slices: Uint8Array[] = [];
  for (const piece of pieces) {
    const bytes = await files.read(piece);
    const entries =
      bytes === undefined
        ? fail("NOT_FOUND", `the piece ${piece.digest} is missing or damaged`)
        : readPiece(bytes);
    if (!entries.ok) throw brokenSnapshotError(entries.error.detail);
    slices.push(...entries.value.filter(isSlice).map(([, value]) => value));
    await replacer.put(entries.value.filter((entry) => !isSlice(entry)));
  }
  await replacer.end();
  return Buffer.concat(slices);
}

/** Whether the stored state may have heights that a split or a refounding before the epoch `next` has replaced. */
function hasVoidHistory(state: StateStore, next: Network): boolean {
  const stored = readGroupEpoch(state);
  if (stored === undefined) return false;
  if (stored.group !== next.group) return true;
  return lineageOf(next).some(
    ({ epoch, parent }) => epoch > stored.epoch && parent?.at.refounded !== undefined,
  );
}

/** Removes the path history above a height, if the stored state is higher. */
async function removeChangesAbove(state: StateStore, height: number): Promise<void> {
  if ((readMirrorState(state)?.height ?? 0) <= height) return;
  const range = { start: `${keySpaces.history}/`, end: `${keySpaces.history}0` };
  await removeKeys(state, range, (key) => Number.parseInt(key.slice(-12), 16) > height);
}

/** Adds the history that this host stored beside a snapshot. */
async function restoreHistory(
  { state, snapshots: files }: SnapshotStores,
  snapshot: SnapshotRef,
): Promise<void> {
  const pieces = await historyPieces(files, snapshot);
  let isWhole = pieces !== undefined;
  for (const piece of pieces ?? []) {
    const bytes = await files.read(piece);
    const entries = bytes && readPiece(bytes);
    if (entries?.ok) await writeEntries(state, entries.value);
    else isWhole = false;
  }
  // Other hosts may have these directories.
  if (!isWhole) state.write([[stateKeys.directoriesLost, new Uint8Array(1)]]);
}

/** Removes all replicated entries. */
export async function removeReplicated(state: StateStore): Promise<void> {
  for (const space of replicatedSpaces)
    await removeKeys(state, { start: `${space}/`, end: `${space}0` });
  state.write([[stateKeys.directoriesFrom, undefined]]);
}

/** Returns the last batch that this host executed. */
function lastExecutedBatch(state: Pick<StateStore, "get">): number {
  return readMirrorState(state)?.commit.index ?? 0;
}

/**
 * Schedules a snapshot to be installed when this host restarts. From then on the host cannot run without it, so all
 * pieces are checked once more. Returns false if one is missing, or the snapshot is no longer wanted by then.
 */
export function scheduleInstall(
  { state, snapshots }: SnapshotStores,
  snapshot: EpochSnapshot,
  isWanted: () => boolean = () => true,
): Promise<boolean> {
  return snapshots.exclusively(async () => {
    const list = await readPieceList(snapshots, snapshot);
    if (!list.ok || !(await hasAllPieces(snapshots, list.value))) return false;
    await snapshots.sync();
    if (!isWanted()) return false;
    state.write([[logKeys.transfer, encodeSnapshotRef(snapshot)]]);
    await state.flushed();
    return true;
  });
}

/** Returns the snapshot whose installation is scheduled but unfinished. It must finish before the data are used. */
export function unfinishedTransfer(state: Pick<StateStore, "get">): EpochSnapshot | undefined {
  return readSnapshotRef(state, logKeys.transfer);
}

function brokenSnapshotError(reason: string): StorageError {
  return new StorageError(
    "STORAGE_SNAPSHOT_BROKEN",
    `the snapshot of the state cannot be installed: ${reason}; remove the directories "state" and "log", and start again`,
  );
}
