import { setTimeout as sleep } from "node:timers/promises";

/** An upload that has received no bytes for this long is stopped in favour of a retry, milliseconds. */
const idleMs = 2000;
/** Longest wait for an upload that makes progress, milliseconds. */
const timeoutMs = 10_000;
const pollMs = 100;

interface RunningUpload {
  /** When its last bytes arrived. */
  lastDataMs: number;
  /** Ends the current wait for bytes. */
  stop: () => void;
}

/** The uploads in progress, one for each file. A publisher whose connection broke may retry before the host notices. */
export class Uploads {
  /** Bound: one per running upload (`httpConnectionsMax`) or fetch by this host. */
  readonly #running = new Map<string, RunningUpload>();

  has(path: string): boolean {
    return this.#running.has(path);
  }

  /** Whether an upload to a file is still receiving. It waits for its next bytes, or until it counts as idle. */
  async isAlive(path: string): Promise<boolean> {
    const upload = this.#running.get(path);
    if (upload === undefined) return false;
    const { lastDataMs } = upload;
    while (this.#running.get(path) === upload && performance.now() <= lastDataMs + idleMs) {
      await sleep(pollMs);
      if (upload.lastDataMs > lastDataMs) return this.has(path);
    }
    return false;
  }

  /**
   * Begins an upload to a file. Returns its content, which ends early if a later upload takes over; `undefined` if
   * another one is making progress. The caller ends it with {@link end}.
   */
  async begin(
    path: string,
    content: AsyncIterable<Uint8Array>,
  ): Promise<AsyncIterable<Uint8Array> | undefined> {
    for (const endMs = performance.now() + timeoutMs; this.#running.has(path);) {
      const other = this.#running.get(path);
      if (other !== undefined && performance.now() > other.lastDataMs + idleMs) other.stop();
      if (performance.now() > endMs) return undefined;
      await sleep(pollMs);
    }
    const upload: RunningUpload = { lastDataMs: performance.now(), stop: () => undefined };
    this.#running.set(path, upload);
    return untilStopped(upload, content);
  }

  end(path: string): void {
    this.#running.delete(path);
  }
}

/**
 * Yields the content until the upload is stopped. Each wait has a promise of its own. A promise that lived as long as
 * the upload would retain everything that it was raced against, which is the whole content.
 */
async function* untilStopped(
  upload: RunningUpload,
  content: AsyncIterable<Uint8Array>,
): AsyncGenerator<Uint8Array> {
  const source = content[Symbol.asyncIterator]();
  try {
    for (;;) {
      const next = await new Promise<IteratorResult<Uint8Array> | undefined>((resolve, reject) => {
        upload.stop = () => resolve(undefined);
        source.next().then(resolve, reject);
      });
      if (next === undefined || next.done === true) return;
      upload.lastDataMs = performance.now();
      yield next.value;
    }
  } finally {
    // Not awaited, because a hanging source would not settle this promise until later.
    source.return?.().catch(() => undefined);
  }
}
