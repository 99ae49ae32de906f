import { join } from "node:path";
import { equalBytes } from "../../../core/base/index.ts";
import { bytes, encode, list, read } from "../../../core/codec/index.ts";
import { decodeLeaf, encodeLeaf, type SkipLeaf, stateKeys } from "../../../core/mirror/index.ts";
import { listIfPresent } from "../../../io/files/index.ts";
import {
  type FileSystem,
  type RecordLog,
  type StateStore,
  StorageError,
} from "../../../io/ports/index.ts";
import { openRecordLog } from "../../../io/storage/index.ts";
import { decodeLogPosition } from "./log/positions.ts";
import { ignoreLogCorruption } from "./recovery/ignore-log-corruption.ts";

const recordType = 1;
const leavesShape = list(bytes(256), 1_000_000);

/**
 * The certified skips (parts of batches that execution skipped because of a bug) that this host knows of. Execution
 * reads them from the state store. `data/skips` has a copy, because a release without the bug could not otherwise
 * rebuild the state from the write-ahead log.
 */
export class KnownSkips {
  readonly #state: StateStore;
  readonly #files: FileSystem;
  readonly #directory: string;
  #queue: Promise<void> = Promise.resolve();

  constructor(state: StateStore, files: FileSystem, dataDirectory: string) {
    this.#state = state;
    this.#files = files;
    this.#directory = join(dataDirectory, "skips");
  }

  /** The known skips of a commit. Throws STORAGE_STATE_CORRUPT. */
  at(commit: number): readonly SkipLeaf[] {
    return this.#leavesAt(commit).map(decodeSkip);
  }

  #leavesAt(commit: number): readonly Uint8Array[] {
    const stored = this.#state.get(stateKeys.knownSkips(commit));
    const leaves = stored && read(stored, leavesShape, "known skips");
    if (leaves?.ok === false) throw damagedSkipError();
    return leaves?.value ?? [];
  }

  #isKnown(skip: SkipLeaf): boolean {
    const leaf = encodeLeaf(skip);
    return this.#leavesAt(skip.commit.index).some((known) => equalBytes(known, leaf));
  }

  #put(skip: SkipLeaf): void {
    if (this.#isKnown(skip)) return;
    const leaves = [...this.#leavesAt(skip.commit.index), encodeLeaf(skip)];
    this.#state.write([[stateKeys.knownSkips(skip.commit.index), encode(leaves)]]);
  }

  /** Stores certified skips durably. Throws STORAGE_*, and errors of the file system. */
  add(skips: readonly SkipLeaf[]): Promise<void> {
    const added = this.#queue.then(() => this.#add(skips));
    this.#queue = added.catch(() => undefined);
    return added;
  }

  async #add(skips: readonly SkipLeaf[]): Promise<void> {
    const unknown = skips.filter((skip) => !this.#isKnown(skip));
    if (unknown.length === 0) return;
    // The copy is written first, because a skip that is already in the state store is never copied again.
    await this.#withLog((log) => {
      for (const skip of unknown) log.append(recordType, encodeLeaf(skip));
      return log.sync();
    });
    for (const skip of unknown) this.#put(skip);
  }

  /** Writes the copy into the state store, which may have been lost. Call it before anything is executed. */
  async restore(): Promise<void> {
    if ((await listIfPresent(this.#directory, this.#files)).length === 0) return;
    const restored = this.#withLog(async (log) => {
      for await (const record of log.scan(decodeLogPosition(undefined)))
        this.#put(decodeSkip(record.bytes));
    });
    await ignoreLogCorruption(restored);
  }

  async #withLog(work: (log: RecordLog) => Promise<void>): Promise<void> {
    const options = { directory: this.#directory, files: this.#files, segmentBytes: 1 << 20 };
    const log = await openRecordLog({ ...options, durable: decodeLogPosition(undefined) });
    await work(log).finally(() => log.close());
  }
}

/** Reads a stored skip leaf. Throws STORAGE_STATE_CORRUPT. */
export function decodeSkip(stored: Uint8Array): SkipLeaf {
  const leaf = decodeLeaf(stored);
  if (leaf.ok && leaf.value.kind === "skip") return leaf.value;
  throw damagedSkipError();
}

function damagedSkipError(): StorageError {
  const message = "a record of skipped execution is damaged; move data/state away and start again";
  return new StorageError("STORAGE_STATE_CORRUPT", message);
}
