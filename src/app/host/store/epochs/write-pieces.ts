import { CodedError, defined, hasRule, limits } from "../../../../core/base/index.ts";
import type { SnapshotRef } from "../../../../core/committee/index.ts";
import {
  cutSnapshot,
  decodeState,
  isAlwaysHeld,
  keySpaces,
  type MirrorState,
  PieceCutter,
  replicatedSpaces,
  type SnapshotEntry,
  selectedEntries,
  snapshotRef,
  stateSlices,
} from "../../../../core/mirror/index.ts";
import type { FrozenState } from "../../../../io/ports/index.ts";
import { EntryGroups } from "./entry-groups.ts";
import type { SnapshotFiles } from "./snapshot-files.ts";

/** Entries that are read between two pauses: some tens of milliseconds of work. */
const entriesPerPause = 256;

/** The key spaces of which a host may keep more than a snapshot holds. */
export const historySpaces: readonly string[] = [keySpaces.node, keySpaces.history];

/** How the writing of a snapshot shares the host with other work. The sizes are for tests. */
export interface SnapshotControl {
  readonly isStopped: () => boolean;
  readonly pause: () => Promise<void>;
  readonly piecesMax?: number;
  readonly linesPerBlock?: number;
}

/** The pieces that were written. */
interface WrittenPieces {
  /** Those of the snapshot, on which all hosts agree. */
  readonly pieces: readonly SnapshotRef[];
  /**
   * Those with the directories and path history that only this host may have, so that it can rebuild its state with
   * them. It omits what exceeds the limit of a list.
   */
  readonly history: readonly SnapshotRef[];
}

/** The entries and the encoded {@link MirrorState} at the end of an epoch, with its protocol version. */
interface SnapshotSource {
  readonly entries: FrozenState;
  readonly state: Uint8Array;
  readonly protocol: number;
}

/**
 * Cuts a state into pieces and writes them, in bounded memory. Returns `undefined` if it was stopped. Throws
 * SNAPSHOT_TOO_LARGE.
 */
export async function writePieces(
  source: SnapshotSource,
  files: SnapshotFiles,
  control: SnapshotControl,
): Promise<WrittenPieces | undefined> {
  const writer = new PieceWriter(source, files, control);
  try {
    await (hasRule("snapshotsWithoutHistory", source) ? writer.writeCurrent() : writer.writeAll());
    return writer;
  } catch (error) {
    if (control.isStopped()) return undefined;
    throw error;
  }
}

class PieceWriter implements WrittenPieces {
  /** Bound: `snapshotPiecesMax`. */
  readonly pieces: SnapshotRef[] = [];
  /** Bound: `snapshotPiecesMax`. */
  readonly history: SnapshotRef[] = [];
  readonly #source: SnapshotSource;
  readonly #files: SnapshotFiles;
  readonly #control: SnapshotControl;
  readonly #cutters = { pieces: new PieceCutter(), history: new PieceCutter() };
  /** How often order time has been reset. */
  readonly #resets: number;
  #steps = 0;

  constructor(source: SnapshotSource, files: SnapshotFiles, control: SnapshotControl) {
    this.#source = source;
    this.#files = files;
    this.#control = control;
    const space = keySpaces.timeReset;
    this.#resets = [...source.entries.range({ start: `${space}/`, end: `${space}0` })].length;
  }

  /** Writes the snapshot of protocol versions 1 and 2: every replicated entry. */
  async writeAll(): Promise<void> {
    const { entries, state } = this.#source;
    for (const piece of cutSnapshot(entries, state)) await this.#put("pieces", piece);
  }

