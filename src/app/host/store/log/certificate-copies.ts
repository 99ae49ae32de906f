import { join } from "node:path";
import {
  bigEndian,
  concatBytes,
  fromHex,
  readBigEndian,
  toHex,
} from "../../../../core/base/index.ts";
import type { Network } from "../../../../core/committee/index.ts";
import { listIfPresent } from "../../../../io/files/index.ts";
import {
  type FileSystem,
  isLogCorruption,
  type Position,
  type RecordLog,
  type StateStore,
} from "../../../../io/ports/index.ts";
import { openRecordLog } from "../../../../io/storage/index.ts";
import { epochSpans, protocolAt } from "../epochs/epoch-end.ts";
import { logKeys } from "../keys.ts";
import { ignoreLogCorruption } from "../recovery/ignore-log-corruption.ts";
import { batchIndexInKey } from "./batch-entry.ts";
import { decodeLogPosition } from "./positions.ts";

/** Name of the directory. */
export const copiesDirectoryName = "certificates";

/** Copies are at least this many batches apart. One response to a follower covers many more. */
const batchesBetweenCopies = 50;
/** Segments are small, because opening the log reads the last two. */
const segmentBytes = 4 << 20;
/** Copies written between two syncs. */
const copiesPerSync = 4096;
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
 * Copies commit certificates out of the state store. The write-ahead log cannot restore them. Without them, a host that
 * rebuilt its state could not prove more than `syncCommitsMax` of its batches to a follower or verifier.
 */
export class CertificateCopies {
  readonly #state: StateStore;
  readonly #files: FileSystem;
  readonly #directory: string;
  #open: { readonly log: RecordLog; newest: number } | undefined;

  constructor(state: StateStore, files: FileSystem, dataDirectory: string) {
    this.#state = state;
    this.#files = files;
    this.#directory = join(dataDirectory, copiesDirectoryName);
  }

  /**
   * Copies the certificates that are newer than all copies. Calls must not overlap. After a rejection, call it again.
   */
  async update(network: Network): Promise<void> {
    const [oldest] = this.#storedCertificates(0);
    if (oldest === undefined) return;
    try {
      this.#open ??= await this.#openAndPrune(network, batchIndexInKey(oldest[0]));
      while (this.#appendNext(this.#open, network)) await this.#open.log.sync();
    } catch (error) {
      await this.close();
      if (isLogCorruption(error)) await this.#discard();
      throw error;
    }
  }

  /** Removes all copies, newest first. The next update copies what the state has. */
  async #discard(): Promise<void> {
    for (const name of (await this.#files.readdir(this.#directory)).toSorted().reverse())
      await this.#files.unlink(join(this.#directory, name));
  }

  #storedCertificates(from: number): Iterable<readonly [string, Uint8Array]> {
    const start = logKeys.certificate(from);
    const end = logKeys.certificate(2 ** 47);
    return this.#state.range({ start, end, limit: copiesPerSync });
  }

  /** Returns whether there was anything to append. */
  #appendNext(target: { readonly log: RecordLog; newest: number }, network: Network): boolean {
    const before = target.newest;
    let spans: ReturnType<typeof epochSpans> | undefined;
    for (const [key, bytes] of this.#storedCertificates(before + batchesBetweenCopies)) {
      const index = batchIndexInKey(key);
      if (index < target.newest + batchesBetweenCopies) continue;
      spans ??= epochSpans(network);
      const chain = protocolAt(spans, index).genesisDigest;
      target.log.append(layout.type, concatBytes([fromHex(chain), bigEndian(index, 6), bytes]));
      target.newest = index;
    }
    return target.newest > before;
  }

  /** Opens the log, and frees the segments that hold only copies of dropped history: those before `oldest`. */
  async #openAndPrune(
    network: Network,
    oldest: number,
  ): Promise<{ log: RecordLog; newest: number }> {
    const log = await this.#openLog();
    try {
      let newest = 0;
      let needed = decodeLogPosition(undefined);
      const lastTwo = { segment: Math.max(0, log.end.segment - 1), offset: 0 };
      for await (const { index, last } of readCopies(log, network, lastTwo))
        newest = Math.min(index, last);
      for await (const { index, position } of readCopies(log, network, needed)) {
        needed = position;
        if (index >= oldest) break;
      }
      await log.dropBefore(needed);
      return { log, newest };
    } catch (error) {
      await log.close();
      throw error;
    }
  }

  #openLog(): Promise<RecordLog> {
    const options = { directory: this.#directory, files: this.#files };
    return openRecordLog({ ...options, segmentBytes, durable: decodeLogPosition(undefined) });
  }

  /** Writes the copies into the state store, if that was lost. Call it once the state is in the epoch of `network`. */
  async restore(network: Network): Promise<void> {
    if (this.#state.get(logKeys.restoring) === undefined) return;
    await ignoreLogCorruption(this.#restore(network));
    this.#state.write([[logKeys.restoring, undefined]]);
  }

  async #restore(network: Network): Promise<void> {
    if ((await listIfPresent(this.#directory, this.#files)).length === 0) return;
    const log = await this.#openLog();
    try {
      let count = 0;
      for await (const { index, last, bytes } of readCopies(
        log,
        network,
        decodeLogPosition(undefined),
      )) {
        if (index <= last) this.#state.write([[logKeys.certificate(index), bytes]]);
        if (++count % copiesPerSync === 0) await this.#state.flushed();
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
async function* readCopies(log: RecordLog, network: Network, from: Position): AsyncGenerator<Copy> {
  const lastBatchByChain = new Map<string, number>(
    epochSpans(network).map(({ protocol, last }) => [protocol.genesisDigest, last]),
  );
  for await (const { bytes, position } of log.scan(from)) {
    const last = lastBatchByChain.get(toHex(bytes.subarray(0, layout.indexAt)));
    const index = readBigEndian(bytes.subarray(layout.indexAt, layout.bytesAt));
    if (last !== undefined) yield { position, index, last, bytes: bytes.subarray(layout.bytesAt) };
  }
}
