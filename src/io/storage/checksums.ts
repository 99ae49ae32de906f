import { createHash } from "node:crypto";
import { closeSync, constants, openSync, readSync } from "node:fs";
import { open, rename } from "node:fs/promises";
import { type Digest, limits } from "../../core/base/index.ts";
import { withSpareBuffer } from "../files/index.ts";
import { BlobError } from "../ports/index.ts";
import { crc32 } from "./crc32.ts";

const chunkBytes = limits.blobChunkBytes;
/** Bytes that are written or read at once. */
export const ioBytes: number = 4 * chunkBytes;
/** Length of a checksum, in bytes. */
export const checksumBytes = 4;

/** The content of a large blob, open for reading. */
export interface BlobFile {
  read(
    buffer: Buffer,
    offset: number,
    length: number,
    position: number,
  ): Promise<{ readonly bytesRead: number }>;
  close(): Promise<void>;
}

/**
 * Computes the SHA-256 of a blob and the CRC-32 of each of its chunks in one pass. The checksums need only detect disk
 * errors: an attacker who can alter a blob can alter them too.
 */
export class BlobHasher {
  readonly #sha256 = createHash("sha256");
  /** Bound: one number per chunk of a blob that is being received. */
  readonly #chunks: number[] = [];
  #checksum = 0;
  #filled = 0;

  update(bytes: Uint8Array): void {
    this.#sha256.update(bytes);
    for (let offset = 0; offset < bytes.length;) {
      const next = Math.min(bytes.length, offset + chunkBytes - this.#filled);
      this.#checksum = crc32(bytes.subarray(offset, next), this.#checksum);
      this.#filled += next - offset;
      offset = next;
      if (this.#filled === chunkBytes) this.#finishChunk();
    }
  }

  #finishChunk(): void {
    this.#chunks.push(this.#checksum);
    this.#checksum = 0;
    this.#filled = 0;
  }

  /** Returns the SHA-256 in hex. Call it once, after the last byte. */
  digest(): string {
    return this.#sha256.digest("hex");
  }

  /** Returns the content of the checksum file: the checksums of all chunks, followed by a checksum over them. */
  checksumFile(): Buffer {
    if (this.#filled > 0) this.#finishChunk();
    const bytes = Buffer.alloc(checksumBytes * (this.#chunks.length + 1));
    for (const [i, checksum] of this.#chunks.entries())
      bytes.writeUInt32BE(checksum, checksumBytes * i);
    const end = bytes.length - checksumBytes;
    bytes.writeUInt32BE(crc32(bytes.subarray(0, end)), end);
    return bytes;
  }
}

/** Reads the first `length` bytes of a file into a new {@link BlobHasher}. */
export async function hashPrefix(
  handle: Pick<BlobFile, "read">,
  length: number,
): Promise<BlobHasher> {
  const hasher = new BlobHasher();
  await withSpareBuffer(ioBytes, async (buffer) => {
    for (let offset = 0; offset < length; offset += ioBytes) {
      const { bytesRead } = await handle.read(
        buffer,
        0,
        Math.min(ioBytes, length - offset),
        offset,
      );
      hasher.update(buffer.subarray(0, bytesRead));
    }
  });
  return hasher;
}

/** Whether `bytes` match the checksums of the chunks from number `first` on. */
export function matchChecksums(bytes: Buffer, checksums: Buffer, first: number): boolean {
  for (let i = 0; i * chunkBytes < bytes.length; i++) {
    const checksum = crc32(bytes.subarray(i * chunkBytes, (i + 1) * chunkBytes));
    if (checksum !== checksums.readUInt32BE(checksumBytes * (first + i))) return false;
  }
  return true;
}

/**
 * Writes the checksum file of a large blob and syncs it, but not its directory. An earlier file may be in use
 * meanwhile.
 */
export async function writeChecksumFile(path: string, hasher: BlobHasher): Promise<void> {
  const handle = await open(`${path}.new`, "w", 0o600);
  try {
    await handle.writeFile(hasher.checksumFile());
    await handle.sync();
  } finally {
    await handle.close();
  }
  await rename(`${path}.new`, path);
}

/** Reads the checksum file of a large blob of `size` bytes. Throws BLOB_CORRUPT. */
export async function readChecksumFile(
  digest: Digest,
  path: string,
  size: number,
): Promise<Buffer> {
  const handle = await open(path, constants.O_RDONLY | constants.O_NOFOLLOW);
  try {
    const content = await handle.readFile();
    if (isChecksumFile(content, size)) return content;
    throw new BlobError("BLOB_CORRUPT", digest, `${path} is damaged`);
  } finally {
    await handle.close();
  }
}

/** Like {@link readChecksumFile}, without the thread pool. Returns `undefined` for a damaged file. */
export function readChecksumFileNow(path: string, size: number): Buffer | undefined {
  const fd = openSync(path, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK);
  try {
    const buffer = Buffer.allocUnsafe(checksumBytes * (Math.ceil(size / chunkBytes) + 2));
    const content = buffer.subarray(0, readSync(fd, buffer, 0, buffer.length, 0));
    return isChecksumFile(content, size) ? content : undefined;
  } finally {
    closeSync(fd);
  }
}

function isChecksumFile(content: Buffer, size: number): boolean {
  const end = checksumBytes * Math.ceil(size / chunkBytes);
  return (
    content.length === end + checksumBytes &&
    content.readUInt32BE(end) === crc32(content.subarray(0, end))
  );
}
