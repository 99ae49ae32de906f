import { closeSync, openSync, readSync } from "node:fs";
import { type Digest, InvariantError, limits } from "../../../../core/base/index.ts";
import type { SignedUpdate } from "../../../../core/mirror/index.ts";
import {
  call,
  callStreaming,
  missingBlobsEndpoint,
  openUpdateEndpoint,
  submitUpdateEndpoint,
  uploadBlobsEndpoint,
  uploadChangesEndpoint,
  uploadLargeRoute,
  uploadOffsetEndpoint,
} from "../../../shared/api/index.ts";
import { forEachConcurrent } from "../../../shared/async/index.ts";
import {
  bulkHeaderBytes,
  discardBody,
  ServerError,
  writeBulkHeader,
} from "../../../shared/http/index.ts";
import { readRange, sendDelta } from "./delta-upload.ts";
import type { EarlyFetches } from "./early-fetches.ts";

/** Progress of publishing an update. */
export interface PublishProgress {
  /** `upload`: content is being sent. `order`: the update waits for consensus. `done`: its receipt is verified. */
  readonly phase: "upload" | "order" | "done";
  /** Bytes sent so far. */
  readonly doneBytes: number;
  /** Bytes sent so far, plus those that the writer has reported as missing. */
  readonly totalBytes: number;
  /** URL of the writer that receives the update. */
  readonly writer: string;
}

/** Maximum size of a request with small files, including their headers. */
const bulkBytes = 8 * 1024 * 1024;
/** One request is in transit while the writer makes the content of the other durable. */
const concurrentUploads = 2;
/** Milliseconds that a writer may take to make content durable, or to get an update ordered. */
export const settleTimeoutMs = 120_000;

/** A writer that receives an upload. */
interface Target {
  readonly writer: string;
  readonly onLarge: (digest: Digest) => void;
  readonly signal: AbortSignal;
}

type Address = Pick<Target, "writer" | "signal">;

/** Uploads one signed update and its content to a writer. After a failover, the next writer gets whatever it lacks. */
export class Upload {
  readonly #update: SignedUpdate;
  readonly #changes: Uint8Array;
  /** Content digest → local file. Bound: one entry per local file; never modified. */
  readonly #files: ReadonlyMap<Digest, string>;
  /** New content → its older version. Bound: one entry per changed large file; never modified. */
  readonly #bases: ReadonlyMap<Digest, Digest>;
  readonly #onProgress: (progress: PublishProgress) => void;
  /**
   * Reusable buffers for batches: allocating one costs more than filling it. Bound: two buffers of 8 MiB, because two
   * requests run at once.
   */
  readonly #buffers: Buffer[] = [];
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

