import { constants } from "node:fs";
import { join } from "node:path";
import { assert, limits, messageOf } from "../../core/base/index.ts";
import { nodeFiles, writeFully } from "../files/index.ts";
import {
  DiskFullError,
  type FileSystem,
  type LogRecord,
  type Position,
  type RecordLog,
  StorageError,
} from "../ports/index.ts";
import { isDiskFull } from "./disk-full.ts";
import {
  checksum,
  headBytes,
  type LogSegment,
  logCorruptError,
  RecordReader,
  readFully,
  verifyRecord,
} from "./record-reader.ts";

const recordBytesMax = 2 ** 31 - 1;
/** Read-ahead, the minimum bytes per disk access: for a single record, and for many adjacent ones. */
const readAheadBytes = { single: 4096, adjacent: 1 << 17 };
const scanChunkBytes = 1 << 20;

/** Returns the file name of a segment. */
export function segmentName(number: number): string {
  return `${number.toString(16).padStart(8, "0")}.log`;
}

/** Returns the file names that are those of segments, in the order of the log. */
export function segmentsAmong(names: readonly string[]): readonly string[] {
  return names.filter((name) => /^[0-9a-f]{8}\.log$/.test(name)).sort();
}

export interface RecordLogOptions {
  readonly directory: string;
  /**
   * Everything before this position is known to have been durable, so damage there is bit rot and an error. Damage
   * after it is the torn end of an unacknowledged write, and is truncated.
   */
  readonly durable: Position;
  /** Size at which a segment is full and the next one begins, in bytes. */
  readonly segmentBytes?: number;
  readonly files?: FileSystem;
  /** Yields the records of a segment between two offsets. By default it throws at a damaged one. */
  readonly scanRecords?: typeof scanSegment;
}

/** Opens a log, or creates it. Throws STORAGE_LOG_CORRUPT, which names file and offset. */
export async function openRecordLog(options: RecordLogOptions): Promise<FileRecordLog> {
  const { files = nodeFiles } = options;
  await files.mkdir(options.directory);
  const names = segmentsAmong(await files.readdir(options.directory));
  const segments: LogSegment[] = [];
  const log = new FileRecordLog(options, segments);
  try {
    for (const name of names) {
      const path = join(options.directory, name);
      const number = Number.parseInt(name, 16);
      if (number !== segments.length) {
        throw new StorageError(
          "STORAGE_LOG_CORRUPT",
          `${options.directory} lacks segment ${segmentName(segments.length)}`,
        );
      }
      segments.push({ number, path, handle: await files.open(path, constants.O_RDWR) });
    }
    await log.recover();
    return log;
  } catch (error) {
    await log.close();
    throw error;
  }
}

/**
 * Yields the records of a log without changing it, so its host may be running. It ends at the first damaged record of
 * the last segment, which may be a write in progress. Throws STORAGE_LOG_CORRUPT for any other.
 */
export async function* readRecordLog(directory: string): AsyncGenerator<LogRecord> {
  const names = segmentsAmong(await nodeFiles.readdir(directory));
  for (const name of names) {
    const path = join(directory, name);
    const handle = await nodeFiles.open(path, constants.O_RDONLY);
    try {
      const segment = { number: Number.parseInt(name, 16), path, handle };
      yield* scanSegment(segment, 0, (await handle.stat()).size);
    } catch (error) {
      if (!(error instanceof StorageError) || name !== names.at(-1)) throw error;
    } finally {
      await handle.close();
    }
  }
}

/** A record log in segment files; the write-ahead log is one. Appended records are buffered until the next sync. */
export class FileRecordLog implements RecordLog {
  readonly #options: RecordLogOptions;
  readonly #files: FileSystem;
  /** Bound: one open file per `segmentBytesMax` on disk (4096 per terabyte). */
  readonly #segments: LogSegment[];
  /** End of the last segment, with the buffered records. */
  #offset = 0;
  /** Bound: what one loop iteration, or concurrent uploads (4 MiB each), append before the next sync. */
  #buffer: Uint8Array[] = [];
  /** Offset at which the buffer will be written. */
  #bufferedFrom = 0;
  /** Bytes in the buffer. */
  #buffered = 0;
  /** The next segment, created and not used yet. */
  #next: LogSegment | undefined;
  /** The offset from which a requested seal closes the last segment. */
  #sealFrom = Number.POSITIVE_INFINITY;
  #syncing: Promise<void> = Promise.resolve();
  #failure: StorageError | undefined;

