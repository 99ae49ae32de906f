import { type Digest, equalBytes, limits, type Result } from "../../../../core/base/index.ts";
import { chunksDigest, type Leaf } from "../../../../core/mirror/index.ts";
import { askBytes, type BulkItem, ServerError, stallMs } from "../../../shared/http/index.ts";
import { ChunkSums } from "./chunk-sums.ts";
import { fetchBulk } from "./fetch-bulk.ts";
import { isBlob } from "./is-blob.ts";
import { type BlobSink, fill } from "./large-blob.ts";
import { type Lie, type PoolOptions, ServerPool, smallHedgeMs, wrong } from "./server-pool.ts";

const doubtsKept = 64;
const done: Result<undefined> = { ok: true, value: undefined };

/** Whether the bytes match the first digests of a chunk list. */
function areChunks(bytes: Uint8Array, list: Uint8Array): boolean {
  const sums = new ChunkSums();
  sums.update(bytes);
  const made = sums.list();
  return equalBytes(made, list.subarray(0, made.length));
}

/** A large file whose leaf commits to a list of chunk digests. */
export type ChunkedFile = Extract<Leaf, { kind: "file" }> & { readonly chunks: Digest };

/** Fetches content by digest from untrusted servers, and verifies it before it returns it. */
export class ContentClient {
  protected readonly pool: ServerPool;
  /**
   * File → servers whose bytes do not match its chunk list. Bound: `doubtsKept` (64) files, each with at most the
   * configured servers; the oldest is dropped, and a judgement removes its file.
   */
  readonly #doubted = new Map<Digest, Set<string>>();

  constructor(options: PoolOptions) {
    this.pool = new ServerPool(options);
  }

  get servers(): readonly string[] {
    return this.pool.servers;
  }

  /** The newest lies that servers told this client. */
  get lies(): readonly Lie[] {
    return this.pool.lies;
  }

  /** The servers in the order in which they are asked. `isAvoided` marks those that lied or failed. */
  get standings(): readonly { readonly url: string; readonly isAvoided: boolean }[] {
    return this.pool.order.map((url) => ({ url, isAvoided: this.pool.isAvoided(url) }));
  }

  /** Ranks these servers last, because they lied to an earlier client. */
  distrust(servers: Iterable<string>): void {
    this.pool.distrust(servers);
  }

  /** Fetches many small blobs. Yields each verified blob, in no particular order. */
  smallBlobs(digests: Iterable<Digest>): AsyncGenerator<BulkItem> {
    return fetchBulk(this.pool, "blobs", digests);
  }

  /** Fetches the SHA-256 of each chunk of a file, 32 bytes each, and checks the list against the file's leaf. */
  chunkList(file: ChunkedFile): Promise<Uint8Array> {
    const bytes = 32 * Math.ceil(file.size / limits.blobChunkBytes);
    return this.pool.first<Uint8Array>(
      `the chunks of ${file.digest.slice(0, 16)}…`,
      async (server) => {
        const url = `${server}/.smalti/v1/blobs/${file.digest}/chunks`;
        const list = new Uint8Array(await askBytes(url, bytes, { timeoutMs: this.pool.timeoutMs }));
        if (list.length === bytes && chunksDigest(list) === file.chunks)
          return { ok: true, value: list };
        // The publisher chose the digest of the list. It may be wrong although the server is honest.
        throw new ServerError(url, 404, "OTHER_CHUNKS", "its list of chunks is not the tree's");
      },
    );
  }

