import {
  bigEndian,
  type Digest,
  defined,
  equalBytes,
  fail,
  fromHex,
  hasRule,
  limits,
  type Result,
} from "../../../../core/base/index.ts";
import { digest, encode, fields, natural, read, type Shape } from "../../../../core/codec/index.ts";
import {
  epochOf,
  lineageOf,
  type Network,
  type NetworkParent,
  type SnapshotRef,
} from "../../../../core/committee/index.ts";
import { rootOf } from "../../../../core/crypto/index.ts";
import {
  decodeSnapshotRecord,
  decodeState,
  encodeSnapshotList,
  isSlice,
  keySpaces,
  type MirrorState,
  readPiece,
  readSnapshotList,
  replicatedSpaces,
  type SnapshotList,
  type SnapshotRecord,
  snapshotRef,
  stateKeys,
} from "../../../../core/mirror/index.ts";
import { type FrozenState, type StateStore, StorageError } from "../../../../io/ports/index.ts";
import { logKeys } from "../keys.ts";
import { removeKeys } from "../remove-keys.ts";
import { readMirrorState } from "../stored-state.ts";
import { EntryReplacer, writeEntries } from "./entry-replacer.ts";
import { encodeGroupEpoch, readGroupEpoch } from "./group-epoch.ts";
import { historyListName, type SnapshotFiles } from "./snapshot-files.ts";
import { historySpaces, type SnapshotControl, writePieces } from "./write-pieces.ts";

/** A snapshot of the state with which an epoch began. */
export interface EpochSnapshot extends SnapshotRef {
  readonly epoch: number;
}

function encodeSnapshotRef({ epoch, digest: hash, bytes }: EpochSnapshot): Uint8Array {
  return encode([epoch, fromHex(hash), bytes]);
}

const snapshotShape: Shape<EpochSnapshot> = (value, what) => {
  const [epoch, hash, bytes] = fields(3)(value, what);
  return {
    epoch: natural(limits.epochsMax)(epoch, `${what}.epoch`),
    digest: digest(hash, `${what}.digest`),
    bytes: natural(limits.snapshotListBytesMax)(bytes, `${what}.bytes`),
  };
};

function readSnapshotRef(state: Pick<StateStore, "get">, key: string): EpochSnapshot | undefined {
  const stored = state.get(key);
  const snapshot = stored && read(stored, snapshotShape, key);
  return snapshot?.ok ? snapshot.value : undefined;
}

/** Returns the snapshot that other hosts can fetch: a quorum confirmed it, and this host has all its pieces. */
export function readOfferedSnapshot(state: Pick<StateStore, "get">): EpochSnapshot | undefined {
  return readSnapshotRef(state, logKeys.snapshot);
}

/** Returns the newer snapshot that this host created, while it awaits confirmation by a quorum. */
export function readUnconfirmedSnapshot(state: Pick<StateStore, "get">): EpochSnapshot | undefined {
  return readSnapshotRef(state, logKeys.unconfirmedSnapshot);
}

/**
 * Returns the quorum's record of the snapshot with which an epoch began, once it is certified: its leaf is among the
 * first `size` leaves of the log. Until then a refounded network may continue without that record.
 */
export function certifiedSnapshotRecord(
  state: Pick<StateStore, "get">,
  { epoch, size }: { readonly epoch: number; readonly size: number },
): SnapshotRecord | undefined {
  const stored = state.get(stateKeys.snapshot(epoch));
  const record = stored && decodeSnapshotRecord(stored);
  return record?.ok === true && record.value.leaf < size ? record.value : undefined;
}

/** The stores for snapshots: `state` has their references, `snapshots` their pieces. */
interface SnapshotStores {
  readonly state: StateStore;
  readonly snapshots: SnapshotFiles;
}

// ── creating a snapshot ──

/** The state at the end of an epoch, frozen before the next one changes anything. */
export interface EndedState {
  /** The epoch that begins with it. */
  readonly epoch: number;
  readonly entries: FrozenState;
  /** The encoded {@link MirrorState}, and its protocol version. */
  readonly state: Uint8Array;
  readonly protocol: number;
}

/**
 * Freezes the state at the end of an epoch, to create a snapshot of it. Returns `undefined` if that snapshot exists.
 */
