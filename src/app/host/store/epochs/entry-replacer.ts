import { assert } from "../../../../core/base/index.ts";
import { replicatedSpaces, type SnapshotEntry } from "../../../../core/mirror/index.ts";
import type { StateStore } from "../../../../io/ports/index.ts";
import { removeKeys } from "../remove-keys.ts";

/** Entries written at a time while a snapshot is installed: some tens of milliseconds of work. */
const writeBatchSize = 8192;

/** Writes the entries of a piece, and waits for the disk. */
export async function writeEntries(
  state: StateStore,
  entries: readonly SnapshotEntry[],
): Promise<void> {
  for (let i = 0; i < entries.length; i += writeBatchSize) {
    state.write(entries.slice(i, i + writeBatchSize));
    await state.flushed();
  }
}

/** Replaces the replicated entries of a store with those of a snapshot, which come in key order. */
export class EntryReplacer {
  readonly #state: StateStore;
  readonly #keptSpaces: readonly string[];
  #space = 0;
  /** Everything before this key is replaced. */
  #from = `${replicatedSpaces[0]}/`;

  /** In `keptSpaces`, it removes nothing. */
  constructor(state: StateStore, keptSpaces: readonly string[]) {
    this.#state = state;
    this.#keptSpaces = keptSpaces;
  }

  async put(entries: readonly SnapshotEntry[]): Promise<void> {
    const retained = new Set(entries.map(([key]) => key));
    for (const [key] of entries) {
      while (key.charAt(0) !== replicatedSpaces[this.#space]) await this.#finishSpace(retained);
    }
    const last = entries.at(-1)?.[0];
    if (last !== undefined) await this.#removeUpTo(`${last}\0`, retained);
    await writeEntries(this.#state, entries);
  }

  /** Removes everything that follows the last entry. */
  async end(): Promise<void> {
    while (this.#space < replicatedSpaces.length) await this.#finishSpace(new Set());
  }

  async #finishSpace(retained: ReadonlySet<string>): Promise<void> {
    await this.#removeUpTo(`${replicatedSpaces[this.#space]}0`, retained);
    this.#space++;
    this.#from = `${replicatedSpaces[this.#space]}/`;
    assert(this.#space <= replicatedSpaces.length, "entries are ordered by key space");
  }

  async #removeUpTo(end: string, retained: ReadonlySet<string>): Promise<void> {
    if (!this.#keptSpaces.includes(end.charAt(0)))
      await removeKeys(this.#state, { start: this.#from, end }, (key) => !retained.has(key));
    this.#from = end;
  }
}