  /** Fetches consecutive chunks of a file and verifies each. */
  chunks(
    file: ChunkedFile,
    list: Uint8Array,
    { first, count }: { readonly first: number; readonly count: number },
  ): Promise<Uint8Array> {
    const start = first * limits.blobChunkBytes;
    const end = Math.min(file.size, (first + count) * limits.blobChunkBytes);
    return this.pool.first<Uint8Array>(`a part of ${file.digest.slice(0, 16)}…`, async (server) => {
      const url = `${server}/.smalti/blob/sha256/${file.digest}`;
      const headers = { range: `bytes=${start}-${end - 1}` };
      const { timeoutMs } = this.pool;
      const pace = this.pool.firstTryOf(server);
      const deadlineMs = this.pool.msFor(end - start);
      const bytes = await askBytes(url, end - start, { headers, timeoutMs, deadlineMs, pace });
      if (bytes.length < end - start)
        throw new ServerError(url, 200, "CUT_SHORT", `only ${bytes.length} bytes came`);
      if (areChunks(bytes, list.subarray(32 * first))) return { ok: true, value: bytes };
      this.#doubt(file.digest, server);
      throw new ServerError(url, 206, "OTHER_CHUNKS", "the bytes are not those in the list");
    });
  }

  /**
   * Notes that a server's bytes differ from the chunk list. The list is the publisher's word, and publisher and server
   * may collude. Hence the server counts as a liar only once the list proves to match the whole file.
   */
  #doubt(digest: Digest, server: string): void {
    const doubted = this.#doubted.get(digest) ?? new Set();
    this.#doubted.set(digest, doubted.add(server));
    for (const oldest of this.#doubted.keys())
      if (this.#doubted.size > doubtsKept) this.#doubted.delete(oldest);
  }

  /** Judges the doubted servers after the whole file was assembled. If it is right, so is its list: they lied. */
  judgeChunks(digest: Digest, isRight: boolean): void {
    const detail = `a part of blob ${digest.slice(0, 16)}… has the wrong content`;
    const doubted = this.#doubted.get(digest) ?? [];
    this.#doubted.delete(digest);
    if (isRight) for (const server of doubted) this.pool.lie(server, "WRONG_BYTES", detail);
  }

  /** Fetches a blob of at most one chunk by its public path, and verifies it. */
  small(digest: Digest, url: string): Promise<Uint8Array> {
    const get = async (server: string): Promise<Result<Uint8Array>> => {
      const bytes = await askBytes(`${server}${url}`, limits.blobChunkBytes, {
        timeoutMs: this.pool.timeoutMs,
        deadlineMs: this.pool.msFor(limits.blobChunkBytes),
      });
      return isBlob(bytes, digest)
        ? { ok: true, value: bytes }
        : wrong(`${url} does not match the certified content`);
    };
    return this.pool.first(`blob ${digest.slice(0, 16)}…`, get, { url, hedgeMs: smallHedgeMs });
  }

  /**
   * Streams a large blob into `sink`, starting after what the sink already has. Resolves once the digest of the whole
   * blob is verified. Resets the sink if the content is wrong.
   */
  async large(
    blob: { readonly digest: Digest; readonly size: number },
    sink: BlobSink,
  ): Promise<void> {
    await this.pool.first<undefined>(`blob ${blob.digest.slice(0, 16)}…`, async (server) => {
      // Another server may have left wrong bytes. Blame this server only after it sent the whole blob.
      if ((await sink.offset()) > 0 && (await this.#fetchRest(server, blob, sink)) === undefined)
        return done;
      await sink.reset();
      const fault = await this.#fetchRest(server, blob, sink);
      if (fault === undefined) return done;
      await sink.reset();
      return wrong(fault);
    });
  }

  /** Fetches the rest of a blob from one server. Returns what is wrong with the whole, or `undefined`. */
  async #fetchRest(
    server: string,
    blob: { readonly digest: Digest; readonly size: number },
    sink: BlobSink,
  ): Promise<string | undefined> {
    const hash = await sink.hash();
    const pace = this.pool.firstTryOf(server) ?? { bytesPerMs: this.pool.pace, lagMs: stallMs };
    const fault = await fill(server, blob, { sink, hash, pace });
    if (fault !== undefined || hash.digest("hex") === blob.digest) return fault;
    return `blob ${blob.digest.slice(0, 16)}… has the wrong content`;
  }
}
