import { CodedError, type Digest, limits } from "../../../core/base/index.ts";
import { sha256 } from "../../../core/crypto/index.ts";
import { BlobError, type BlobStore, StorageError } from "../../../io/ports/index.ts";
import { forEachConcurrent } from "../../shared/async/index.ts";
import {
  type Attempt,
  type Bandwidth,
  type BulkItem,
  enforceMinimumRate,
  failOver,
  lowestRate,
  PeerBackoff,
  readAll,
  ServerError,
  sendRequest,
  withBandwidth,
} from "../../shared/http/index.ts";
import { probeSource, type SizedFile } from "../content/index.ts";
import type { Log } from "../telemetry/index.ts";
import type { StaticMirrors } from "./static-mirrors.ts";
import { fileUrl, timeoutMs } from "./static-requests.ts";

const concurrentFiles = 8;
/** A mirror is left alone after this many wrong or missing files in a row. A few are normal during an rsync. */
const missesMax = 16;

interface SourceDeps {
  readonly mirrors: StaticMirrors;
  /** The hosts that have the same content. A mirror is left alone if one of them is much faster. */
  readonly hosts: () => readonly string[];
  readonly blobs: BlobStore;
  readonly bandwidth: Bandwidth;
  readonly onBytes: (source: string, bytes: number) => void;
  readonly log: Log;
}

/** Downloads files from static mirrors by path. It stores only bytes that match their digest. */
export class StaticDownloader {
  readonly #deps: SourceDeps;
  readonly #backoff = new PeerBackoff({ firstMs: 30_000, longestMs: 3_600_000 });

  constructor(deps: SourceDeps) {
    this.#deps = deps;
  }

  /** Tries each mirror once, in the listed order. Rejects only with errors of the store. */
  async fetch(files: readonly SizedFile[]): Promise<void> {
    const { mirrors, blobs, bandwidth, log } = this.#deps;
    await mirrors.whenAudited();
    for (const url of mirrors.urls) {
      if (this.#backoff.has(url) || mirrors.signal.aborted) continue;
      const wanted = files.filter((file) => !blobs.has(file.digest) && mirrors.isSource(url, file));
      await withBandwidth(bandwidth, () => this.#fetchUnlessSlow(url, wanted)).catch(
        (error: unknown) => {
          if (error instanceof StorageError) throw error;
          this.#backoff.recordFailure(url);
          log.debug({ source: url, reason: String(error) }, "content: source failed");
        },
      );
    }
  }

  async #fetchUnlessSlow(url: string, files: readonly SizedFile[]): Promise<void> {
    const { mirrors, blobs, hosts } = this.#deps;
    function* missing(): Generator<readonly [Digest, number]> {
      for (const { digest, size } of files) if (!blobs.has(digest)) yield [digest, size];
    }
    const { winner, errors } = await failOver([url], {
      // The caller fetches from the hosts afterwards.
      request: async (party, attempt) =>
        party === url && attempt.progress.locally(() => this.#fetchFrom(url, files, attempt)),
      probe: (host, attempt) => probeSource(host, missing(), attempt),
      reserves: hosts().filter((host) => host !== url),
      stallMs: timeoutMs,
      isFinal: (error) => error instanceof StorageError,
      signal: mirrors.signal,
    });
    if (winner?.party !== url)
      throw errors.get(url) ?? new CodedError("TOO_SLOW", "a host is much faster");
  }

  async #fetchFrom(url: string, files: readonly SizedFile[], attempt: Attempt): Promise<void> {
    const small: BulkItem[] = [];
    let misses = 0;
    try {
      await forEachConcurrent(files, concurrentFiles, async (file) => {
        const isRight = await this.#download(fileUrl(url, file), file, { small, attempt }).catch(
          (error: unknown) => {
            if (error instanceof ServerError || error instanceof BlobError) return false;
            throw error;
          },
        );
        if (isRight) this.#deps.onBytes(url, file.size);
        misses = isRight ? 0 : misses + 1;
        if (misses >= missesMax)
          throw new CodedError("WRONG_BYTES", "many files are wrong or missing");
      });
    } finally {
      if (!this.#deps.mirrors.signal.aborted) await this.#deps.blobs.putSmall(small);
    }
  }

  /** Stores a large file, or adds a small one to `small`. Returns whether it was right. */
  async #download(
    url: string,
    { digest, size }: SizedFile,
    { small, attempt }: { readonly small: BulkItem[]; readonly attempt: Attempt },
  ): Promise<boolean> {
    const { blobs } = this.#deps;
    const { body, headers } = await sendRequest(url, { timeoutMs, ...attempt });
    try {
      if (Number(headers["content-length"] ?? size) !== size) return false;
      const pieces = enforceMinimumRate(body, lowestRate);
      if (size > limits.packedBlobBytesMax) {
        const partial = { digest, size, offset: 0, by: "static" };
        return await blobs.putLarge(partial, pieces).finally(() => blobs.removePartial(partial));
      }
      const bytes = await readAll(pieces, size, url);
      if (sha256(bytes) !== digest) return false;
      small.push({ digest, bytes });
      return true;
    } finally {
      body.destroy();
    }
  }
}