export async function freezeEndedState(
  state: StateStore,
  { epoch }: Pick<Network, "epoch">,
): Promise<EndedState | undefined> {
  const encoded = state.get(stateKeys.mirror);
  const exists = [readOfferedSnapshot(state), readUnconfirmedSnapshot(state)].some(
    (snapshot) => snapshot?.epoch === epoch,
  );
  if (encoded === undefined || exists) return undefined;
  const { protocol } = defined(readMirrorState(state), "the state is stored");
  return { epoch, protocol, entries: await state.frozen(), state: Uint8Array.from(encoded) };
}

/**
 * Writes the pieces of a snapshot, and yields to other work in between. Returns `undefined` if it was stopped. Throws
 * SNAPSHOT_TOO_LARGE.
 */
export async function createSnapshot(
  ended: EndedState,
  { state: store, snapshots: files }: SnapshotStores,
  control: SnapshotControl,
): Promise<EpochSnapshot | undefined> {
  const written = await writePieces(ended, files, control);
  if (written === undefined) return undefined;
  const [{ epoch, protocol }, { pieces, history }] = [ended, written];
  const list = encodeSnapshotList({ epoch, protocol, pieces });
  const snapshot = { epoch, ...snapshotRef(list) };
  const hasHistoryList = hasRule("snapshotsWithoutHistory", { protocol });
  if (hasHistoryList) {
    const historyList = encodeSnapshotList({ epoch, protocol, pieces: history });
    await files.put({ digest: historyListName(snapshot.digest) }, historyList);
  }
  await files.put(snapshot, list);
  await files.sync();
  store.write([
    [logKeys.unconfirmedSnapshot, encodeSnapshotRef(snapshot)],
    [logKeys.historyListOf, hasHistoryList ? fromHex(snapshot.digest) : undefined],
  ]);
  return snapshot;
}

/**
 * Offers the snapshot `created` to other hosts from now on, which orphans the pieces of the previous one. Passing
 * `undefined` drops the unconfirmed snapshot instead, and keeps the previous one.
 */
export function offerSnapshot(state: StateStore, created: EpochSnapshot | undefined): void {
  const snapshot = created ?? readOfferedSnapshot(state);
  state.write([
    [logKeys.unconfirmedSnapshot, undefined],
    [logKeys.snapshot, snapshot && encodeSnapshotRef(snapshot)],
  ]);
}

/** The snapshots that the state refers to. */
export function storedSnapshots(state: Pick<StateStore, "get">): readonly EpochSnapshot[] {
  return [readOfferedSnapshot(state) ?? [], readUnconfirmedSnapshot(state) ?? []].flat();
}

/** Removes pieces that belong to no stored snapshot. While the list of one is damaged, it removes nothing. */
export async function removeOrphanedPieces({ state, snapshots }: SnapshotStores): Promise<void> {
  const retained = new Set<Digest>();
  for (const snapshot of storedSnapshots(state)) {
    const list = await readPieceList(snapshots, snapshot);
    const history = await historyPieces(snapshots, snapshot);
    if (!list.ok || history === undefined) return;
    for (const { digest: piece } of [snapshot, ...list.value.pieces, ...history])
      retained.add(piece);
    retained.add(historyListName(snapshot.digest));
  }
  // After a crash, the state must not refer to a snapshot that is removed.
  await snapshots.keepOnly(retained, () => state.flushed());
}

/** Reads the list of a snapshot's pieces. Error codes: NOT_FOUND, MALFORMED_*. */
export async function readPieceList(
  files: SnapshotFiles,
  snapshot: SnapshotRef,
): Promise<Result<SnapshotList>> {
  const bytes = await files.read(snapshot);
  return bytes === undefined
    ? fail("NOT_FOUND", "the list of pieces is missing")
    : readSnapshotList(bytes);
}

/** The pieces with the history that this host stored when it created a snapshot; `undefined` if their list is damaged. */
export async function historyPieces(
  files: SnapshotFiles,
  snapshot: SnapshotRef,
): Promise<readonly SnapshotRef[] | undefined> {
  const bytes = await files.readHistoryList(snapshot.digest);
  if (bytes === undefined) return [];
  const list = readSnapshotList(bytes);
  return list.ok ? list.value.pieces : undefined;
}

