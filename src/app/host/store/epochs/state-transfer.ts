import {
  assert,
  bigEndian,
  type Digest,
  defined,
  equalBytes,
  fail,
  fromHex,
  limits,
  type Result,
} from "../../../../core/base/index.ts";
import { digest, encode, fields, natural, read, type Shape } from "../../../../core/codec/index.ts";
import {
  epochOf,
  type Network,
  type NetworkParent,
  type SnapshotRef,
} from "../../../../core/committee/index.ts";
import { rootOf } from "../../../../core/crypto/index.ts";
import {
  cutSnapshot,
  decodeSnapshotRecord,
  decodeState,
  encodeSnapshotList,
  isSlice,
  type MirrorState,
  readPiece,
  readSnapshotList,
  replicatedSpaces,
  type SnapshotEntry,
  type SnapshotList,
  type SnapshotRecord,
  snapshotRef,
  stateKeys,
} from "../../../../core/mirror/index.ts";
import { type FrozenState, type StateStore, StorageError } from "../../../../io/ports/index.ts";
import { logKeys } from "../keys.ts";
import { removeKeys } from "../remove-keys.ts";
import { stateIn } from "../stored-state.ts";
import type { SnapshotFiles } from "./snapshot-files.ts";
import { stageBytes } from "./stored-stage.ts";

/** A snapshot of the state with which an epoch began. */
export interface NamedSnapshot extends SnapshotRef {
  readonly epoch: number;
}

function encodeNamed({ epoch, digest: name, bytes }: NamedSnapshot): Uint8Array {
  return encode([epoch, fromHex(name), bytes]);
}

const namedShape: Shape<NamedSnapshot> = (value, what) => {
  const [epoch, name, bytes] = fields(3)(value, what);
  return {
    epoch: natural(limits.epochsMax)(epoch, `${what}.epoch`),
    digest: digest(name, `${what}.digest`),
    bytes: natural(limits.snapshotListBytesMax)(bytes, `${what}.bytes`),
  };
};

function namedIn(state: Pick<StateStore, "get">, key: string): NamedSnapshot | undefined {
  const stored = state.get(key);
  const named = stored && read(stored, namedShape, key);
  return named?.ok ? named.value : undefined;
}

/** Returns the snapshot that others can fetch: a quorum confirmed it, and this host has all pieces. */
export function snapshotHere(state: Pick<StateStore, "get">): NamedSnapshot | undefined {
  return namedIn(state, logKeys.snapshot);
}

/** Returns the snapshot that this host made since, until a quorum has confirmed it. */
export function madeSnapshot(state: Pick<StateStore, "get">): NamedSnapshot | undefined {
  return namedIn(state, logKeys.made);
}

/**
 * Returns the quorum's record of the snapshot with which an epoch began, once it is certified: its leaf is among the
 * first `size` leaves of the log. Until then a refounded network may go on without that record.
 */
export function certifiedName(
  state: Pick<StateStore, "get">,
  { epoch, size }: { readonly epoch: number; readonly size: number },
): SnapshotRecord | undefined {
  const stored = state.get(stateKeys.snapshot(epoch));
  const record = stored && decodeSnapshotRecord(stored);
  return record?.ok === true && record.value.leaf < size ? record.value : undefined;
}

/** The stores for snapshots: one for their names, one for their pieces. */
interface Kept {
  readonly state: StateStore;
  readonly snapshots: SnapshotFiles;
}

// ── making one ──

/** The state at the end of an epoch, frozen before the next one changes anything. */
export interface EndedState {
  /** The epoch that begins with it. */
  readonly epoch: number;
  readonly entries: FrozenState;
  /** The encoded {@link MirrorState}, and its protocol version. */
  readonly state: Uint8Array;
  readonly protocol: number;
}

/** Freezes the state at the end of an epoch, to make a snapshot of it. Returns `undefined` if there is one already. */
export async function endedState(
  state: StateStore,
  { epoch }: Pick<Network, "epoch">,
): Promise<EndedState | undefined> {
  const encoded = state.get(stateKeys.mirror);
  const isMade = [snapshotHere(state), madeSnapshot(state)].some((one) => one?.epoch === epoch);
  if (encoded === undefined || isMade) return undefined;
  const { protocol } = defined(stateIn(state), "the state is stored");
  return { epoch, protocol, entries: await state.frozen(), state: Uint8Array.from(encoded) };
}

/**
 * Makes the pieces of a snapshot, and pauses after each one for other work. Returns `undefined` if it was stopped, or
 * if the state needs too many pieces.
 */
