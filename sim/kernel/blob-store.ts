import { Readable } from "node:stream";
import { crc32 } from "node:zlib";
import { type Digest, limits } from "../../src/core/base/index.ts";
import { sha256 } from "../../src/core/crypto/index.ts";
import { BlobError, type BlobStore, type PartialBlob } from "../../src/io/ports/index.ts";

const chunkBytes = limits.blobChunkBytes;

/** A blob store in memory. Complete blobs survive every crash. */
export class SimBlobStore implements BlobStore {
  readonly #blobs = new Map<Digest, Uint8Array>();
  /** `digest.by` → the bytes of an incomplete blob so far. `by` distinguishes concurrent writes of one blob. */
  readonly #partial = new Map<string, Uint8Array>();
  readonly #hidden = new Map<Digest, Uint8Array>();
  readonly erasure: BlobStore["erasure"] = {
    // Simulated worlds have no takedowns.
    refuse: () => undefined,
    removePartials: async () => undefined,
    hide: (digest) => move(digest, this.#blobs, this.#hidden),
    restore: (digest) => move(digest, this.#hidden, this.#blobs),
    erase: async (digests) => {
      for (const digest of digests) this.#hidden.delete(digest);
      return new Set();
    },
  };

  readonly space: BlobStore["space"] = {
    availableBytes: Number.POSITIVE_INFINITY,
    hasRefused: false,
    writeError: undefined,
    problem: undefined,
    check: async () => undefined,
    dispose: async () => undefined,
    prioritise: () => undefined,
    report: () => undefined,
  };

  /** Memory is never damaged. */
  readonly suspects: BlobStore["suspects"] = {
    onAdded: () => undefined,
    add: () => undefined,
    probe: async () => undefined,
    scrub: async () => undefined,
    size: () => undefined,
    all: () => Readable.from([]),
    recheck: async (digest) => this.has(digest),
  };

  state(digest: Digest): ReturnType<BlobStore["state"]> {
    if (this.has(digest)) return "stored";
    return this.#hidden.has(digest) ? "withheld" : undefined;
  }

  has(digest: Digest): boolean {
    return this.#blobs.has(digest);
  }

  size(digest: Digest): number | undefined {
    return this.#blobs.get(digest)?.length;
  }

  async putSmall(
    blobs: readonly { readonly digest: Digest; readonly bytes: Uint8Array }[],
  ): Promise<void> {
    for (const { digest, bytes } of blobs) this.#store(digest, bytes);
  }

  #store(digest: Digest, bytes: Uint8Array): void {
    if (sha256(bytes) !== digest)
      throw new BlobError("BLOB_CORRUPT", digest, `the bytes are not blob ${digest}`);
    this.#blobs.set(digest, bytes);
  }

  async partialSize(digest: Digest, by = ""): Promise<number> {
    return this.#partial.get(`${digest}.${by}`)?.length ?? 0;
  }

  async putLarge(
    { digest, size, offset, by = "" }: PartialBlob,
    content: AsyncIterable<Uint8Array>,
  ): Promise<boolean> {
    if (this.has(digest)) return true;
    const key = `${digest}.${by}`;
    const before = this.#partial.get(key)?.subarray(0, size) ?? new Uint8Array(0);
    if (offset > before.length) throw new Error(`only ${before.length} bytes are stored`);
    const pieces = [before.subarray(0, offset)];
    for await (const piece of content) pieces.push(Uint8Array.from(piece));
    const bytes = Buffer.concat(pieces);
    this.#partial.set(key, bytes);
    if (bytes.length < size) return false;
    this.#partial.delete(key);
    this.#store(digest, bytes);
    return true;
  }

  async putPart(
    { digest, offset, by = "" }: PartialBlob,
    pieces: readonly Uint8Array[],
  ): Promise<void> {
    const bytes = Buffer.concat(pieces);
    const key = `${digest}.${by}`;
    const before = this.#partial.get(key) ?? new Uint8Array(0);
    const after = Buffer.alloc(Math.max(before.length, offset + bytes.length));
    after.set(before);
    after.set(bytes, offset);
    this.#partial.set(key, after);
  }

  async removePartial({ digest, by = "" }: Pick<PartialBlob, "digest" | "by">): Promise<void> {
    this.#partial.delete(`${digest}.${by}`);
  }

  async readPart(
    { digest, by = "" }: Pick<PartialBlob, "digest" | "by">,
    start: number,
    buffer: Uint8Array,
  ): Promise<Uint8Array | undefined> {
    return this.#partial.get(`${digest}.${by}`)?.subarray(start, start + buffer.length);
  }

  async read(digest: Digest): Promise<Uint8Array> {
    const bytes = this.#blobs.get(digest);
    if (bytes === undefined)
      throw new BlobError("BLOB_MISSING", digest, `blob ${digest} is not stored`);
    return bytes;
  }

  async *readMany(
    digests: readonly Digest[],
  ): AsyncGenerator<{ readonly digest: Digest; readonly bytes: Uint8Array }> {
    for (const digest of digests) {
      const bytes = this.#blobs.get(digest);
      if (bytes !== undefined) yield { digest, bytes };
    }
  }

  async sums(
    digest: Digest,
  ): Promise<{ readonly chunkBytes: number; readonly sums: Uint8Array } | undefined> {
    const bytes = this.#blobs.get(digest);
    if (bytes === undefined || bytes.length <= limits.packedBlobBytesMax) return undefined;
    const sums = Buffer.alloc(4 * Math.ceil(bytes.length / chunkBytes));
    for (let offset = 0; offset < bytes.length; offset += chunkBytes)
      sums.writeUInt32BE(
        crc32(bytes.subarray(offset, offset + chunkBytes)),
        (4 * offset) / chunkBytes,
      );
    return { chunkBytes, sums };
  }

  async *stream(digest: Digest, start: number, end: number): AsyncGenerator<Uint8Array> {
    const bytes = await this.read(digest);
    for (let offset = start; offset < end; offset += chunkBytes)
      yield bytes.subarray(offset, Math.min(end, offset + chunkBytes));
  }

  lend(
    digest: Digest,
    { start, end }: { readonly start: number; readonly end: number },
  ): AsyncGenerator<Uint8Array> {
    return this.stream(digest, start, end);
  }

  async *all(after = ""): AsyncGenerator<{ readonly digest: Digest; readonly size: number }> {
    for (const [digest, { length: size }] of [...this.#blobs].sort())
      if (digest > after) yield { digest, size };
  }

  async remove(digests: readonly Digest[]): Promise<void> {
    for (const digest of digests) this.#blobs.delete(digest);
  }

  async compact(): Promise<number> {
    return 0;
  }

  async close(): Promise<void> {
    this.#partial.clear();
  }

  clear(): void {
    this.#blobs.clear();
  }

  /** Copies all complete blobs of another store into this one. */
  takeOver(other: SimBlobStore): void {
    for (const [digest, bytes] of other.#blobs) this.#blobs.set(digest, bytes);
  }
}

function move(digest: Digest, from: Map<Digest, Uint8Array>, to: Map<Digest, Uint8Array>): void {
  const bytes = from.get(digest);
  if (bytes !== undefined) to.set(digest, bytes);
  from.delete(digest);
}
