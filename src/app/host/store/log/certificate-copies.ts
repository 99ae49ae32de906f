import { join } from "node:path";
import {
  bigEndian,
  concatBytes,
  fromHex,
  readBigEndian,
  toHex,
} from "../../../../core/base/index.ts";
import type { Network } from "../../../../core/committee/index.ts";
import {
  type FileSystem,
  type Position,
  type RecordLog,
  type StateStore,
  StorageError,
} from "../../../../io/ports/index.ts";
import { openRecordLog } from "../../../../io/storage/index.ts";
import { protocolAt, stagesOf } from "../epochs/epoch-end.ts";
import { logKeys } from "../keys.ts";
import { asFarAsReadable } from "../recovery/as-far-as-readable.ts";
import { indexOf } from "./batch-archive.ts";
import { positionOf } from "./positions.ts";

/** Name of the directory. */
export const copiesName = "certificates";

/** Copies are at least this many batches apart. One answer to a follower covers many more. */
const apart = 50;
/** Opening reads the last two segments. */
const segmentBytes = 4 << 20;
/** Copies written between two waits for the disk. */
const copiesAtOnce = 4096;
/** A record has the digest with which the chain of its epoch begins, the index, and the certificate. */
const layout = { type: 1, indexAt: 32, bytesAt: 38 } as const;

interface Copy {
  readonly position: Position;
  readonly index: number;
  /** The last batch of its epoch. A certificate beyond that is void. */
  readonly last: number;
  readonly bytes: Uint8Array;
}

/**
 * Copies commit certificates out of the state store. The main log cannot restore them, and without them nobody can
 * follow or verify more than `syncCommitsMax` batches of a host that rebuilt its state.
 */
export class CertificateCopies {
  readonly #state: StateStore;
  readonly #files: FileSystem;
  readonly #directory: string;
  #open: { readonly log: RecordLog; newest: number } | undefined;

  constructor(state: StateStore, files: FileSystem, dataDirectory: string) {
    this.#state = state;
    this.#files = files;
    this.#directory = join(dataDirectory, copiesName);
  }

  /** Copies the certificates that are newer than all copies. One call at a time. After a rejection, call it again. */
  async update(network: Network): Promise<void> {
    const [oldest] = this.#stored(0);
    if (oldest === undefined) return;
    try {
      this.#open ??= await this.#opened(network, indexOf(oldest[0]));
      while (this.#appendNext(this.#open, network)) await this.#open.log.sync();
    } catch (error) {
      await this.close();
      if (error instanceof StorageError && error.code === "STORAGE_LOG_CORRUPT")
        await this.#discard();
      throw error;
    }
  }

  /** Removes all copies, newest first. The next update copies what the state has. */
  async #discard(): Promise<void> {
    for (const name of (await this.#files.readdir(this.#directory)).toSorted().reverse())
      await this.#files.unlink(join(this.#directory, name));
  }

  #stored(from: number): Iterable<readonly [string, Uint8Array]> {
    const [start, end] = [logKeys.certificate(from), logKeys.certificate(2 ** 47)];
    return this.#state.range({ start, end, limit: copiesAtOnce });
  }

  /** Returns whether there was anything to append. */
  #appendNext(to: { readonly log: RecordLog; newest: number }, network: Network): boolean {
    const before = to.newest;
    let stages: ReturnType<typeof stagesOf> | undefined;
    for (const [key, bytes] of this.#stored(before + apart)) {
      const index = indexOf(key);
      if (index < to.newest + apart) continue;
      stages ??= stagesOf(network);
      const chain = protocolAt(stages, index).genesisDigest;
      to.log.append(layout.type, concatBytes([fromHex(chain), bigEndian(index, 6), bytes]));
      to.newest = index;
    }
    return to.newest > before;
  }

  /** Opens the log, and frees the segments with copies of history that was dropped: those before `oldest`. */
  async #opened(network: Network, oldest: number): Promise<{ log: RecordLog; newest: number }> {
    const log = await this.#openLog();
    try {
      let [newest, needed] = [0, positionOf(undefined)];
      const lastTwo = { segment: Math.max(0, log.end.segment - 1), offset: 0 };
      for await (const { index, last } of copiesIn(log, network, lastTwo))
        newest = Math.min(index, last);
      for await (const { index, position } of copiesIn(log, network, needed)) {
        needed = position;
        if (index >= oldest) break;
      }
      await log.forget(needed);
      return { log, newest };
    } catch (error) {
      await log.close();
      throw error;
    }
  }

  #openLog(): Promise<RecordLog> {
    const where = { directory: this.#directory, files: this.#files };
    return openRecordLog({ ...where, segmentBytes, durable: positionOf(undefined) });
  }

  /** Writes the copies into the state store, if that was lost. Call it once the state is in the stage of `network`. */
  async restore(network: Network): Promise<void> {
    if (this.#state.get(logKeys.restoring) === undefined) return;
    await asFarAsReadable(this.#restore(network));
    this.#state.write([[logKeys.restoring, undefined]]);
  }

  async #restore(network: Network): Promise<void> {
    if ((await this.#files.readdir(this.#directory).catch(() => [])).length === 0) return;
    const log = await this.#openLog();
    try {
      let count = 0;
      for await (const { index, last, bytes } of copiesIn(log, network, positionOf(undefined))) {
        if (index <= last) this.#state.write([[logKeys.certificate(index), bytes]]);
        if (++count % copiesAtOnce === 0) await this.#state.flushed();
      }
    } finally {
      await log.close();
    }
  }

  async close(): Promise<void> {
    const open = this.#open;
    this.#open = undefined;
    await open?.log.close();
  }
}

/** Yields the copies that belong to the epochs up to `network`. */
async function* copiesIn(log: RecordLog, network: Network, from: Position): AsyncGenerator<Copy> {
  const lasts = new Map<string, number>(
    stagesOf(network).map(({ protocol, last }) => [protocol.genesisDigest, last]),
  );
  for await (const { bytes, position } of log.scan(from)) {
    const last = lasts.get(toHex(bytes.subarray(0, layout.indexAt)));
    const index = readBigEndian(bytes.subarray(layout.indexAt, layout.bytesAt));
    if (last !== undefined) yield { position, index, last, bytes: bytes.subarray(layout.bytesAt) };
  }
}