  /** Uploads and submits the update. `early` is notified of each large file that the writer has received. */
  async sendTo(
    writer: string,
    {
      early,
      signal,
    }: { readonly early?: Pick<EarlyFetches, "received">; readonly signal: AbortSignal },
  ): Promise<void> {
    const { id, wire } = this.#update;
    const requestOptions = { body: wire, signal };
    const { state, writer: name } = await call(writer, openUpdateEndpoint, {}, requestOptions);
    if (state === "ordered") return;
    if (state === "needs-changes") {
      const options = { body: this.#changes, timeoutMs: settleTimeoutMs, signal };
      await call(writer, uploadChangesEndpoint, { id }, options);
    }
    // Hosts of earlier releases do not report their name.
    const onLarge: Target["onLarge"] = (digest) => {
      if (name !== undefined) early?.received(name, digest);
    };
    await this.#sendMissing({ writer, onLarge, signal });
    await call(writer, submitUpdateEndpoint, { id }, { signal });
    this.#onProgress({
      phase: "order",
      doneBytes: this.doneBytes,
      totalBytes: this.doneBytes,
      writer,
    });
  }

  /** Sends what the writer lacks, each blob once. Fails if the writer requests anything else. */
  async #sendMissing(target: Target): Promise<void> {
    const { writer, signal } = target;
    const unsent = new Set(this.#files.keys());
    for (;;) {
      const missing = await call(writer, missingBlobsEndpoint, { id: this.#update.id }, { signal });
      if (missing.length === 0) return;
      if (!missing.every(({ digest }) => unsent.delete(digest)))
        throw new ServerError(
          writer,
          200,
          "INCOMPLETE",
          "the writer requests content that it has already received, or that is not in the update",
        );
      await this.#send(target, missing);
    }
  }

  async #send(target: Target, missing: readonly { digest: Digest; size: number }[]): Promise<void> {
    const { writer, onLarge, signal } = target;
    const totalBytes = this.doneBytes + missing.reduce((sum, { size }) => sum + size, 0);
    const report = (bytes: number): void => {
      this.doneBytes += bytes;
      this.#onProgress({ phase: "upload", doneBytes: this.doneBytes, totalBytes, writer });
    };
    const small = missing.filter(({ size }) => size <= limits.packedBlobBytesMax);
    await forEachConcurrent(splitIntoBatches(small), concurrentUploads, async (batch) => {
      const buffer = this.#buffers.pop() ?? Buffer.allocUnsafeSlow(bulkBytes);
      const body = this.#encodeBulk(batch, buffer);
      const options = { body, timeoutMs: settleTimeoutMs, signal };
      await call(writer, uploadBlobsEndpoint, { id: this.#update.id }, options);
      // Only after a success: after a failure the buffer may still be in transit.
      this.#buffers.push(buffer);
      report(batch.reduce((sum, { size }) => sum + size, 0));
    });
    const large = missing.filter(({ size }) => size > limits.packedBlobBytesMax);
    await forEachConcurrent(large, concurrentUploads, async (blob) => {
      await this.#sendLarge(target, blob, report);
      onLarge(blob.digest);
    });
  }

  #file(digest: Digest): string {
    const file = this.#files.get(digest);
    if (file === undefined) throw new InvariantError(`no local file has the content ${digest}`);
    return file;
  }

  #encodeBulk(batch: readonly { digest: Digest; size: number }[], buffer: Buffer): Uint8Array {
    let end = 0;
    for (const { digest, size } of batch) {
      const start = end + bulkHeaderBytes;
      const length = readStart(this.#file(digest), buffer.subarray(start, start + size));
      writeBulkHeader(buffer.subarray(end, start), { digest, length });
      end = start + length;
    }
    return buffer.subarray(0, end);
  }

  /** Uploads a large file. Resumes an interrupted upload, and sends only the delta against an older version. */
  async #sendLarge(
    { writer, signal }: Address,
    blob: { digest: Digest; size: number },
    report: (bytes: number) => void,
  ): Promise<void> {
    const { digest, size } = blob;
    const { id } = this.#update;
    const file = this.#file(digest);
    const offset = await call(writer, uploadOffsetEndpoint, { id, digest }, { signal });
    const base = this.#bases.get(digest);
    if (
      offset === 0 &&
      base !== undefined &&
      (await sendDelta({ writer, signal }, { id, digest, size, base, file }, report))
    )
      return;
    const start = offset !== undefined && offset < size ? offset : 0;
    const body = readRange(file, { start, end: size }, report);
    const params = { id, digest, position: { offset: start } };
    const options = { body, timeoutMs: settleTimeoutMs, signal };
    discardBody((await callStreaming(writer, uploadLargeRoute, params, options)).body);
  }
}

/** Fills `buffer` from the start of a file. Returns the number of bytes read, which is less if the file is shorter. */
function readStart(path: string, buffer: Uint8Array): number {
  const file = openSync(path, "r");
  try {
    for (let length = 0; ; ) {
      const read = readSync(file, buffer, length, buffer.length - length, length);
      length += read;
      if (read === 0 || length === buffer.length) return length;
    }
  } finally {
    closeSync(file);
  }
}

function* splitIntoBatches(
  blobs: readonly { digest: Digest; size: number }[],
): Generator<{ digest: Digest; size: number }[]> {
  let batch: { digest: Digest; size: number }[] = [];
  let bytes = 0;
  for (const blob of blobs) {
    const size = bulkHeaderBytes + blob.size;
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
