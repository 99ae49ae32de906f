import { BoundedMap, type Digest, limits, ok, type Result } from "../../../../core/base/index.ts";
import { sha256 } from "../../../../core/crypto/index.ts";
import { chunksDigest } from "../../../../core/mirror/index.ts";
import { chunksEndpoint, urlAt } from "../../../shared/api/index.ts";
import { type Attempt, type BulkItem, ServerError } from "../../../shared/http/index.ts";
import { discardSample } from "../../../shared/transfer/index.ts";
import { fetchBulk, fetchMedium } from "./fetch-bulk.ts";
import { type ChunkedFile, convictSuspects, fetchChunks } from "./fetch-chunks.ts";
import { type BlobSink, downloadRemainder } from "./large-blob.ts";
import {
  invalidResponse,
  type Lie,
  NoHonestServerError,
  type PoolOptions,
  ServerPool,
  smallHedgeMs,
} from "./server-pool.ts";
import { streamChunks } from "./stream-chunks.ts";

/** A smaller file is not worth the round trip for its chunk list. */
const dividedBytesMin = 8 * 1024 * 1024;
const suspectFilesMax = 64;

interface SizedBlob {
  readonly digest: Digest;
  readonly size: number;
}

/** An attempt, and where it writes. */
interface Target extends Attempt {
  readonly sink: BlobSink;
}

/** The servers of a client. The library does not export them. */
export function poolOf(client: ContentClient): ServerPool {
  // Brackets give access to the protected member.
  return client["pool"];
}

/** Tells a client that `TREE/path` has this content, which spares it a search in static mirrors. */
export function locateContent(client: ContentClient, digest: Digest, path: string): void {
  poolOf(client).sources.hints.addFile(digest, path);
}

/** Fetches content by digest from untrusted servers, and verifies it before it returns it. */
export class ContentClient {
  /** The servers, ranked by their behaviour. */
  protected readonly pool: ServerPool;
  /**
   * File → servers whose bytes do not match its chunk list. An entry has at most the configured servers, and
   * `judgeChunks` removes it.
   */
  readonly #suspects = new BoundedMap<Digest, Set<string>>(suspectFilesMax, "oldest");

  constructor(options: PoolOptions) {
    this.pool = new ServerPool(options);
  }

  /** The servers' base URLs, in the configured order. */
  get servers(): readonly string[] {
    return this.pool.servers;
  }

  /** The most recent responses that failed verification; at most 256. */
  get lies(): readonly Lie[] {
    return this.pool.lies;
  }

  /**
   * The servers in the order in which they are tried. `isAvoided` marks those that sent invalid data or failed
   * recently.
   */
  get standings(): readonly { readonly url: string; readonly isAvoided: boolean }[] {
    return this.pool.order.map((url) => ({ url, isAvoided: this.pool.isAvoided(url) }));
  }

  /** Ranks these servers last, for example because they sent invalid data to an earlier client. */
  distrust(servers: Iterable<string>): void {
    this.pool.distrust(servers);
  }

  /** Fetches many small blobs. Yields each verified blob, in no particular order. */
  smallBlobs(digests: Iterable<Digest>): AsyncGenerator<BulkItem> {
    return fetchBulk(this.pool, "blobs", digests);
  }

  /**
   * Fetches many blobs of up to 4 MiB in few requests. `sizes` maps their digests to their sizes. Yields each verified
   * blob, in no particular order. It may omit any of them, so fetch the rest with {@link large}.
   */
  mediumBlobs(sizes: ReadonlyMap<Digest, number>): AsyncGenerator<BulkItem> {
    return fetchMedium(this.pool, sizes);
  }

  /** Fetches the SHA-256 of each chunk of a file, 32 bytes each, and checks the list against the file's leaf. */
  chunkList(file: ChunkedFile): Promise<Uint8Array> {
    const bytes = 32 * Math.ceil(file.size / limits.blobChunkBytes);
    return this.pool.first<Uint8Array>(
      `the chunks of ${file.digest.slice(0, 16)}…`,
      async (server, signal, progress) => {
        const params = { digest: file.digest, bytes };
        progress.expect(bytes);
        const options = {
          ...this.pool.limits,
          signal,
          progress,
          onProgress: this.pool.timeRequest(server),
        };
        const list = new Uint8Array(await this.pool.sources.of(server).chunkList(params, options));
        if (list.length === bytes && chunksDigest(list) === file.chunks)
          return { ok: true, value: list };
        // The publisher chose the digest of the list. It may be wrong although the server is honest.
        throw new ServerError(
          urlAt(server, chunksEndpoint, params),
          404,
          "OTHER_CHUNKS",
          "its chunk list does not match the tree",
        );
      },
    );
  }

  /**
   * Fetches `count` consecutive chunks of a file, starting at chunk `first`, and verifies each against `list` from
   * {@link chunkList}.
   */
  async chunks(
    file: ChunkedFile,
    list: Uint8Array,
    { first, count }: { readonly first: number; readonly count: number },
  ): Promise<Uint8Array> {
    const onMismatch = (server: string): void => this.#addSuspect(file.digest, server);
    const chunks: Uint8Array[] = [];
    const onChunk = (bytes: Uint8Array): void => void chunks.push(bytes);
    await fetchChunks(this.pool, { file, list, first, count, onChunk, onMismatch });
    return Buffer.concat(chunks);
  }

