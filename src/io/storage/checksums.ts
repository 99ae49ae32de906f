import { createHash } from "node:crypto";
import { constants } from "node:fs";
import { open, rename } from "node:fs/promises";
import { crc32 } from "node:zlib";
import { type Digest, limits } from "../../core/base/index.ts";
import { BlobError } from "../ports/index.ts";

const chunk = limits.blobChunkBytes;
/** Bytes that are written or read at once. */
export const stretchBytes: number = 4 * chunk;
/** Length of a checksum, in bytes. */
export const checksumBytes = 4;

/** The content of a large blob, open for reading. */
export interface BlobFile {
  read(
    room: Buffer,
    offset: number,
    length: number,
    position: number,
  ): Promise<{ readonly bytesRead: number }>;
  close(): Promise<void>;
}

/** Computes the digest of a blob and the checksums of its chunks while its bytes pass. */
export class Sums {
  readonly #whole = createHash("sha256");
  /** Bound: one number per chunk of a blob that is being received. */
  readonly #chunks: number[] = [];
  #checksum = 0;
  #filled = 0;

  update(bytes: Uint8Array): void {
    this.#whole.update(bytes);
    for (let at = 0; at < bytes.length; ) {
      const next = Math.min(bytes.length, at + chunk - this.#filled);
      this.#checksum = crc32(bytes.subarray(at, next), this.#checksum);
      this.#filled += next - at;
      at = next;
      if (this.#filled === chunk) this.#close();
    }
  }

  #close(): void {
    this.#chunks.push(this.#checksum);
    this.#checksum = 0;
    this.#filled = 0;
  }

  /** Returns the SHA-256 in hex. Call it once, after the last byte. */
  digest(): string {
    return this.#whole.digest("hex");
  }

  /** Returns the content of the checksum file: the checksums of all chunks, then the checksum of these. */
  outboard(): Buffer {
    if (this.#filled > 0) this.#close();
    const bytes = Buffer.alloc(checksumBytes * (this.#chunks.length + 1));
    for (const [i, checksum] of this.#chunks.entries())
      bytes.writeUInt32BE(checksum, checksumBytes * i);
    const end = bytes.length - checksumBytes;
    bytes.writeUInt32BE(crc32(bytes.subarray(0, end)), end);
    return bytes;
  }
}

/** Reads the first `length` bytes of a file into new {@link Sums}. */
export async function sumsOfPrefix(handle: BlobFile, length: number): Promise<Sums> {
  const sums = new Sums();
  const room = Buffer.allocUnsafe(Math.min(stretchBytes, length));
  for (let at = 0; at < length; at += stretchBytes) {
    const { bytesRead } = await handle.read(room, 0, Math.min(room.length, length - at), at);
    sums.update(room.subarray(0, bytesRead));
  }
  return sums;
}

/** Whether `bytes` match the checksums of the chunks from number `first` on. */
export function areRight(bytes: Buffer, checksums: Buffer, first: number): boolean {
  for (let i = 0; i * chunk < bytes.length; i++) {
    const checksum = crc32(bytes.subarray(i * chunk, (i + 1) * chunk));
    if (checksum !== checksums.readUInt32BE(checksumBytes * (first + i))) return false;
  }
  return true;
}

/** Writes the checksum file of a large blob durably, apart from its name. An earlier one may be in use meanwhile. */
export async function writeOutboard(path: string, sums: Sums): Promise<void> {
  const handle = await open(`${path}.new`, "w", 0o600);
  try {
    await handle.writeFile(sums.outboard());
    await handle.sync();
  } finally {
    await handle.close();
  }
  await rename(`${path}.new`, path);
}

/** Reads the checksum file of a large blob of `size` bytes. Throws BLOB_CORRUPT. */
export async function readOutboard(digest: Digest, path: string, size: number): Promise<Buffer> {
  const handle = await open(path, constants.O_RDONLY | constants.O_NOFOLLOW);
  try {
    const content = await handle.readFile();
    const end = checksumBytes * Math.ceil(size / chunk);
    const isWhole =
      content.length === end + checksumBytes &&
      content.readUInt32BE(end) === crc32(content.subarray(0, end));
    if (isWhole) return content;
    throw new BlobError("BLOB_CORRUPT", digest, `${path} is damaged`);
  } finally {
    await handle.close();
  }
}
