/** A key and its value. A tombstone, which hides older values of its key, has the value `undefined`. */
export type RunEntry = readonly [key: string, value: Uint8Array | undefined];

// A table is its entries, the offset of each, and their number. An entry is a head, the key in UTF-8, and the value.
// The head is twice the length of the key, plus one for a tombstone.
const headBytes = 2;
const offsetBytes = 4;
const countBytes = 4;

/** Returns the bytes that an entry adds to a table. It is exact for a key in ASCII. */
export function entryBytes([key, value]: RunEntry): number {
  return headBytes + key.length + (value?.length ?? 0) + offsetBytes;
}

/** Encodes entries that are in key order. */
export function encodeTable(entries: readonly RunEntry[]): Buffer {
  let bytesMax = countBytes;
  // A UTF-16 code unit takes up to three bytes.
  for (const entry of entries) bytesMax += entryBytes(entry) + 2 * entry[0].length;
  const bytes = Buffer.allocUnsafe(bytesMax);
  const offsets: number[] = [];
  let end = 0;
  for (const [key, value] of entries) {
    offsets.push(end);
    const keyBytes = bytes.write(key, end + headBytes);
    end = bytes.writeUInt16BE(2 * keyBytes + (value === undefined ? 1 : 0), end) + keyBytes;
    if (value !== undefined) bytes.set(value, end);
    end += value?.length ?? 0;
  }
  for (const offset of offsets) end = bytes.writeUInt32BE(offset, end);
  return bytes.subarray(0, bytes.writeUInt32BE(entries.length, end));
}

/** Reads an encoded table in place. */
export class SortedTable {
  readonly length: number;
  readonly #bytes: Buffer;
  readonly #view: DataView;
  readonly #offsetsAt: number;

  constructor(bytes: Buffer) {
    this.#bytes = bytes;
    this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    this.length = bytes.readUInt32BE(bytes.length - countBytes);
    this.#offsetsAt = bytes.length - countBytes - this.length * offsetBytes;
  }

  #offset(index: number): number {
    if (index === this.length) return this.#offsetsAt;
    return this.#view.getUint32(this.#offsetsAt + index * offsetBytes);
  }

  key(index: number): string {
    const offset = this.#offset(index);
    const start = offset + headBytes;
    return this.#bytes.toString("utf8", start, start + (this.#bytes.readUInt16BE(offset) >> 1));
  }

  /** Whether the key at an index is at most `key`. It decodes nothing as long as that key is ASCII. */
  isAtMost(index: number, key: string): boolean {
    const offset = this.#offset(index);
    const length = this.#view.getUint16(offset) >> 1;
    for (let i = 0; i < length && i < key.length; i++) {
      const byte = this.#bytes[offset + headBytes + i] ?? 0;
      if (byte > 0x7f) return this.key(index) <= key;
      if (byte !== key.charCodeAt(i)) return byte < key.charCodeAt(i);
    }
    return length <= key.length;
  }

  /** Returns a view of a value; `undefined` for a tombstone. */
  value(index: number): Buffer | undefined {
    const offset = this.#offset(index);
    const head = this.#bytes.readUInt16BE(offset);
    if (head % 2 === 1) return undefined;
    return this.#bytes.subarray(offset + headBytes + head / 2, this.#offset(index + 1));
  }
}

/** Returns the index of the last key that is at most `key`; -1 if there is none. */
export function floorIndex(keys: SortedTable, key: string): number {
  let low = 0;
  let high = keys.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (keys.isAtMost(middle, key)) low = middle + 1;
    else high = middle;
  }
  return low - 1;
}
