import {
  CodedError,
  type Digest,
  fail,
  limits,
  ok,
  type Result,
} from "../../../core/base/index.ts";
import { sha256Text } from "../../../core/crypto/index.ts";
import {
  type BlobStore,
  BucketError,
  DiskFullError,
  type SizedBlob,
  StorageError,
} from "../../../io/ports/index.ts";
import { suspectsPerPage } from "../../shared/api/index.ts";
import { enforceMinimumRate } from "../../shared/http/index.ts";

/** Uploads at a time, one per client. */
const uploadsMax = 16;
/** A slower upload loses its slot. */
const minimumRate = { bytesPerMs: 4, lagMs: 10_000 };

/** Accepts the content of suspects. It needs no signature: the digest decides, and no other blob is accepted. */
export class Resupply {
  readonly #blobs: BlobStore;
  /** Bound: `uploadsMax`. */
  readonly #clients = new Set<string>();

  constructor(blobs: BlobStore) {
    this.#blobs = blobs;
  }

  async suspects(after: Digest | undefined): Promise<readonly SizedBlob[]> {
    const page: SizedBlob[] = [];
    for await (const blob of this.#blobs.suspects.all(after))
      if (page.push(blob) === suspectsPerPage) break;
    return page;
  }

  /** Error codes: NOT_FOUND, BUSY, MALFORMED, BLOB_CORRUPT, TAKEN_DOWN, DISK_FULL, TOO_SLOW. */
  async receive(
    digest: Digest,
    client: string,
    content: AsyncIterable<Uint8Array>,
  ): Promise<Result<object>> {
    const size = this.#blobs.suspects.size(digest);
    if (size === undefined)
      return this.#blobs.has(digest)
        ? ok({})
        : fail("NOT_FOUND", `this host does not need blob ${digest}`);
    if (this.#clients.has(client) || this.#clients.size >= uploadsMax)
      return fail("BUSY", "this host is receiving other content; try again later");
    this.#clients.add(client);
    try {
      await this.#store({ digest, size }, client, enforceMinimumRate(content, minimumRate));
      return this.#blobs.has(digest)
        ? ok({})
        : fail("MALFORMED", `blob ${digest} has ${size} bytes`);
    } catch (error) {
      return asFault(error);
    } finally {
      this.#clients.delete(client);
    }
  }

  async #store(blob: SizedBlob, client: string, content: AsyncIterable<Uint8Array>): Promise<void> {
    if (blob.size > limits.packedBlobBytesMax) {
      const partial = { ...blob, offset: 0, by: `suspect${sha256Text(client).slice(0, 16)}` };
      try {
        await this.#blobs.putLarge(partial, content);
      } finally {
        await this.#blobs.removePartial(partial);
      }
      return;
    }
    const bytes = Buffer.alloc(blob.size);
    let length = 0;
    for await (const piece of content) {
      if (length + piece.length > blob.size) return;
      bytes.set(piece, length);
      length += piece.length;
    }
    if (length === blob.size) await this.#blobs.putSmall([{ digest: blob.digest, bytes }]);
  }
}

/** Rethrows failures of this host's storage, except for a full disk. */
function asFault(error: unknown): Result<never> {
  if (error instanceof StorageError && !(error instanceof DiskFullError)) throw error;
  if (error instanceof BucketError || !(error instanceof CodedError)) throw error;
  return fail(error.code, error.message);
}