  /**
   * Records that a server's bytes differ from the chunk list. The publisher chose the list, and may collude with a
   * server. So the server counts as dishonest only once the list proves to match the whole file.
   */
  #addSuspect(digest: Digest, server: string): void {
    const suspects = this.#suspects.get(digest) ?? new Set();
    this.#suspects.set(digest, suspects.add(server));
  }

  /**
   * Call this after assembling a file from {@link chunks}, with whether it matched its digest. If so, its chunk list is
   * correct too, and the servers whose bytes differed from the list are recorded as dishonest.
   */
  judgeChunks(digest: Digest, isRight: boolean): void {
    const suspects = this.#suspects.get(digest) ?? [];
    this.#suspects.delete(digest);
    if (isRight) convictSuspects(this.pool, digest, suspects);
  }

  /**
   * Fetches a blob of at most one chunk (`blobChunkBytes`) from the URL path `url`, and verifies it against `digest`.
   */
  small(digest: Digest, url: string): Promise<Uint8Array> {
    const get = async (
      server: string,
      signal: AbortSignal,
      progress: Attempt["progress"],
    ): Promise<Result<Uint8Array>> => {
      const bytes = await this.pool.sources.of(server).small(
        { digest, url },
        {
          ...this.pool.limits,
          signal,
          progress,
        },
      );
      return sha256(bytes) === digest
        ? { ok: true, value: bytes }
        : invalidResponse(`${url} does not match the certified content`);
    };
    return this.pool.first(`blob ${digest.slice(0, 16)}…`, get, { url, hedgeMs: smallHedgeMs });
  }

  /**
   * Streams a large blob into `sink`, resuming after the bytes that the sink already has. Resolves once the digest of
   * the whole blob is verified; until then, the bytes in the sink are unverified. Resets the sink if the content is
   * wrong.
   */
  async large(
    blob: { readonly digest: Digest; readonly size: number; readonly chunks?: Digest | undefined },
    sink: BlobSink,
  ): Promise<void> {
    const { digest, size, chunks } = blob;
    if (chunks !== undefined && size >= dividedBytesMin && this.pool.distantSources.length > 1) {
      const file = { kind: "file", executable: false, digest, size, chunks } as const;
      if (await this.#fetchFromSeveral(file, sink)) return;
    }
    const probe = async (server: string, attempt: Attempt): Promise<void> => {
      const range = { start: 0, end: size, isBorrowed: true };
      const source = this.pool.sources.of(server);
      await discardSample(await source.range(blob, range, { ...this.pool.limits, ...attempt }));
    };
    const fetch = (mayYield: boolean): Promise<boolean> =>
      this.pool.first<boolean>(
        `blob ${digest.slice(0, 16)}…`,
        (server, signal, progress) =>
          this.#fetchWhole(server, blob, { sink, signal, progress, mayYield }),
        { probe },
      );
    if (!(await fetch(true))) await fetch(false);
  }

  /**
   * Completes a blob from one server. It is blamed only if it has sent all of it, because another may have left wrong
   * bytes. With `mayYield`, it returns false in that case, so that another server starts again.
   */
  async #fetchWhole(
    server: string,
    blob: SizedBlob,
    { mayYield, ...target }: Target & { readonly mayYield: boolean },
  ): Promise<Result<boolean>> {
    const { sink, progress } = target;
    const isResumed = (await sink.offset()) > 0;
    const fault = await this.#fetchRest(server, blob, target);
    if (fault === undefined) return ok(true);
    await progress.locally(() => sink.reset());
    if (!isResumed) return invalidResponse(fault);
    if (!mayYield) return this.#fetchWhole(server, blob, { ...target, mayYield });
    this.pool.rememberLate(server);
    return ok(false);
  }

  /**
   * Fetches the rest of a file from several servers at once. Returns whether the file is complete and verified. If not,
   * the publisher's chunk list may be wrong, and a single server must send the remainder.
   */
  async #fetchFromSeveral(file: ChunkedFile, sink: BlobSink): Promise<boolean> {
    try {
      const list = await this.chunkList(file);
      const start = await sink.offset();
      if (start >= file.size) return false;
      const range = { file, list, start, end: file.size, hashBefore: await sink.hash() };
      for await (const piece of streamChunks(this.pool, range)) await sink.write(piece);
      return true;
    } catch (error) {
      if (error instanceof NoHonestServerError) return false;
      throw error;
    }
  }

  /** Fetches the rest of a blob from one server. Returns what is wrong with the complete blob, or `undefined`. */
  async #fetchRest(
    server: string,
    blob: SizedBlob,
    { sink, ...attempt }: Target,
  ): Promise<string | undefined> {
    const hash = await attempt.progress.locally(() => sink.hash());
    const transfer = { ...this.pool.limits, ...attempt };
    const source = this.pool.sources.of(server);
    const isWhole = (await sink.offset()) === 0;
    const fault = await downloadRemainder(server, blob, { source, sink, hash, limits: transfer });
    const received = hash.digest("hex") as Digest;
    if (fault !== undefined || received === blob.digest) return fault;
    if (isWhole) await source.refuseIfLate(blob.digest, received);
    return `blob ${blob.digest.slice(0, 16)}… has the wrong content`;
  }
}
