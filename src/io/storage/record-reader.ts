import { type LogRecord, type OpenFile, type Position, StorageError } from "../ports/index.ts";
import { crc32 } from "./crc32.ts";

/** Bytes before each record: length u32, type u8, CRC-32 of type and bytes u32, all big-endian. */
export const headBytes = 9;

/** An open segment file of a record log. */
export interface LogSegment {
  readonly number: number;
  readonly path: string;
  readonly handle: OpenFile;
}

/** Reads single records of a log. It reads ahead, in case the following records are requested next. */
export class RecordReader {
  /** Bound: this is the log's own list of segments; see `record-log.ts`. */
  readonly #segments: readonly LogSegment[];
  readonly #readAheadBytes: number;
  /** Segment and offset of the bytes in `#window`. */
  #segment: LogSegment | undefined;
  #windowOffset = 0;
  #window: Buffer = Buffer.alloc(0);

  /** `readAheadBytes` is the minimum size of a disk read, unless the file ends earlier. */
  constructor(segments: readonly LogSegment[], readAheadBytes: number) {
    this.#segments = segments;
    this.#readAheadBytes = readAheadBytes;
  }

  /** Reads the record at a position. Throws STORAGE_LOG_CORRUPT, which names file and offset. */
  async read(position: Position): Promise<LogRecord> {
    const segment = this.#segments[position.segment];
    if (segment === undefined)
      throw logCorruptError(
        `segment ${position.segment}`,
        position.offset,
        "the segment does not exist",
      );
    if (this.#has(segment, position.offset, headBytes)) {
      // A record that was read ahead while it was being written is incomplete, and is read again.
      const record = await this.#record(segment, position.offset).catch(() => undefined);
      if (record !== undefined) return record;
    }
    this.#segment = undefined;
    return this.#record(segment, position.offset);
  }

  async #record(segment: LogSegment, offset: number): Promise<LogRecord> {
    const head = await this.#bytes(segment, offset, headBytes);
    const bytes = await this.#bytes(segment, offset + headBytes, head.readUInt32BE(0));
    return verifyRecord(segment, { head, bytes, offset });
  }

  #has(segment: LogSegment, offset: number, length: number): boolean {
    return (
      segment === this.#segment &&
      offset >= this.#windowOffset &&
      offset + length <= this.#windowOffset + this.#window.length
    );
  }

  async #bytes(segment: LogSegment, offset: number, length: number): Promise<Buffer> {
    if (!this.#has(segment, offset, length)) await this.#fill(segment, offset, length);
    return this.#window.subarray(offset - this.#windowOffset, offset - this.#windowOffset + length);
  }

  async #fill(segment: LogSegment, offset: number, length: number): Promise<void> {
    // A damaged length must not cause a huge allocation.
    if (length > this.#readAheadBytes && length > (await segment.handle.stat()).size - offset)
      throw logCorruptError(segment.path, offset, "the record is longer than the file");
    const window = Buffer.allocUnsafe(Math.max(length, this.#readAheadBytes));
    const { bytesRead } = await segment.handle.read(window, 0, window.length, offset);
    if (bytesRead < length) throw logCorruptError(segment.path, offset, "the file ends too early");
    this.#segment = segment;
    this.#windowOffset = offset;
    this.#window = window.subarray(0, bytesRead);
  }
}

/** CRC-32 of a record's type and bytes. */
export function checksum(type: number, bytes: Uint8Array): number {
  return crc32(bytes, crc32(Uint8Array.of(type)));
}

/** Verifies the checksum of a record. Throws STORAGE_LOG_CORRUPT. */
export function verifyRecord(
  segment: LogSegment,
  {
    head,
    bytes,
    offset,
  }: { readonly head: Buffer; readonly bytes: Buffer; readonly offset: number },
): LogRecord {
  const type = head.readUInt8(4);
  if (head.readUInt32BE(5) !== checksum(type, bytes))
    throw logCorruptError(segment.path, offset, "the checksum is wrong");
  return { position: { segment: segment.number, offset }, type, bytes };
}

/** Fills a buffer with the bytes of a segment from `at` on. Throws STORAGE_LOG_CORRUPT if the file ends before. */
export async function readFully(segment: LogSegment, into: Buffer, offset: number): Promise<void> {
  const { bytesRead } = await segment.handle.read(into, 0, into.length, offset);
  if (bytesRead !== into.length)
    throw logCorruptError(segment.path, offset, "the file ends too early");
}

/** The error for a damaged log: STORAGE_LOG_CORRUPT. */
export function logCorruptError(path: string, offset: number, reason: string): StorageError {
  return new StorageError("STORAGE_LOG_CORRUPT", `${path} is damaged at byte ${offset}: ${reason}`);
}
