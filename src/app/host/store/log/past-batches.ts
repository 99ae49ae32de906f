import { join } from "node:path";
import { assert, bigEndian, CodedError, readBigEndian } from "../../../../core/base/index.ts";
import {
  type Certificate,
  type CertifiedBatch,
  recordKey,
} from "../../../../core/consensus/index.ts";
import { listIfPresent } from "../../../../io/files/index.ts";
import {
  type FileSystem,
  isLogCorruption,
  type Position,
  type RecordLog,
  type StateStore,
  StorageError,
} from "../../../../io/ports/index.ts";
import { openRecordLog, segmentsAmong } from "../../../../io/storage/index.ts";
import { logKeys } from "../keys.ts";
import { removeKeys } from "../remove-keys.ts";
import { batchIndexInKey, encodeBatchEntry, readBatchEntry } from "./batch-entry.ts";
import { decodeLogPosition, encodeLogPosition } from "./positions.ts";

/**
 * Stores the batches before the snapshot from which this host started. They are backfilled afterwards and never
 * executed locally, but they contain broadcast messages, and followers that start from the genesis request them. They
 * have a record log of their own, because a restart replays the write-ahead log in the order in which it was written.
 */
export class PastBatches {
  readonly #state: StateStore;
  readonly #files: FileSystem;
  readonly #directory: string;
  #log: Promise<RecordLog> | undefined;
  #isClosed = false;
  /** Whether the backfill is paused because no source currently has the missing batches. */
  isBackfillPaused = false;

  constructor(state: StateStore, files: FileSystem, dataDirectory: string) {
    this.#state = state;
    this.#files = files;
    this.#directory = join(dataDirectory, "history");
  }

  /** The log, opened on first use: most hosts have none. */
  get log(): Promise<RecordLog> {
    // A request may arrive during the change to the next epoch, and nothing would close a reopened log.
    if (this.#isClosed)
      return Promise.reject(new CodedError("STOPPED", "this host has left the epoch"));
    this.#log ??= openRecordLog({
      directory: this.#directory,
      durable: decodeLogPosition(this.#state.get(logKeys.pastEnd)),
      files: this.#files,
    }).catch((error: unknown) => {
      // The next call tries again, since the process may only have run out of file handles.
      this.#log = undefined;
      throw error;
    });
    return this.#log;
  }

  /** The last batch before a gap; `undefined` if no batch is missing. */
  get until(): number | undefined {
    const stored = this.#state.get(logKeys.past);
    return stored && readBigEndian(stored);
  }

  /** Whether missing batches are being fetched. */
  get isBackfilling(): boolean {
    return this.until !== undefined && !this.isBackfillPaused;
  }

  /** Whether the change lists and files that belong to these batches have yet to be requested. */
  get lacksContent(): boolean {
    return this.#state.get(logKeys.pastContent) !== undefined;
  }

  set lacksContent(lacks: boolean) {
    this.#state.write([[logKeys.pastContent, lacks ? Uint8Array.of(1) : undefined]]);
  }

  /** Records that no batch is missing, or that the missing ones are not wanted any more. */
  markComplete(): void {
    this.#state.write([[logKeys.past, undefined]]);
  }

  /**
   * Stores verified batches that follow {@link until}, and the certificate of the last one. Durable when it resolves.
   */
  async store(
    batches: readonly CertifiedBatch[],
    certificate: Certificate | undefined,
  ): Promise<void> {
    const last = batches.at(-1)?.batch.index;
    if (last === undefined) return;
    const log = await this.log;
    const entries = batches.map((batch) => appendBatch(log, batch));
    await log.sync().catch(async (error: unknown) => {
      // A log never retries a failed sync. Opening it again recovers its end.
      await log.close().catch(() => undefined);
      this.#log = undefined;
      throw error;
    });
    if (certificate !== undefined)
      entries.push([logKeys.certificate(certificate.index), certificate.bytes]);
    this.#state.write(entries, [
      [logKeys.past, bigEndian(last, 6)],
      [logKeys.pastEnd, encodeLogPosition(log.end)],
    ]);
  }

  /** Has a damaged batch fetched again. The backfill must not have gone beyond it. */
  refetch(index: number): void {
    this.#state.write([
      [logKeys.batch(index), undefined],
      [logKeys.past, bigEndian(index - 1, 6)],
    ]);
  }

  /**
   * Opens the log for the backfill. If its files were removed, it has all their batches fetched again, and returns false.
   * Rejects with STORAGE_LOG_CORRUPT if only some are lost.
   */
  async prepare(): Promise<boolean> {
    try {
      await this.log;
      return true;
    } catch (error) {
      if (!isLogCorruption(error)) throw error;
      if ((await this.#segments()).length > 0)
        throw new StorageError(
          "STORAGE_LOG_CORRUPT",
          `${error.message}; remove ${this.#directory}, and the host fetches its batches again`,
        );
    }
    await this.#forgetAll();
    return false;
  }

  async #forgetAll(): Promise<void> {
    const state = this.#state;
    const range = { start: logKeys.batch(0), end: logKeys.batch(2 ** 47) };
    await removeKeys(state, range, (key) => {
      const index = batchIndexInKey(key);
      if (readBatchEntry(state, index)?.isPast !== true) return false;
      if (index <= (this.until ?? 0)) state.write([[logKeys.past, bigEndian(index - 1, 6)]]);
      return true;
    });
    state.write([[logKeys.pastEnd, undefined]]);
  }

  /** Frees the space of all batches. The state must no longer refer to them. */
  async remove(): Promise<void> {
    const names = await this.#segments();
    if (names.length === 0) return;
    this.#state.write([[logKeys.pastEnd, undefined]]);
    await this.#state.flushed();
    await this.close();
    // After a crash, the remaining segments must be a valid log.
    for (const name of names.toReversed()) {
      await this.#files.unlink(join(this.#directory, name));
      await this.#files.syncDirectory(this.#directory);
    }
  }

  async #segments(): Promise<readonly string[]> {
    return segmentsAmong(await listIfPresent(this.#directory, this.#files));
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    const log = await this.#log?.catch(() => undefined);
    this.#log = undefined;
    // All that the state refers to was synced when it was stored.
    await log?.close().catch(() => undefined);
  }
}

/** Appends the records of a batch to the log, and returns the entry with their positions. */
function appendBatch(log: RecordLog, { batch, records }: CertifiedBatch): [string, Uint8Array] {
  const positions = new Map<string, Position>();
  for (const { type, bytes, name, batch: completed } of records) {
    const position = log.append(type, bytes);
    if (name !== undefined) positions.set(recordKey(name), position);
    if (completed === undefined) continue;
    const parts = completed.parts.flatMap((part) => positions.get(recordKey(part)) ?? []);
    assert(parts.length === completed.parts.length, "a certified batch comes with its parts");
    return encodeBatchEntry(batch.index, { record: position, parts, isPast: true });
  }
  throw new CodedError("INTERNAL", "a certified batch ends with the record that completes it");
}