  /** Writes the snapshot of later versions, and beside it the history. */
  async writeCurrent(): Promise<void> {
    const decoded = decodeState(this.#source.state);
    const state = defined(decoded.ok ? decoded.value : undefined, "the state was decoded before");
    const selected = new EntryGroups(() => this.#files.openScratch(), this.#control.linesPerBlock);
    try {
      for (const entry of selectedEntries(this.#source.entries, state)) {
        const writing = entry && selected.add(entry);
        if (writing !== undefined) await writing;
        if (this.#isPauseDue()) await this.#pause();
      }
      for (const space of replicatedSpaces) await this.#writeSpace(space, selected, state);
    } finally {
      await selected.close();
      await this.#files.removeScratch();
    }
    await this.#add(stateSlices(this.#source.state), () => true);
    for (const list of ["pieces", "history"] as const)
      await this.#put(list, this.#cutters[list].end());
  }

  async #writeSpace(space: string, selected: EntryGroups, state: MirrorState): Promise<void> {
    if (!historySpaces.includes(space)) {
      const stored = this.#source.entries.range({ start: `${space}/`, end: `${space}0` });
      return this.#add(stored, (entry) => isAlwaysHeld(entry, state, this.#resets));
    }
    for (let byte = 0; byte < 256; byte++) {
      const prefix = `${space}/${byte.toString(16).padStart(2, "0")}`;
      const held = await selected.read(prefix);
      if (space === keySpaces.node) {
        await this.#writeNodes(prefix, held);
        continue;
      }
      await this.#sortOut(prefix, held, state);
      await this.#add(
        [...held].sort(([a], [b]) => (a < b ? -1 : 1)),
        () => true,
      );
    }
  }

  /** A publisher can give all its nodes one prefix, so they are streamed. The store has them in order. */
  async #writeNodes(prefix: string, held: ReadonlyMap<string, unknown>): Promise<void> {
    for (const entry of this.#source.entries.range({ start: prefix, end: `${prefix}~` })) {
      const list = held.has(entry[0]) ? "pieces" : "history";
      const piece = this.#cutters[list].add(entry);
      if (piece !== undefined) await this.#put(list, piece);
      if (this.#isPauseDue()) await this.#pause();
    }
  }

  /** Completes `held` from the stored entries with a prefix, and writes the other ones as history. */
  async #sortOut(prefix: string, held: Map<string, Uint8Array>, state: MirrorState): Promise<void> {
    for (const entry of this.#source.entries.range({ start: prefix, end: `${prefix}~` })) {
      const [key, value] = entry;
      if (isAlwaysHeld(entry, state, this.#resets)) held.set(key, value);
      const piece = held.has(key) ? undefined : this.#cutters.history.add(entry);
      if (piece !== undefined) await this.#put("history", piece);
      if (this.#isPauseDue()) await this.#pause();
    }
  }

  async #add(
    entries: Iterable<SnapshotEntry>,
    isHeld: (entry: SnapshotEntry) => boolean,
  ): Promise<void> {
    for (const entry of entries) {
      const piece = isHeld(entry) ? this.#cutters.pieces.add(entry) : undefined;
      if (piece !== undefined) await this.#put("pieces", piece);
      if (this.#isPauseDue()) await this.#pause();
    }
  }

  async #put(list: keyof WrittenPieces, piece: Uint8Array | undefined): Promise<void> {
    if (piece === undefined) return;
    const { piecesMax = limits.snapshotPiecesMax } = this.#control;
    const isFull = this[list].length >= piecesMax;
    if (isFull && list === "history") return;
    if (isFull)
      throw new CodedError(
        "SNAPSHOT_TOO_LARGE",
        `the state needs more than ${piecesMax} pieces; new hosts must execute the order from an older snapshot`,
      );
    this.#throwIfStopped();
    const ref = snapshotRef(piece);
    await this.#files.put(ref, piece);
    this[list].push(ref);
    await this.#control.pause();
  }

  #isPauseDue(): boolean {
    return ++this.#steps % entriesPerPause === 0;
  }

  async #pause(): Promise<void> {
    await this.#control.pause();
    this.#throwIfStopped();
  }

  #throwIfStopped(): void {
    if (this.#control.isStopped()) throw new CodedError("STOPPED", "the host is stopping");
  }
}
