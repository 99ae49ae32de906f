import { crc32 } from "node:zlib";
import { type LogRecord, type OpenFile, type Position, StorageError } from "../ports/index.ts";

/** Bytes before each record: length u32, type u8, CRC-32 of type and bytes u32, all big-endian. */
export const headBytes = 9;

/** An open file of a log. */
export interface Segment {
  readonly number: number;
  readonly path: string;
  readonly handle: OpenFile;
}

/** Reads single records of a log. It reads ahead, for requests of the records that follow. */
export class RecordReader {
  /** Bound: the list of `record-log.ts`. */
  readonly #segments: readonly Segment[];
  readonly #readAlong: number;
  /** Segment and offset of the bytes in `#window`. */
  #segment: Segment | undefined;
  #at = 0;
  #window: Buffer = Buffer.alloc(0);

  /** `readAlong`: least bytes per disk access, as far as the file has them. */
  constructor(segments: readonly Segment[], readAlong: number) {
    this.#segments = segments;
    this.#readAlong = readAlong;
  }

  /** Reads the record at a position. Throws STORAGE_LOG_CORRUPT, which names file and offset. */
  async read(position: Position): Promise<LogRecord> {
    const segment = this.#segments[position.segment];
    if (segment === undefined)
      throw corrupt(`segment ${position.segment}`, position.offset, "the segment does not exist");
    if (this.#has(segment, position.offset, headBytes)) {
      // A record that was read ahead while it was being written is incomplete. Then it is read again.
      const record = await this.#record(segment, position.offset).catch(() => undefined);
      if (record !== undefined) return record;
    }
    this.#segment = undefined;
    return this.#record(segment, position.offset);
  }

  async #record(segment: Segment, offset: number): Promise<LogRecord> {
    const head = await this.#bytes(segment, offset, headBytes);
    const bytes = await this.#bytes(segment, offset + headBytes, head.readUInt32BE(0));
    return checked(segment, { head, bytes, offset });
  }

  #has(segment: Segment, at: number, length: number): boolean {
    return (
      segment === this.#segment && at >= this.#at && at + length <= this.#at + this.#window.length
    );
  }

  async #bytes(segment: Segment, at: number, length: number): Promise<Buffer> {
    if (!this.#has(segment, at, length)) await this.#fill(segment, at, length);
    return this.#window.subarray(at - this.#at, at - this.#at + length);
  }

  async #fill(segment: Segment, at: number, length: number): Promise<void> {
    // A damaged length must not cause a huge allocation.
    if (length > this.#readAlong && length > (await segment.handle.stat()).size - at)
      throw corrupt(segment.path, at, "the record is longer than the file");
    const window = Buffer.allocUnsafe(Math.max(length, this.#readAlong));
    const { bytesRead } = await segment.handle.read(window, 0, window.length, at);
    if (bytesRead < length) throw corrupt(segment.path, at, "the file ends too early");
    this.#segment = segment;
    this.#at = at;
    this.#window = window.subarray(0, bytesRead);
  }
}

/** CRC-32 of a record's type and bytes. */
export function checksum(type: number, bytes: Uint8Array): number {
  return crc32(bytes, crc32(Uint8Array.of(type)));
}

/** Verifies the checksum of a record. Throws STORAGE_LOG_CORRUPT. */
export function checked(
  segment: Segment,
  {
    head,
    bytes,
    offset,
  }: { readonly head: Buffer; readonly bytes: Buffer; readonly offset: number },
): LogRecord {
  const type = head.readUInt8(4);
  if (head.readUInt32BE(5) !== checksum(type, bytes))
    throw corrupt(segment.path, offset, "the checksum is wrong");
  return { position: { segment: segment.number, offset }, type, bytes };
}

/** Fills a buffer with the bytes of a segment from `at` on. Throws STORAGE_LOG_CORRUPT if the file ends before. */
export async function readFully(segment: Segment, into: Buffer, at: number): Promise<void> {
  const { bytesRead } = await segment.handle.read(into, 0, into.length, at);
  if (bytesRead !== into.length) throw corrupt(segment.path, at, "the file ends too early");
}

/** The error for a damaged log: STORAGE_LOG_CORRUPT. */
export function corrupt(path: string, offset: number, why: string): StorageError {
  return new StorageError("STORAGE_LOG_CORRUPT", `${path} is damaged at byte ${offset}: ${why}`);
}