export async function makeSnapshot(
  { epoch, protocol, entries, state }: EndedState,
  { state: store, snapshots: files }: Kept,
  by: { readonly isStopped: () => boolean; readonly pause: () => Promise<void> },
): Promise<NamedSnapshot | undefined> {
  const pieces: SnapshotRef[] = [];
  for (const piece of cutSnapshot(entries, state)) {
    if (by.isStopped() || pieces.length >= limits.snapshotPiecesMax) return undefined;
    const ref = snapshotRef(piece);
    await files.put(ref, piece);
    pieces.push(ref);
    await by.pause();
  }
  const list = encodeSnapshotList({ epoch, protocol, pieces });
  const named = { epoch, ...snapshotRef(list) };
  await files.put(named, list);
  await files.sync();
  store.write([[logKeys.made, encodeNamed(named)]]);
  return named;
}

/**
 * Offers the snapshot `made` to others from now on, and removes the pieces of the one before. `undefined` drops the
 * snapshot that was made here, and the one before stays.
 */
export async function keepSnapshot(
  { state, snapshots }: Kept,
  made: NamedSnapshot | undefined,
): Promise<void> {
  const named = made ?? snapshotHere(state);
  state.write([
    [logKeys.made, undefined],
    [logKeys.snapshot, named && encodeNamed(named)],
  ]);
  await removeStrays({ state, snapshots });
}

/** Removes pieces of snapshots that were never completely made or fetched. */
export async function removeStrays({ state, snapshots }: Kept): Promise<void> {
  const kept = new Set<Digest>();
  for (const named of [snapshotHere(state), madeSnapshot(state)]) {
    const list = named && (await listOf(snapshots, named));
    if (named === undefined || !list?.ok) continue;
    for (const { digest: piece } of [named, ...list.value.pieces]) kept.add(piece);
  }
  await snapshots.keepOnly(kept);
}

/** Reads the list of a snapshot's pieces. Faults: NOT_FOUND, MALFORMED_*. */
export async function listOf(
  files: SnapshotFiles,
  named: SnapshotRef,
): Promise<Result<SnapshotList>> {
  const bytes = await files.read(named);
  return bytes === undefined
    ? fail("NOT_FOUND", "the list of pieces is missing")
    : readSnapshotList(bytes);
}

async function isWhole(files: SnapshotFiles, { pieces }: SnapshotList): Promise<boolean> {
  for (const piece of pieces) if ((await files.read(piece)) === undefined) return false;
  return true;
}

/** Finds the snapshots up to an epoch of which all pieces are stored, newest first, without the state that names them. */
export async function wholeSnapshots(
  files: SnapshotFiles,
  epochMax: number,
): Promise<readonly NamedSnapshot[]> {
  const found: NamedSnapshot[] = [];
  for await (const file of files.all()) {
    const list = file.bytes <= limits.snapshotListBytesMax ? await listOf(files, file) : undefined;
    if (list?.ok === true && list.value.epoch <= epochMax && (await isWhole(files, list.value)))
      found.push({ ...file, epoch: list.value.epoch });
  }
  return found.sort((a, b) => b.epoch - a.epoch);
}

/** Returns the writes that name such snapshots again. That of the present epoch awaits the quorum's word once more. */
export function snapshotWrites(
  found: readonly NamedSnapshot[],
  present: number,
): readonly (readonly [string, Uint8Array | undefined])[] {
  const made = found.find(({ epoch }) => epoch === present);
  const older = found.find(({ epoch }) => epoch < present);
  return [
    [logKeys.made, made && encodeNamed(made)],
    [logKeys.snapshot, older && encodeNamed(older)],
  ];
}

// ── beginning with one ──

/** Entries written at a time while a snapshot is installed: some tens of milliseconds of work. */
const writtenAtOnce = 8192;

/**
 * Installs a snapshot of which all pieces are stored. The data are then those of a host that executed everything up to
 * the beginning of the epoch. After a crash in the middle it must be repeated; until it completes, the data are
 * unusable (see {@link unfinishedTransfer}).
 */
export async function installSnapshot(kept: Kept, of: Restored): Promise<void> {
  const { state } = kept;
  const known = state.get(logKeys.past) ?? bigEndian(lastBatchIn(state), 6);
  // Batches that were accepted and never executed here may be void, so they are fetched again.
  for (const key of [logKeys.batch, logKeys.certificate])
    await removeKeys(state, { start: key(lastBatchIn(state) + 1), end: key(2 ** 47) });
  const { ended, encoded, next } = await restore(kept, of);
  const { at, network } = next;
  state.write([
    [stateKeys.mirror, encoded],
    [stateKeys.certifiedState, undefined],
    [stateKeys.checkpoint(at.size), Buffer.from(at.note)],
    [logKeys.group, stageBytes(network)],
    [logKeys.snapshot, encodeNamed(of.named)],
    [logKeys.past, known],
    [stateKeys.begun, bigEndian(ended.height, 6)],
    [logKeys.made, undefined],
    [logKeys.transfer, undefined],
  ]);
  await state.flushed();
}

