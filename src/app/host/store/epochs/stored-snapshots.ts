import {
  type Digest,
  defined,
  fail,
  fromHex,
  hasRule,
  limits,
  type Result,
  toHex,
} from "../../../../core/base/index.ts";
import { digest, encode, fields, natural, read, type Shape } from "../../../../core/codec/index.ts";
import type { Network, SnapshotRef } from "../../../../core/committee/index.ts";
import {
  decodeSnapshotRecord,
  encodeSnapshotList,
  type MirrorState,
  readSnapshotList,
  type SnapshotList,
  type SnapshotRecord,
  snapshotRef,
  stateKeys,
} from "../../../../core/mirror/index.ts";
import type { FrozenState, StateStore } from "../../../../io/ports/index.ts";
import { logKeys } from "../keys.ts";
import { readMirrorState } from "../stored-state.ts";
import type { GroupEpoch } from "./group-epoch.ts";
import { historyListName, offerName, type SnapshotFiles } from "./snapshot-files.ts";
import { type SnapshotControl, writePieces } from "./write-pieces.ts";

/** A snapshot of the state with which an epoch began. */
export interface EpochSnapshot extends SnapshotRef {
  readonly epoch: number;
}

/** A snapshot, and the group whose epoch began with it. */
export type GroupSnapshot = EpochSnapshot & GroupEpoch;

