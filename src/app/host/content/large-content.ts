import type { IncomingMessage } from "node:http";
import { Readable } from "node:stream";
import { CodedError, type Digest } from "../../../core/base/index.ts";
import { BlobError, type BlobStore } from "../../../io/ports/index.ts";
import { askSums, overlapOf, type ReadLocal, statedOverlap } from "../../client/trees/index.ts";
import { ask, lent, type Reach, ServerError, steadily } from "../../shared/http/index.ts";
import type { Log } from "../telemetry/index.ts";
import { putSpliced } from "./splice-blob.ts";
import { type Patience, paceOf } from "./wanted.ts";

/** A change of more bytes is worth fetching from several sources at once. */
const closeBytes = 4 * 1024 * 1024;

/** A blob that is fetched alone, and a stored one that probably shares most of its bytes. */
interface Large {
  readonly digest: Digest;
  readonly size: number;
  readonly base: Digest | undefined;
  /** Owner of its unfinished file, if that is not the usual one. */
  readonly by?: string;
}

/** Bytes of a blob from `start` to `end`, exclusive. */
interface Part extends Patience {
  readonly start: number;
  readonly end: number;
}

const nameOf = (source: string, { digest, size }: Omit<Large, "base">): string =>
  `${digest} ${size} ${source}`;

/** Fetches large blobs, one request each. It resumes interrupted transfers, and fetches only what changed if it can. */
export class LargeContent {
  readonly #blobs: BlobStore;
  readonly #intake: Pick<BlobStore, "putLarge">;
  readonly #log: Log;
  readonly #onBytes: (source: string, bytes: number) => void;
  readonly #signal: AbortSignal;
  readonly #reach: Reach | undefined;
  /**
   * Transfers in progress. Bound: two per update that is being fetched or completed (`twoAtOnce`); ends with the
   * transfer.
   */
  readonly #coming = new Map<Digest, Promise<void>>();
  /**
   * Blob and source → transfer for an update that is not ordered yet. Bound: `fetchedMax` (8) of
   * `app/host/publishing/fetch-desk.ts`; ends with the transfer.
   */
  readonly #early = new Map<string, Promise<void>>();

  constructor(options: {
    readonly blobs: BlobStore;
    /** Stores whole blobs in the place of `blobs`. */
    readonly intake?: Pick<BlobStore, "putLarge">;
    readonly log: Log;
    readonly onBytes: (source: string, bytes: number) => void;
    readonly signal: AbortSignal;
    readonly reach?: Reach | undefined;
  }) {
    this.#reach = options.reach;
    this.#blobs = options.blobs;
    this.#intake = options.intake ?? options.blobs;
    this.#log = options.log;
    this.#onBytes = options.onBytes;
    this.#signal = options.signal;
  }

