import { createCipheriv, createDecipheriv } from "node:crypto";
import {
  bigEndian,
  CodedError,
  type Digest,
  readBigEndian,
  toHex,
} from "../../../core/base/index.ts";

/**
 * The content of an embargo: one stream of bytes, encrypted with AES-256 in counter mode. It begins with the number of
 * contents and the digest and size of each, and they follow one another. A key encrypts one stream only.
 */
export interface Content {
  readonly digest: Digest;
  /** Bytes. */
  readonly size: number;
}

const algorithm = "aes-256-ctr";
const start: Uint8Array = new Uint8Array(16);
const [countBytes, digestBytes, sizeBytes] = [4, 32, 6];
const entryBytes = digestBytes + sizeBytes;

/** Length of the stream with these contents. */
export function sealedBytes(contents: readonly Content[]): number {
  return contents.reduce((sum, { size }) => sum + entryBytes + size, countBytes);
}

/** Encrypts contents, which `read` returns. */
export async function* sealing(
  key: Uint8Array,
  contents: readonly Content[],
  read: (content: Content) => AsyncIterable<Uint8Array>,
): AsyncGenerator<Uint8Array> {
  const cipher = createCipheriv(algorithm, key, start);
  const head = contents.flatMap(({ digest, size }) => [
    Buffer.from(digest, "hex"),
    bigEndian(size, sizeBytes),
  ]);
  yield cipher.update(Buffer.concat([bigEndian(contents.length, countBytes), ...head]));
  for (const content of contents)
    for await (const piece of read(content)) yield cipher.update(piece);
}

/** Bytes that are decrypted at once. With more of them, new memory costs more than the cipher. */
const decryptedAtOnce = 128 * 1024;

/** Decrypts such a stream. The caller checks the digests. */
export class SealedReader {
  readonly #pieces: AsyncIterator<Uint8Array>;
  readonly #cipher: ReturnType<typeof createDecipheriv>;
  /** The rest of the last piece, and what of it is decrypted already. */
  #sealed: Uint8Array = new Uint8Array(0);
  #rest: Uint8Array = new Uint8Array(0);

  constructor(key: Uint8Array, pieces: AsyncIterable<Uint8Array>) {
    this.#cipher = createDecipheriv(algorithm, key, start);
    this.#pieces = pieces[Symbol.asyncIterator]();
  }

  /**
   * Yields what the stream contains: at most `most` contents. The caller reads each by {@link whole} or {@link next} before
   * it asks for the next one. Throws MALFORMED_EMBARGO.
   */
  async *contents(most: number): AsyncGenerator<Content> {
    const count = readBigEndian(await this.whole(countBytes));
    if (count > most) throw malformed(`it names ${count} contents`);
    const head = await this.whole(count * entryBytes);
    for (let at = 0; at < head.length; at += entryBytes) {
      const digest = toHex(head.subarray(at, at + digestBytes)) as Digest;
      yield { digest, size: readBigEndian(head.subarray(at + digestBytes, at + entryBytes)) };
    }
  }

  /** Reads the next bytes at once. */
  async whole(bytes: number): Promise<Uint8Array> {
    const pieces: Uint8Array[] = [];
    for await (const piece of this.next(bytes)) pieces.push(piece);
    return Buffer.concat(pieces);
  }

  /** Reads the next bytes. All must be read before the next call. */
  async *next(bytes: number): AsyncGenerator<Uint8Array> {
    for (let left = bytes; left > 0; ) {
      if (this.#rest.length === 0) await this.#decrypt();
      const taken = this.#rest.subarray(0, left);
      this.#rest = this.#rest.subarray(taken.length);
      left -= taken.length;
      yield taken;
    }
  }

  async #decrypt(): Promise<void> {
    if (this.#sealed.length === 0) {
      const piece = await this.#pieces.next();
      if (piece.done === true) throw malformed("it ends too early");
      this.#sealed = piece.value;
    }
    this.#rest = this.#cipher.update(this.#sealed.subarray(0, decryptedAtOnce));
    this.#sealed = this.#sealed.subarray(decryptedAtOnce);
  }

  /** Lets go of the encrypted stream. */
  async close(): Promise<void> {
    await this.#pieces.return?.();
  }
}

function malformed(why: string): CodedError {
  return new CodedError("MALFORMED_EMBARGO", `the publisher sealed something else: ${why}`);
}
