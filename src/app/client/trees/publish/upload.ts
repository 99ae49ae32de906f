import { closeSync, openSync, readSync } from "node:fs";
import { open } from "node:fs/promises";
import { type Digest, InvariantError, isDigest, limits } from "../../../../core/base/index.ts";
import type { SignedUpdate } from "../../../../core/mirror/index.ts";
import { twoAtOnce } from "../../../shared/async/index.ts";
import {
  ask,
  askFields,
  bulkHeadBytes,
  drop,
  isNatural,
  rowsOf,
  ServerError,
  writeBulkHead,
} from "../../../shared/http/index.ts";
import type { EarlyFetches } from "./early-fetches.ts";
import { askSums, overlapOf, type ReadLocal } from "./overlap.ts";

/** Progress of an upload, in bytes that the writer has received and bytes that it needs. */
export interface PublishProgress {
  readonly phase: "upload" | "order" | "done";
  readonly doneBytes: number;
  readonly totalBytes: number;
  readonly writer: string;
}

/** Maximum size of a request with small files, including their headers. */
const bulkBytes = 8 * 1024 * 1024;
/** Milliseconds that a writer may take to make content durable, or to get an update ordered. */
export const settleMs = 120_000;

/** A writer that receives an upload, and the URL of the update there. */
interface Target {
  readonly writer: string;
  readonly url: string;
  readonly onLarge: (digest: Digest) => void;
  readonly signal: AbortSignal;
}

type Address = Pick<Target, "url" | "signal">;

/** Uploads one signed update and its content to a writer. A second writer gets all that it lacks. */
export class Upload {
  readonly #update: SignedUpdate;
  readonly #changes: Uint8Array;
  /** Bound: one call: one per local file; constant. */
  readonly #files: ReadonlyMap<Digest, string>;
  /** Bound: one call: one per changed large file; constant. */
  readonly #bases: ReadonlyMap<Digest, Digest>;
  readonly #onProgress: (progress: PublishProgress) => void;
  /**
   * Reusable buffers for batches: allocating one costs more than filling it. Bound: one call: two buffers of 8 MiB,
   * because two requests run at once.
   */
  readonly #rooms: Buffer[] = [];
  doneBytes = 0;

  constructor(options: {
    readonly update: SignedUpdate;
    readonly changes: Uint8Array;
    readonly files: ReadonlyMap<Digest, string>;
    readonly bases: ReadonlyMap<Digest, Digest>;
    readonly onProgress: ((progress: PublishProgress) => void) | undefined;
  }) {
    this.#update = options.update;
    this.#changes = options.changes;
    this.#files = options.files;
    this.#bases = options.bases;
    this.#onProgress = options.onProgress ?? (() => undefined);
  }