interface Restored {
  readonly named: NamedSnapshot;
  readonly newest: Network;
}

/** Replaces all replicated entries with a snapshot. Returns the state at the end of the epoch before, and that end. */
export async function restore(
  { state, snapshots: files }: Kept,
  { named, newest }: Restored,
): Promise<{
  readonly ended: MirrorState;
  readonly encoded: Uint8Array;
  readonly next: NetworkParent;
}> {
  const [list, next] = [await listOf(files, named), epochOf(newest, named.epoch)];
  if (!list.ok || next?.parent === undefined) throw broken("its list of pieces is missing");
  const slices: Uint8Array[] = [];
  const replacement = new Replacement(state);
  for (const piece of list.value.pieces) {
    const bytes = await files.read(piece);
    const entries =
      bytes === undefined ? fail("NOT_FOUND", "a piece is missing") : readPiece(bytes);
    if (!entries.ok) throw broken(entries.error.detail);
    slices.push(...entries.value.filter(isSlice).map(([, value]) => value));
    await replacement.put(entries.value.filter((entry) => !isSlice(entry)));
  }
  replacement.end();
  const { at } = next.parent;
  const encoded = Buffer.concat(slices);
  const decoded = decodeState(encoded);
  const isThere = decoded.ok && decoded.value.log.size === at.size;
  if (!isThere || !equalBytes(rootOf(decoded.value.log), at.root))
    throw broken("it is not the state at the end of the epoch before");
  return { ended: decoded.value, encoded, next: next.parent };
}

/** Removes all replicated entries. */
export async function removeReplicated(state: StateStore): Promise<void> {
  for (const space of replicatedSpaces)
    await removeKeys(state, { start: `${space}/`, end: `${space}0` });
}

/** Returns the last batch that this host executed. */
function lastBatchIn(state: Pick<StateStore, "get">): number {
  return stateIn(state)?.commit.index ?? 0;
}

/**
 * Marks a snapshot to be installed when this host starts again. From then on the host cannot run without it, so all
 * pieces are checked once more. Returns false if one is missing.
 */
export async function scheduleInstall(
  { state, snapshots }: Kept,
  named: NamedSnapshot,
): Promise<boolean> {
  const list = await listOf(snapshots, named);
  if (!list.ok || !(await isWhole(snapshots, list.value))) return false;
  await snapshots.sync();
  state.write([[logKeys.transfer, encodeNamed(named)]]);
  await state.flushed();
  return true;
}

/**
 * Returns the snapshot whose installation is ordered and not complete. It must complete before anything else is done.
 */
export function unfinishedTransfer(state: Pick<StateStore, "get">): NamedSnapshot | undefined {
  return namedIn(state, logKeys.transfer);
}

/** Replaces all replicated entries of a store with those of a snapshot, which come in key order. */
class Replacement {
  readonly #state: StateStore;
  #space = 0;
  /** Everything before this key is replaced. */
  #from = `${replicatedSpaces[0]}/`;

  constructor(state: StateStore) {
    this.#state = state;
  }

  async put(entries: readonly SnapshotEntry[]): Promise<void> {
    const kept = new Set(entries.map(([key]) => key));
    for (const [key] of entries) {
      while (key.charAt(0) !== replicatedSpaces[this.#space]) this.#next(kept);
    }
    const last = entries.at(-1)?.[0];
    if (last !== undefined) this.#removeTo(`${last}\0`, kept);
    for (let i = 0; i < entries.length; i += writtenAtOnce) {
      this.#state.write(entries.slice(i, i + writtenAtOnce));
      await this.#state.flushed();
    }
  }

  /** Removes everything that follows the last entry. */
  end(): void {
    while (this.#space < replicatedSpaces.length) this.#next(new Set());
  }

  #next(kept: ReadonlySet<string>): void {
    this.#removeTo(`${replicatedSpaces[this.#space]}0`, kept);
    this.#space++;
    this.#from = `${replicatedSpaces[this.#space]}/`;
    assert(this.#space <= replicatedSpaces.length, "entries come in the order of their kinds");
  }

  #removeTo(end: string, kept: ReadonlySet<string>): void {
    const gone: [string, undefined][] = [];
    for (const [key] of this.#state.range({ start: this.#from, end }))
      if (!kept.has(key)) gone.push([key, undefined]);
    if (gone.length > 0) this.#state.write(gone);
    this.#from = end;
  }
}

function broken(why: string): StorageError {
  return new StorageError(
    "STORAGE_SNAPSHOT_BROKEN",
    `the snapshot of the state cannot be installed: ${why}; remove the directories "state" and "log", and start again`,
  );
}
