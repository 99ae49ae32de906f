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

/** Counts the bytes of content that are sent for one update, to all writers. */
export class UploadProgress {
  readonly #onProgress: ((progress: PublishProgress) => void) | undefined;
  doneBytes = 0;

  constructor(onProgress: ((progress: PublishProgress) => void) | undefined) {
    this.#onProgress = onProgress;
  }

  /** Returns the function that counts bytes sent to a writer that lacks `missingBytes`. */
  expect(writer: string, missingBytes: number): (bytes: number) => void {
    const expectedBytes = this.doneBytes + missingBytes;
    return (bytes) => {
      this.doneBytes += bytes;
      const totalBytes = Math.max(expectedBytes, this.doneBytes);
      this.#onProgress?.({ phase: "upload", doneBytes: this.doneBytes, totalBytes, writer });
    };
  }

  enter(phase: "order" | "done", writer: string): void {
    const { doneBytes } = this;
    this.#onProgress?.({ phase, doneBytes, totalBytes: doneBytes, writer });
  }
}