  /** Fetches a blob. If another call is fetching it already, waits for that one, and fetches only if it failed. */
  async fetch(source: string, blob: Large, patience: Patience): Promise<void> {
    await this.#early.get(nameOf(source, blob))?.catch((error: unknown) => {
      // A source that drips would take as long again.
      if (error instanceof CodedError && error.code === "TOO_SLOW") throw error;
    });
    return this.#alone(blob.digest, () => this.#load(source, blob, patience));
  }

  /**
   * Fetches a blob before its update is ordered. The source may cheat, so no other source's transfer waits for this one,
   * or continues its bytes.
   */
  async early(
    source: string,
    blob: Omit<Large, "base"> & { readonly by: string },
    timeoutMs: number,
  ): Promise<void> {
    const name = nameOf(source, blob);
    const running = this.#early.get(name);
    if (running !== undefined) return running;
    if (this.#blobs.has(blob.digest) || this.#coming.has(blob.digest)) return;
    // No two transfers share a partial file: one that ends would remove that of the other.
    const own = { ...blob, base: undefined, by: `${blob.by}size${blob.size}` };
    const load = async (): Promise<void> => {
      try {
        await this.#load(source, own, { timeoutMs });
      } finally {
        await this.#blobs.removePartial(own);
      }
    };
    const coming = load().finally(() => this.#early.delete(name));
    this.#early.set(name, coming);
    await coming;
  }

  /** Fetches a blob only if the source has all of it, and it differs little from its base. */
  fetchIfClose(source: string, blob: Large, patience: Patience): Promise<void> {
    const { digest, base } = blob;
    if (base === undefined) return Promise.resolve();
    return this.#alone(digest, async () => {
      const how = { ...patience, base, changedMax: closeBytes };
      await this.#fetchChanged(source, blob, how).catch((error: unknown) => {
        if (!(error instanceof ServerError) || error.status !== 404) throw error;
      });
    });
  }

  async #alone(digest: Digest, load: () => Promise<void>): Promise<void> {
    await this.#coming.get(digest)?.catch(() => undefined);
    if (this.#blobs.has(digest) || this.#coming.has(digest)) return;
    const coming = load().finally(() => this.#coming.delete(digest));
    this.#coming.set(digest, coming);
    await coming;
  }

  async #load(source: string, blob: Large, patience: Patience): Promise<void> {
    const { base, ...whole } = blob;
    const { digest, size, by } = whole;
    const offset = await this.#blobs.partialSize(digest, by);
    if (
      offset === 0 &&
      base !== undefined &&
      (await this.#fetchChanged(source, blob, { ...patience, base }))
    )
      return;
    const part = { ...patience, start: offset, end: size };
    const { body, from } = await this.#bytesFrom(source, blob, part);
    await this.#intake
      .putLarge({ ...whole, offset: from }, steadily(lent(body), paceOf(patience, "large")))
      .finally(() => body.destroy());
    this.#onBytes(source, size - from);
  }

  /**
   * Fetches only what differs from a stored blob. Returns false if nothing is shared, or if the source's checksums were
   * wrong. Rejects if the source has no checksums: it does not have the blob yet, and asking for the whole could still
   * succeed a moment later and transfer all of it.
   */
  async #fetchChanged(
    source: string,
    { digest, size }: { readonly digest: Digest; readonly size: number },
    {
      base,
      changedMax = size - 1,
      ...patience
    }: { readonly base: Digest; readonly changedMax?: number } & Patience,
  ): Promise<boolean> {
    const asked = { signal: this.#signal, ...patience, reach: this.#reach };
    const [sums, baseSize] = [await askSums(source, digest, asked), this.#blobs.size(base)];
    if (sums?.size !== size || baseSize === undefined) return false;
    const { prefix, suffix } =
      statedOverlap(sums, { digest: base, size: baseSize }) ??
      (await overlapOf(sums, { size: baseSize, read: intoOneRoom(this.#blobs, base) }));
    if (prefix + suffix === 0 || size - prefix - suffix > changedMax) return false;
    const end = size - suffix;
    const middle =
      end > prefix
        ? (await this.#bytesFrom(source, { digest, size }, { ...patience, start: prefix, end }))
            .body
        : Readable.from([]);
    try {
      const splice = { digest: base, prefix, suffix };
      await putSpliced(
        this.#blobs,
        { digest, size, offset: 0, splice },
        steadily(middle, paceOf(patience, "large")),
      );
      this.#onBytes(source, end - prefix);
      return true;
    } catch (error) {
      if (!(error instanceof BlobError)) throw error;
      this.#log.debug({ source, digest }, "content: the changed part did not fit the stored blob");
      return false;
    } finally {
      middle.destroy();
    }
  }

  /**
   * Requests the bytes of a blob from `start` to `end`. A source that ignores ranges sends all of it. A source that is
   * too slow is cut off, and the next one continues where it ended. The caller must destroy the body.
   */
  async #bytesFrom(
    source: string,
    { digest, size }: { readonly digest: Digest; readonly size: number },
    { start, end, timeoutMs, signal = this.#signal }: Part,
  ): Promise<{ readonly body: IncomingMessage; readonly from: number }> {
    const isPart = (start > 0 && start < size) || end < size;
    const headers: Record<string, string> = isPart ? { range: `bytes=${start}-${end - 1}` } : {};
    const { body, statusCode } = await ask(`${source}/.smalti/blob/sha256/${digest}`, {
      headers,
      ...{ timeoutMs, signal },
      reach: this.#reach,
    });
    return { body, from: isPart && statusCode === 206 ? start : 0 };
  }
}

/** Reads ranges of a blob, each into the memory of the one before. */
function intoOneRoom(blobs: BlobStore, digest: Digest): ReadLocal {
  let room = Buffer.alloc(0);
  return async (start, end) => {
    if (room.length < end - start) room = Buffer.allocUnsafe(end - start);
    let length = 0;
    for await (const piece of blobs.lend(digest, { start, end, isAhead: false })) {
      room.set(piece, length);
      length += piece.length;
    }
    return room.subarray(0, length);
  };
}
