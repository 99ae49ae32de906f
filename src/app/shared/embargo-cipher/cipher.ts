import { createCipheriv, createDecipheriv } from "node:crypto";
import {
  bigEndian,
  CodedError,
  type Digest,
  readBigEndian,
  toHex,
} from "../../../core/base/index.ts";

/**
 * One blob in the stream of an embargo. The stream is encrypted with AES-256 in counter mode. It starts with the number
 * of blobs and the digest and size of each; then the blobs follow in that order. A key encrypts only one stream.
 */
export interface EmbargoBlob {
  readonly digest: Digest;
  /** Bytes. */
  readonly size: number;
}

const algorithm = "aes-256-ctr";
const initialCounter: Uint8Array = new Uint8Array(16);
const countBytes = 4;
const digestBytes = 32;
const sizeBytes = 6;
const entryBytes = digestBytes + sizeBytes;

/** Length of the stream that holds these blobs. */
export function ciphertextBytes(blobs: readonly EmbargoBlob[]): number {
  return blobs.reduce((sum, { size }) => sum + entryBytes + size, countBytes);
}

/** Encrypts blobs into one stream. `read` supplies the bytes of each. */
export async function* encryptEmbargo(
  key: Uint8Array,
  blobs: readonly EmbargoBlob[],
  read: (blob: EmbargoBlob) => AsyncIterable<Uint8Array>,
): AsyncGenerator<Uint8Array> {
  const cipher = createCipheriv(algorithm, key, initialCounter);
  const header = blobs.flatMap(({ digest, size }) => [
    Buffer.from(digest, "hex"),
    bigEndian(size, sizeBytes),
  ]);
  yield cipher.update(Buffer.concat([bigEndian(blobs.length, countBytes), ...header]));
  for (const blob of blobs) for await (const piece of read(blob)) yield cipher.update(piece);
}

/** Bytes to decrypt in one step. With more, allocating memory costs more than the cipher. */
const decryptStepBytes = 128 * 1024;

/** Decrypts the stream of an embargo. The caller verifies the digests. */
export class DecryptingReader {
  readonly #pieces: AsyncIterator<Uint8Array>;
  readonly #decipher: ReturnType<typeof createDecipheriv>;
  /** The rest of the last piece: the part that is still encrypted, and the part that is decrypted but unread. */
  #ciphertext: Uint8Array = new Uint8Array(0);
  #plaintext: Uint8Array = new Uint8Array(0);

  constructor(key: Uint8Array, pieces: AsyncIterable<Uint8Array>) {
    this.#decipher = createDecipheriv(algorithm, key, initialCounter);
    this.#pieces = pieces[Symbol.asyncIterator]();
  }

  /**
   * Yields the digest and size of each blob: at most `countMax`, and `bytesMax` bytes together. The caller must read each blob with {@link readBytes}
   * or {@link readStream} before it takes the next. Throws MALFORMED_EMBARGO.
   */
  async *blobs({
    countMax,
    bytesMax,
  }: Readonly<Record<"countMax" | "bytesMax", number>>): AsyncGenerator<EmbargoBlob> {
    const count = readBigEndian(await this.readBytes(countBytes));
    if (count > countMax) throw malformed(`it lists too many blobs (${count})`);
    const header = await this.readBytes(count * entryBytes);
    for (let [offset, total] = [0, 0]; offset < header.length; offset += entryBytes) {
      const digest = toHex(header.subarray(offset, offset + digestBytes)) as Digest;
      const size = readBigEndian(header.subarray(offset + digestBytes, offset + entryBytes));
      total += size;
      if (total > bytesMax) throw malformed("it is truncated");
      yield { digest, size };
    }
  }

  /** Decrypts the next `bytes` bytes into one buffer. */
  async readBytes(bytes: number): Promise<Uint8Array> {
    const pieces: Uint8Array[] = [];
    for await (const piece of this.readStream(bytes)) pieces.push(piece);
    return Buffer.concat(pieces);
  }

  /** Decrypts the next `bytes` bytes in pieces. The caller must consume all of them before the next call. */
  async *readStream(bytes: number): AsyncGenerator<Uint8Array> {
    for (let remaining = bytes; remaining > 0;) {
      if (this.#plaintext.length === 0) await this.#decrypt();
      const piece = this.#plaintext.subarray(0, remaining);
      this.#plaintext = this.#plaintext.subarray(piece.length);
      remaining -= piece.length;
      yield piece;
    }
  }

  async #decrypt(): Promise<void> {
    if (this.#ciphertext.length === 0) {
      const piece = await this.#pieces.next();
      if (piece.done === true) throw malformed("it is truncated");
      this.#ciphertext = piece.value;
    }
    this.#plaintext = this.#decipher.update(this.#ciphertext.subarray(0, decryptStepBytes));
    this.#ciphertext = this.#ciphertext.subarray(decryptStepBytes);
  }

  /** Releases the encrypted stream. */
  async close(): Promise<void> {
    await this.#pieces.return?.();
  }
}

function malformed(reason: string): CodedError {
  return new CodedError(
    "MALFORMED_EMBARGO",
    `the decrypted content of the embargo is malformed: ${reason}`,
  );
}
