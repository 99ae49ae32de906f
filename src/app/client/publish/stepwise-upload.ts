import { batchesByWeight, type Digest, InvariantError, limits } from "../../../core/base/index.ts";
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
  type Attempt,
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
export interface Target {
  readonly writer: string;
  readonly attempt: Attempt;
}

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

/** Uploads an update in a request for each step, to a writer before 0.3.0, or through a proxy that limits sizes. */
export class StepwiseUpload {
  readonly #content: UploadContent;
  /**
   * Reusable buffers for batches: allocating one costs more than filling it. Bound: two buffers of 8 MiB, because two
   * requests run at once.
   */
  readonly #buffers: Buffer[] = [];

  constructor(options: UploadContent) {
    this.#content = options;
  }

  /** Uploads and submits the update. */
  async sendTo(writer: string, attempt: Attempt): Promise<void> {
    const { id, wire } = this.#content.update;
    const requestOptions = { body: wire, ...attempt };
    const { state } = await call(writer, openUpdateEndpoint, {}, requestOptions);
    if (state === "ordered") return;
    if (state === "needs-changes") {
      const options = { body: this.#content.changes, timeoutMs: settleTimeoutMs, ...attempt };
      await call(writer, uploadChangesEndpoint, { id }, options);
    }
    await this.#sendMissing({ writer, attempt });
    await call(writer, submitUpdateEndpoint, { id }, attempt);
  }

  /** Sends what the writer lacks, each blob once. Fails if the writer requests anything else. */
  async #sendMissing(target: Target): Promise<void> {
    const { writer, attempt } = target;
    const unsent = new Set(this.#content.files.keys());
    for (;;) {
      const missing = await call(
        writer,
        missingBlobsEndpoint,
        { id: this.#content.update.id },
        attempt,
      );
      if (missing.length === 0) return;
      if (!missing.every(({ digest }) => unsent.delete(digest))) throw stillMissing(target);
      await this.#send(target, missing);
    }
  }

  async #send(target: Target, missing: readonly { digest: Digest; size: number }[]): Promise<void> {
    const { writer, attempt } = target;
    const missingBytes = missing.reduce((sum, { size }) => sum + size, 0);
    attempt.progress.expect(missingBytes);
    const report = this.#content.progress.expect(writer, missingBytes);
    const small = missing.filter(({ size }) => size <= limits.packedBlobBytesMax);
    const batches = batchesByWeight(small, bulkBytes, ({ size }) => bulkHeaderBytes + size);
    await forEachConcurrent(batches, concurrentUploads, async (batch) => {
      const buffer = this.#buffers.pop() ?? Buffer.allocUnsafeSlow(bulkBytes);
      const body = this.#encodeBulk(batch, buffer);
      const options = { body, timeoutMs: settleTimeoutMs, ...attempt };
      await call(writer, uploadBlobsEndpoint, { id: this.#content.update.id }, options);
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
    const file = this.#content.files.get(digest);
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
    { writer, attempt }: Target,
    blob: { digest: Digest; size: number },
    report: (bytes: number) => void,
  ): Promise<void> {
    const { digest, size } = blob;
    const { id } = this.#content.update;
    const file = this.#file(digest);
    const offset = await call(writer, uploadOffsetEndpoint, { id, digest }, attempt);
    const base = this.#content.bases.get(digest);
    if (
      offset === 0 &&
      base !== undefined &&
      (await sendDelta({ writer, attempt }, { id, digest, size, base, file }, report))
    )
      return;
    const start = offset !== undefined && offset < size ? offset : 0;
    const body = readRange(file, { start, end: size }, report);
    const params = { id, digest, position: { offset: start } };
    const options = { body, timeoutMs: settleTimeoutMs, ...attempt };
    discardBody((await callStreaming(writer, uploadLargeRoute, params, options)).body);
  }
}

export function stillMissing({ writer }: Target): ServerError {
  const detail =
    "the writer requests content that it has already received, or that is not in the update";
  return new ServerError(writer, 200, "INCOMPLETE", detail);
}