/** Whether a snapshot includes the history, or this host has stored all of its own beside it. */
export async function hasHistory(files: SnapshotFiles, snapshot: SnapshotRef): Promise<boolean> {
  const list = await readPieceList(files, snapshot);
  if (list.ok && !omitsHistory(list.value)) return true;
  const pieces = await historyPieces(files, snapshot);
  const isListed = (await files.readHistoryList(snapshot.digest)) !== undefined;
  return isListed && pieces !== undefined && hasAllPieces(files, { pieces });
}

const omitsHistory = ({ protocol = 1 }: SnapshotList): boolean =>
  hasRule("snapshotsWithoutHistory", { protocol });

async function hasAllPieces(
  files: SnapshotFiles,
  { pieces }: Pick<SnapshotList, "pieces">,
): Promise<boolean> {
  for (const piece of pieces) if ((await files.read(piece)) === undefined) return false;
  return true;
}

/** Finds the complete snapshots up to an epoch, newest first. It reads only the files, not the state store. */
export async function findCompleteSnapshots(
  files: SnapshotFiles,
  epochMax: number,
): Promise<readonly EpochSnapshot[]> {
  const snapshots: EpochSnapshot[] = [];
  for await (const file of files.all()) {
    const list =
      file.bytes <= limits.snapshotListBytesMax ? await readPieceList(files, file) : undefined;
    if (
      list?.ok === true &&
      list.value.epoch <= epochMax &&
      (await hasAllPieces(files, list.value))
    )
      snapshots.push({ ...file, epoch: list.value.epoch });
  }
  return snapshots.sort((a, b) => b.epoch - a.epoch);
}

/**
 * Returns the writes that register such snapshots again. A quorum must confirm the current epoch's snapshot once more.
 */
export function snapshotWrites(
  snapshots: readonly EpochSnapshot[],
  currentEpoch: number,
): readonly (readonly [string, Uint8Array | undefined])[] {
  const created = snapshots.find(({ epoch }) => epoch === currentEpoch);
  const older = snapshots.find(({ epoch }) => epoch < currentEpoch);
  return [
    [logKeys.unconfirmedSnapshot, created && encodeSnapshotRef(created)],
    [logKeys.snapshot, older && encodeSnapshotRef(older)],
  ];
}

// ── installing a snapshot ──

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
  const lastBeforeGap = state.get(logKeys.past) ?? bigEndian(lastExecutedBatch(state), 6);
  // Batches that this host accepted but never executed may be void, so they are fetched again.
  for (const key of [logKeys.batch, logKeys.certificate])
    await removeKeys(state, { start: key(lastExecutedBatch(state) + 1), end: key(2 ** 47) });
  const { ended, encoded, next } = await restoreSnapshot(stores, source);
  const { at, network } = next;
  state.write([
    [stateKeys.mirror, encoded],
    [stateKeys.certifiedState, undefined],
    [stateKeys.checkpoint(at.size), Buffer.from(at.note)],
    [logKeys.group, encodeGroupEpoch(network)],
    [logKeys.snapshot, encodeSnapshotRef(source.snapshot)],
    [logKeys.past, lastBeforeGap],
    [stateKeys.firstHeight, bigEndian(ended.height, 6)],
    [logKeys.unconfirmedSnapshot, undefined],
    [logKeys.transfer, undefined],
  ]);
  await state.flushed();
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
  const [list, next] = [await readPieceList(files, snapshot), epochOf(newest, snapshot.epoch)];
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
      bytes === undefined ? fail("NOT_FOUND", "a piece is missing") : readPiece(bytes);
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
 * pieces are checked once more. Returns false if one is missing.
 */
export async function scheduleInstall(
  { state, snapshots }: SnapshotStores,
  snapshot: EpochSnapshot,
): Promise<boolean> {
  const list = await readPieceList(snapshots, snapshot);
  if (!list.ok || !(await hasAllPieces(snapshots, list.value))) return false;
  await snapshots.sync();
  state.write([[logKeys.transfer, encodeSnapshotRef(snapshot)]]);
  await state.flushed();
  return true;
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