  /** `early` hears of large files that the writer has while the upload goes on. */
  async to(
    writer: string,
    {
      early,
      signal,
    }: { readonly early?: Pick<EarlyFetches, "received">; readonly signal: AbortSignal },
  ): Promise<void> {
    const base = `${writer}/.smalti/v1/updates`;
    const binary = { "content-type": "application/octet-stream" };
    const { state, writer: name } = await askFields(base, {
      method: "POST",
      body: this.#update.wire,
      headers: binary,
      signal,
    });
    if (state === "ordered") return;
    const url = `${base}/${this.#update.id}`;
    const stream = { "content-type": "application/vnd.smalti.stream" };
    if (state === "needs-changes") {
      await askFields(`${url}/changes`, {
        method: "PUT",
        body: this.#changes,
        headers: stream,
        timeoutMs: settleMs,
        signal,
      });
    }
    // Earlier releases do not say their name.
    const onLarge: Target["onLarge"] = (digest) => {
      if (typeof name === "string") early?.received(name, digest);
    };
    await this.#sendMissing({ url, writer, onLarge, signal });
    await askFields(`${url}/submit`, { method: "POST", signal });
    this.#onProgress({
      phase: "order",
      doneBytes: this.doneBytes,
      totalBytes: this.doneBytes,
      writer,
    });
  }

  /** Sends what the writer lacks, each content once. Gives up if the writer asks for anything else. */
  async #sendMissing(target: Target): Promise<void> {
    const { url, writer, signal } = target;
    const unsent = new Set(this.#files.keys());
    for (;;) {
      const answer = await askFields(`${url}/missing`, { signal });
      const missing = rowsOf(answer["missing"], limits.bulkDigestsMax).flatMap(
        ({ digest, size }) => (isDigest(digest) && isNatural(size) ? [{ digest, size }] : []),
      );
      if (missing.length === 0) return;
      if (!missing.every(({ digest }) => unsent.delete(digest)))
        throw new ServerError(
          writer,
          200,
          "INCOMPLETE",
          "the writer asks for content that it has received, or that is not in the update",
        );
      await this.#send(target, missing);
    }
  }

  async #send(target: Target, missing: readonly { digest: Digest; size: number }[]): Promise<void> {
    const { url, writer, onLarge, signal } = target;
    const totalBytes = this.doneBytes + missing.reduce((sum, { size }) => sum + size, 0);
    const report = (bytes: number): void => {
      this.doneBytes += bytes;
      this.#onProgress({ phase: "upload", doneBytes: this.doneBytes, totalBytes, writer });
    };
    const small = missing.filter(({ size }) => size <= limits.packedBlobBytesMax);
    await twoAtOnce(batches(small), async (batch) => {
      const room = this.#rooms.pop() ?? Buffer.allocUnsafeSlow(bulkBytes);
      const body = this.#bulk(batch, room);
      const headers = { "content-type": "application/vnd.smalti.stream" };
      await askFields(`${url}/blobs`, {
        method: "POST",
        body,
        headers,
        timeoutMs: settleMs,
        signal,
      });
      // Only after a success: after a failure the buffer may still be in transit.
      this.#rooms.push(room);
      report(batch.reduce((sum, { size }) => sum + size, 0));
    });
    const large = missing.filter(({ size }) => size > limits.packedBlobBytesMax);
    await twoAtOnce(large, async (blob) => {
      await this.#sendLarge(target, blob, report);
      onLarge(blob.digest);
    });
  }

  #file(digest: Digest): string {
    const file = this.#files.get(digest);
    if (file === undefined) throw new InvariantError(`no local file has the content ${digest}`);
    return file;
  }

  #bulk(batch: readonly { digest: Digest; size: number }[], room: Buffer): Uint8Array {
    let end = 0;
    for (const { digest, size } of batch) {
      const start = end + bulkHeadBytes;
      const length = readStart(this.#file(digest), room.subarray(start, start + size));
      writeBulkHead(room.subarray(end, start), { digest, length });
      end = start + length;
    }
    return room.subarray(0, end);
  }

  /** Uploads a large file. Resumes an interrupted upload, and sends only the difference to an older version. */
  async #sendLarge(
    { url, signal }: Address,
    blob: { digest: Digest; size: number },
    report: (bytes: number) => void,
  ): Promise<void> {
    const { digest, size } = blob;
    const { offset } = await askFields(`${url}/blobs/${digest}`, { signal });
    const base = this.#bases.get(digest);
    if (
      offset === 0 &&
      base !== undefined &&
      (await this.#sendChanged({ url, signal }, { ...blob, base }, report))
    )
      return;
    const start = isNatural(offset) && offset < size ? offset : 0;
    await this.#sendPart(
      { url: `${url}/blobs/${digest}?offset=${start}`, signal },
      digest,
      { start, end: size },
      report,
    );
  }

  /** Sends the difference to an older version. Returns false if the versions share nothing or the result is wrong. */
  async #sendChanged(
    { url, signal }: Address,
    { digest, size, base }: { digest: Digest; size: number; base: Digest },
    report: (bytes: number) => void,
  ): Promise<boolean> {
    const sums = await askSums(new URL(url).origin, base, { signal }).catch((error: unknown) => {
      if (error instanceof ServerError) return undefined;
      throw error;
    });
    if (sums === undefined) return false;
    const handle = await open(this.#file(digest));
    let room = Buffer.alloc(0);
    const read: ReadLocal = async (start, end) => {
      if (room.length < end - start) room = Buffer.allocUnsafe(end - start);
      const { bytesRead } = await handle.read(room, 0, end - start, start);
      return room.subarray(0, bytesRead);
    };
    const { prefix, suffix } = await overlapOf(sums, { size, read }).finally(() => handle.close());
    if (prefix + suffix === 0) return false;
    const part = { start: prefix, end: size - suffix };
    const query = `base=${base}&prefix=${prefix}&suffix=${suffix}`;
    try {
      await this.#sendPart(
        { url: `${url}/blobs/${digest}?${query}`, signal },
        digest,
        part,
        report,
      );
      return true;
    } catch (error) {
      if (error instanceof ServerError && error.status < 500) return false;
      throw error;
    }
  }

  // biome-ignore lint/complexity/useMaxParams: where to, and which bytes of which file
  async #sendPart(
    { url, signal }: Address,
    digest: Digest,
    range: { readonly start: number; readonly end: number },
    report: (bytes: number) => void,
  ): Promise<void> {
    const body = piecesOf(this.#file(digest), range, report);
    const headers = { "content-type": "application/vnd.smalti.stream" };
    const { body: answer } = await ask(url, {
      method: "PUT",
      body,
      headers,
      timeoutMs: settleMs,
      signal,
    });
    drop(answer);
  }
}

/** Reads a range of a file, each piece into the memory of the one before. Reports the bytes that were taken. */
async function* piecesOf(
  path: string,
  { start, end }: { readonly start: number; readonly end: number },
  report: (bytes: number) => void,
): AsyncGenerator<Uint8Array> {
  const room = Buffer.allocUnsafe(Math.min(end - start, 4 * limits.blobChunkBytes));
  const file = await open(path);
  try {
    for (let at = start; at < end; ) {
      const { bytesRead } = await file.read(room, 0, Math.min(room.length, end - at), at);
      if (bytesRead === 0) return;
      yield room.subarray(0, bytesRead);
      report(bytesRead);
      at += bytesRead;
    }
  } finally {
    await file.close();
  }
}

/** Fills `room` from the start of a file. Returns the number of bytes read, which is less if the file is shorter. */
function readStart(path: string, room: Uint8Array): number {
  const file = openSync(path, "r");
  try {
    for (let length = 0; ; ) {
      const read = readSync(file, room, length, room.length - length, length);
      length += read;
      if (read === 0 || length === room.length) return length;
    }
  } finally {
    closeSync(file);
  }
}

function* batches(
  blobs: readonly { digest: Digest; size: number }[],
): Generator<{ digest: Digest; size: number }[]> {
  let batch: { digest: Digest; size: number }[] = [];
  let bytes = 0;
  for (const blob of blobs) {
    const size = bulkHeadBytes + blob.size;
    if (bytes + size > bulkBytes) {
      yield batch;
      batch = [];
      bytes = 0;
    }
    batch.push(blob);
    bytes += size;
  }
  if (batch.length > 0) yield batch;
}