  constructor(options: RecordLogOptions, segments: LogSegment[]) {
    this.#options = options;
    this.#files = options.files ?? nodeFiles;
    this.#segments = segments;
  }

  get end(): Position {
    return { segment: Math.max(0, this.#segments.length - 1), offset: this.#offset };
  }

  /** Finds the end of the last segment, and truncates a torn write. */
  async recover(): Promise<void> {
    await this.#dropEmptySegments();
    const last = this.#segments.at(-1);
    if (last === undefined) {
      this.#segments.push(await this.#createSegment(0));
      return;
    }
    const { durable } = this.#options;
    const from = durable.segment === last.number ? durable.offset : 0;
    const size = (await last.handle.stat()).size;
    // A previous process may have ended after it created the segment, and before its name was durable.
    if (size === 0) await this.#files.syncDirectory(this.#options.directory);
    if (size < from) throw logCorruptError(last.path, size, "the file is shorter than it once was");
    this.#offset = size;
    let end = from;
    try {
      for await (const record of this.scan({ segment: last.number, offset: from })) {
        end = record.position.offset + headBytes + record.bytes.length;
      }
    } catch (error) {
      if (!(error instanceof StorageError) || durable.segment > last.number) throw error;
    }
    if (end < size) await last.handle.truncate(end);
    await rewrite(last, from, end);
    this.#offset = end;
    this.#bufferedFrom = end;
  }

  /** Removes segments that were created and never written. A torn write, if any, is in the one before. */
  async #dropEmptySegments(): Promise<void> {
    const { durable } = this.#options;
    for (let last = this.#segments.at(-1); last !== undefined; last = this.#segments.at(-1)) {
      if (last.number <= durable.segment || (await last.handle.stat()).size > 0) break;
      this.#segments.pop();
      await last.handle.close();
      await this.#files.unlink(last.path);
    }
    const hasDurableSegment =
      durable.segment < this.#segments.length || (durable.segment === 0 && durable.offset === 0);
    if (hasDurableSegment) return;
    throw logCorruptError(
      this.#options.directory,
      durable.offset,
      `segment ${segmentName(durable.segment)} is missing`,
    );
  }

  append(type: number, bytes: Uint8Array): Position {
    // After a failure, no sync would ever drain the buffer.
    if (this.#failure !== undefined) throw this.#failure;
    const position = this.end;
    const head = Buffer.alloc(headBytes);
    head.writeUInt32BE(bytes.length, 0);
    head.writeUInt8(type, 4);
    head.writeUInt32BE(checksum(type, bytes), 5);
    this.#buffer.push(head, bytes);
    this.#buffered += headBytes + bytes.length;
    this.#offset += headBytes + bytes.length;
    return position;
  }

  /**
   * Writes and syncs everything appended so far. It never retries a failed sync, since the system may have dropped the
   * pages (pitfall 14). A write that finds the disk full throws DISK_FULL, and the next sync repeats it.
   */
  sync(): Promise<void> {
    // Syncs are serialised, so that none overlaps with a rotation.
    this.#syncing = this.#syncing.catch(() => undefined).then(() => this.#syncNow());
    return this.#syncing;
  }

  /**
   * After a failed sync, gives up the unsynced records and continues in a new segment. Only for a log whose records are
   * independent of each other. Throws STORAGE_WRITE_FAILED.
   */
  resume(): Promise<void> {
    if (this.#failure === undefined) return Promise.resolve();
    this.#syncing = this.#syncing
      .catch(() => undefined)
      .then(async () => {
        if (this.#failure === undefined) return;
        [this.#buffer, this.#buffered] = [[], 0];
        await this.#rotate().catch(() => Promise.reject(this.#failure));
        this.#failure = undefined;
      });
    return this.#syncing;
  }

  async #syncNow(): Promise<void> {
    if (this.#failure !== undefined) throw this.#failure;
    const last = this.#last();
    try {
      await this.#writeBuffer(last);
      await last.handle.datasync();
      if (this.#isFull) await this.#rotate().catch(ignoreOutOfSpace);
    } catch (error) {
      if (error instanceof DiskFullError) throw error;
      this.#failure = new StorageError(
        "STORAGE_WRITE_FAILED",
        `cannot write ${last.path}: ${messageOf(error)}`,
        {
          cause: error,
        },
      );
      throw this.#failure;
    }
  }

  async #writeBuffer({ handle, path }: LogSegment): Promise<void> {
    const buffer = this.#buffer;
    const offset = this.#bufferedFrom;
    const length = this.#buffered;
    [this.#buffer, this.#bufferedFrom, this.#buffered] = [[], offset + length, 0];
    try {
      const end = await writeFully(handle, buffer, offset);
      assert(end === offset + length, "the log buffer does not change while it is written");
    } catch (cause) {
      if (!isDiskFull(cause)) throw cause;
      this.#buffer = buffer.concat(this.#buffer);
      [this.#bufferedFrom, this.#buffered] = [offset, length + this.#buffered];
      throw new DiskFullError(`the disk is full: cannot write ${path}`, { cause });
    }
  }

  /** Size at which a segment is full, in bytes. */
  get segmentBytes(): number {
    return this.#options.segmentBytes ?? limits.segmentBytesMax;
  }

  get #isFull(): boolean {
    return this.#offset >= Math.min(this.segmentBytes, this.#sealFrom);
  }

  /** Closes the last segment and continues in a new one, so that {@link empty} can free it later. */
  seal({ evenIfEmpty = false }: { readonly evenIfEmpty?: boolean } = {}): Promise<void> {
    this.#sealFrom = Math.min(this.#sealFrom, evenIfEmpty ? 0 : 1);
    return this.sync();
  }

  read(position: Position): Promise<LogRecord> {
    return new RecordReader(this.#segments, readAheadBytes.single).read(position);
  }

  reader(): RecordReader {
    return new RecordReader(this.#segments, readAheadBytes.adjacent);
  }

  /**
   * Reads adjacent records of one segment at once. `sizes` has their expected lengths. Returns `undefined` for a record
   * that is damaged or has another length.
   */
  async readRun(
    positions: readonly Position[],
    sizes: readonly number[],
  ): Promise<(Uint8Array | undefined)[]> {
    const first = positions[0];
    const last = positions.at(-1);
    const segment = first && this.#segments[first.segment];
    if (first === undefined || last === undefined || segment === undefined) return [];
    const end = last.offset + headBytes + (sizes.at(-1) ?? 0);
    const buffer = Buffer.allocUnsafe(end - first.offset);
    await readFully(segment, buffer, first.offset);
    return positions.map(({ offset }, i) => {
      const start = offset - first.offset + headBytes;
      const head = buffer.subarray(start - headBytes, start);
      const bytes = buffer.subarray(start, start + (sizes[i] ?? 0));
      const isIntact =
        head.readUInt32BE(0) === bytes.length &&
        head.readUInt32BE(5) === checksum(head.readUInt8(4), bytes);
      return isIntact ? bytes : undefined;
    });
  }

  /** Reads the bytes of a record without the thread pool. The caller verifies them. */
  readNow({ segment, offset }: Position, into: Uint8Array): boolean {
    return this.#segments[segment]?.handle.readNow?.(into, offset + headBytes) === into.length;
  }

  async *scan(from: Position): AsyncGenerator<LogRecord> {
    const { scanRecords = scanSegment } = this.#options;
    for (const segment of this.#segments.slice(from.segment)) {
      const end =
        segment.number === this.#segments.length - 1
          ? this.#offset
          : (await segment.handle.stat()).size;
      const start = segment.number === from.segment ? from.offset : 0;
      yield* scanRecords(segment, start, end);
    }
  }

  /** Returns the size of every segment that is not written to any more. */
  async sealed(): Promise<readonly { readonly segment: number; readonly bytes: number }[]> {
    const sizes = this.#segments.slice(0, -1).map(async ({ number, handle }) => {
      const { size } = await handle.stat();
      return { segment: number, bytes: size };
    });
    return Promise.all(sizes);
  }

  async dropBefore(before: Position): Promise<void> {
    for (const { segment, bytes } of await this.sealed())
      if (segment < before.segment && bytes > 0) await this.empty(segment);
  }

  /** Frees the disk space of a sealed segment. Its number stays in use. */
  async empty(segment: number): Promise<void> {
    const target = this.#segments[segment];
    if (target === undefined || segment >= this.#segments.length - 1)
      throw logCorruptError(this.#options.directory, 0, `segment ${segment} is not sealed`);
    await target.handle.truncate(0);
    // A power cut must not undo an erasure.
    await target.handle.datasync();
  }

  async close(): Promise<void> {
    for (const segment of this.#segments) await segment.handle.close();
    await this.#next?.handle.close();
  }

  #last(): LogSegment {
    const last = this.#segments.at(-1);
    if (last === undefined)
      throw logCorruptError(this.#options.directory, 0, "the log is not open");
    return last;
  }

  /** Continues in a new segment, unless records were appended while it was created: they belong to the old one. */
  async #rotate(): Promise<void> {
    this.#next ??= await this.#createSegment(this.#segments.length);
    if (this.#buffered > 0 || this.#next.number !== this.#segments.length) return;
    this.#segments.push(this.#next);
    this.#next = undefined;
    this.#sealFrom = Number.POSITIVE_INFINITY;
    this.#offset = 0;
    this.#bufferedFrom = 0;
  }

  async #createSegment(number: number): Promise<LogSegment> {
    const path = join(this.#options.directory, segmentName(number));
    const flags = constants.O_RDWR | constants.O_CREAT | constants.O_TRUNC;
    this.verifyPath(number - 1);
    const handle = await this.#files.open(path, flags);
    try {
      await this.#files.syncDirectory(this.#options.directory);
      this.verifyPath(number - 1);
    } catch (error) {
      await handle.close();
      throw error;
    }
    return { number, path, handle };
  }

  /** Throws STORAGE_WRITE_FAILED if a segment was moved or replaced. A log must not continue in another directory. */
  verifyPath(segment: number): void {
    this.#segments[segment]?.handle.verifyPath();
  }
}

/**
 * Writes bytes again to ensure that they are durable. They may exist only in the page cache: the previous process may
 * have ended before it synced them, or after a failed sync, which leaves the pages marked as clean.
 */
async function rewrite(segment: LogSegment, start: number, end: number): Promise<void> {
  for (let offset = start; offset < end; offset += scanChunkBytes) {
    const chunk = Buffer.allocUnsafe(Math.min(scanChunkBytes, end - offset));
    await readFully(segment, chunk, offset);
    await writeFully(segment.handle, [chunk], offset);
  }
  await segment.handle.datasync();
}

async function* scanSegment(
  segment: LogSegment,
  start: number,
  end: number,
): AsyncGenerator<LogRecord> {
  let chunk: Buffer = Buffer.alloc(0);
  let chunkOffset = start;
  const readBytes = async (offset: number, length: number): Promise<Buffer> => {
    if (offset + length > end) throw logCorruptError(segment.path, offset, "a record is cut short");
    if (offset < chunkOffset || offset + length > chunkOffset + chunk.length) {
      chunk = Buffer.allocUnsafe(Math.min(Math.max(length, scanChunkBytes), end - offset));
      chunkOffset = offset;
      await readFully(segment, chunk, offset);
    }
    return chunk.subarray(offset - chunkOffset, offset - chunkOffset + length);
  };
  let offset = start;
  while (offset < end) {
    const head = Buffer.from(await readBytes(offset, headBytes));
    const length = head.readUInt32BE(0);
    if (length > recordBytesMax)
      throw logCorruptError(segment.path, offset, "an impossible length");
    const bytes = await readBytes(offset + headBytes, length);
    yield verifyRecord(segment, { head, bytes: Buffer.from(bytes), offset });
    offset += headBytes + length;
  }
}

function ignoreOutOfSpace(error: unknown): void {
  if (!isDiskFull(error)) throw error;
}
