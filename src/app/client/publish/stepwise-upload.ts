import { type Digest, InvariantError, limits } from "../../../core/base/index.ts";
import type { SignedUpdate } from "../../../core/mirror/index.ts";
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
} from "../../shared/api/index.ts";
import { forEachConcurrent } from "../../shared/async/index.ts";
import {
  bulkHeaderBytes,
  discardBody,
  ServerError,
  writeBulkHeader,
} from "../../shared/http/index.ts";
import { readRange, sendDelta } from "./delta-upload.ts";
import { readStart } from "./upload-body.ts";
import type { UploadProgress } from "./upload-progress.ts";

/** Maximum size of a request with small files, including their headers. */
const bulkBytes = 8 * 1024 * 1024;
/** One request is in transit while the writer makes the content of the other durable. */
const concurrentUploads = 2;
/** Milliseconds that a writer may take to make content durable, or to get an update ordered. */
export const settleTimeoutMs = 120_000;

/** A writer that receives an upload. */
interface Target {
  readonly writer: string;
  readonly signal: AbortSignal;
}

type Address = Pick<Target, "writer" | "signal">;

/** A signed update, and where its content is. */
export interface UploadContent {
  readonly update: SignedUpdate;
  readonly changes: Uint8Array;
  /** Content digest → local file. */
  readonly files: ReadonlyMap<Digest, string>;
  /** New content → its older version. */
  readonly bases: ReadonlyMap<Digest, Digest>;
  readonly progress: UploadProgress;
}

/** Uploads an update in a request for each step, to a writer that lacks the streamed upload: one before 0.3.0. */
export class StepwiseUpload {
  readonly #update: SignedUpdate;
  readonly #changes: Uint8Array;
  /** Content digest → local file. Bound: one entry per local file; never modified. */
  readonly #files: ReadonlyMap<Digest, string>;
  /** New content → its older version. Bound: one entry per changed large file; never modified. */
  readonly #bases: ReadonlyMap<Digest, Digest>;
  readonly #progress: UploadProgress;
  /**
   * Reusable buffers for batches: allocating one costs more than filling it. Bound: two buffers of 8 MiB, because two
   * requests run at once.
   */
  readonly #buffers: Buffer[] = [];

  constructor(options: UploadContent) {
    this.#update = options.update;
    this.#changes = options.changes;
    this.#files = options.files;
    this.#bases = options.bases;
    this.#progress = options.progress;
  }

  /** Uploads and submits the update. */
  async sendTo(writer: string, { signal }: { readonly signal: AbortSignal }): Promise<void> {
    const { id, wire } = this.#update;
    const requestOptions = { body: wire, signal };
    const { state } = await call(writer, openUpdateEndpoint, {}, requestOptions);
    if (state === "ordered") return;
    if (state === "needs-changes") {
      const options = { body: this.#changes, timeoutMs: settleTimeoutMs, signal };
      await call(writer, uploadChangesEndpoint, { id }, options);
    }
    await this.#sendMissing({ writer, signal });
    await call(writer, submitUpdateEndpoint, { id }, { signal });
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
    const { writer, signal } = target;
    const missingBytes = missing.reduce((sum, { size }) => sum + size, 0);
    const report = this.#progress.expect(writer, missingBytes);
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