export function encodeSnapshotRef({ epoch, digest: hash, bytes }: EpochSnapshot): Uint8Array {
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

export function readSnapshotRef(
  state: Pick<StateStore, "get">,
  key: string,
): EpochSnapshot | undefined {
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
export interface SnapshotStores {
  readonly state: StateStore;
  readonly snapshots: SnapshotFiles;
}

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
export function createSnapshot(
  ended: EndedState,
  stores: SnapshotStores,
  control: SnapshotControl,
): Promise<EpochSnapshot | undefined> {
  return stores.snapshots.whileCreating(() => writeSnapshot(ended, stores, control));
}

async function writeSnapshot(
  ended: EndedState,
  { state: store, snapshots: files }: SnapshotStores,
  control: SnapshotControl,
): Promise<EpochSnapshot | undefined> {
  const written = await writePieces(ended, files, control);
  if (written === undefined) return undefined;
  const { epoch, protocol } = ended;
  const { pieces, history } = written;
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
  // A writer votes for the snapshot, and replay does not restore this record.
  await store.flushed();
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
  if (snapshot !== undefined) state.write([[logKeys.inheritedSnapshot, undefined]]);
}

/** Returns the snapshot that this host kept when its group split from another, and the epoch of that one. */
export function readInheritedSnapshot(state: Pick<StateStore, "get">): GroupSnapshot | undefined {
  const snapshot = readSnapshotRef(state, logKeys.inheritedSnapshot);
  const group = state.get(logKeys.inheritedGroup);
  return snapshot && group && { ...snapshot, group: toHex(group) as Digest };
}

/** Returns the writes that end the offer of the snapshots of a network that has split, and keep the newest for a replay. */
export function inheritSnapshotWrites(
  state: Pick<StateStore, "get">,
  parent: Pick<Network, "group" | "epoch">,
): (readonly [string, Uint8Array | undefined])[] {
  const newest = [readUnconfirmedSnapshot(state), readOfferedSnapshot(state)].find(
    (snapshot) => snapshot !== undefined && snapshot.epoch <= parent.epoch,
  );
  const ended = [logKeys.snapshot, logKeys.unconfirmedSnapshot].map(
    (key) => [key, undefined] as const,
  );
  return [...ended, ...inheritedWrites(newest && { ...newest, group: parent.group })];
}

/** Returns the writes that name the snapshot for {@link readInheritedSnapshot}, if there is one. */
export function inheritedWrites(
  snapshot: GroupSnapshot | undefined,
): (readonly [string, Uint8Array])[] {
  if (snapshot === undefined) return [];
  return [
    [logKeys.inheritedSnapshot, encodeSnapshotRef(snapshot)],
    [logKeys.inheritedGroup, fromHex(snapshot.group)],
  ];
}

/** The snapshots that the state refers to. */
export function storedSnapshots(state: Pick<StateStore, "get">): readonly EpochSnapshot[] {
  const reads = [readOfferedSnapshot, readUnconfirmedSnapshot, readInheritedSnapshot];
  return reads.flatMap((readOne) => readOne(state) ?? []);
}

/**
 * Removes pieces that belong to no stored snapshot. A host that `isBehind` a later epoch also keeps those of the newest
 * snapshot that it is fetching. It removes nothing if a stored snapshot's list is damaged, and throws if a list is
 * unreadable.
 */
export function removeOrphanedPieces(
  stores: SnapshotStores,
  { isBehind = false }: { isBehind?: boolean } = {},
): Promise<void> {
  const { state, snapshots } = stores;
  return withOwnFiles(stores, async (own, keepOnly) => {
    if (!isBehind && state.get(logKeys.fetching) !== undefined)
      state.write([[logKeys.fetching, undefined]]);
    const marked = [readSnapshotRef(state, logKeys.fetching) ?? []].flat();
    const fetched = await filesOf(snapshots, marked);
    const isOwnDamaged = !own.isComplete && own.errors.length === 0;
    if (!isOwnDamaged) await keepOnly([fetched]);
  });
}

/** The names and sizes of the files of some snapshots. It is not complete if a list is missing, damaged or unreadable. */
export interface ListedFiles {
  readonly sizes: ReadonlyMap<Digest, number>;
  readonly isComplete: boolean;
  /** The errors of the disk, one for each unreadable list. */
  readonly errors: readonly unknown[];
}

/** Returns the names that a removal must spare. Throws if a list is unreadable, because it may name any file. */
export function namesToKeep({ sizes, errors }: ListedFiles): readonly Digest[] {
  if (errors.length > 0) throw errors[0];
  return [...sizes.keys()];
}

/**
 * Runs work that removes pieces. It gets the files of the stored snapshots, and a function that removes all files but
 * those and the given ones. That function does nothing while a snapshot is being created, because no list names its
 * pieces yet, or while an installation is scheduled. It throws if one of their lists cannot be read.
 */
export function withOwnFiles<T>(
  { state, snapshots }: SnapshotStores,
  work: (
    own: ListedFiles,
    keepOnly: (others: readonly ListedFiles[]) => Promise<void>,
  ) => Promise<T>,
): Promise<T> {
  return snapshots.exclusively(async () => {
    // The lock keeps a creation from beginning, but not from ending. So both facts are read at one moment.
    const mayRemove = !snapshots.isCreating && state.get(logKeys.transfer) === undefined;
    const own = await filesOf(snapshots, storedSnapshots(state));
    return work(own, async (others) => {
      const kept = new Set([own, ...others].flatMap(namesToKeep));
      // After a crash, the state must not refer to a snapshot that is removed.
      if (mayRemove) await snapshots.keepOnly(kept, () => state.flushed());
    });
  });
}

/** Reads the lists of some snapshots. */
export async function filesOf(
  files: SnapshotFiles,
  snapshots: readonly SnapshotRef[],
): Promise<ListedFiles> {
  const sizes = new Map<Digest, number>();
  const errors: unknown[] = [];
  const onError = (error: unknown): undefined => void errors.push(error);
  let isComplete = true;
  for (const snapshot of snapshots) {
    const list = await readPieceList(files, snapshot).catch(onError);
    const history = await historyPieces(files, snapshot).catch(onError);
    isComplete &&= list?.ok === true && history !== undefined;
    const pieces = [snapshot, ...(list?.ok ? list.value.pieces : []), ...(history ?? [])];
    for (const { digest: name, bytes } of pieces) sizes.set(name, bytes);
    for (const nameOf of [historyListName, offerName]) sizes.set(nameOf(snapshot.digest), 0);
  }
  return { sizes, isComplete, errors };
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

export const omitsHistory = ({ protocol = 1 }: SnapshotList): boolean =>
  hasRule("snapshotsWithoutHistory", { protocol });

export async function hasAllPieces(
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
 * Returns the writes that register such snapshots again, once the state is restored to the end of the previous epoch.
 * The newest that a quorum has named is offered. Only a stored offer shows that for the current epoch's.
 */
export async function snapshotWrites(
  { state, snapshots: files }: SnapshotStores,
  snapshots: readonly EpochSnapshot[],
  currentEpoch: number,
): Promise<readonly (readonly [string, Uint8Array | undefined])[]> {
  const current = snapshots.find(({ epoch }) => epoch === currentEpoch);
  // An offer that cannot be read is stored again once a checkpoint covers the snapshot.
  const offer = current && (await files.readOffer(current.digest).catch(() => undefined));
  const isNamed = ({ epoch, digest: name }: EpochSnapshot): boolean =>
    certifiedSnapshotRecord(state, { epoch, size: Number.POSITIVE_INFINITY })?.digest === name;
  const [offered, created] = offer !== undefined ? [current] : [snapshots.find(isNamed), current];
  return [
    [logKeys.unconfirmedSnapshot, created && encodeSnapshotRef(created)],
    [logKeys.snapshot, offered && encodeSnapshotRef(offered)],
  ];
}
