import { setTimeout as sleep } from "node:timers/promises";

/** An upload that brought no bytes for so long makes way for the next try, milliseconds. */
const idleMs = 2000;
/** Longest wait for an upload that makes progress, milliseconds. */
const timeoutMs = 10_000;
const pauseMs = 100;

interface Running {
  /** When its last bytes came. */
  atMs: number;
  /** Ends the present wait for bytes. */
  stop: () => void;
}

/** The uploads in progress, one for each file. A publisher whose connection broke tries again before the host notices. */
export class Uploads {
  /** Bound: one per running upload (`httpConnectionsMax`) or own fetch. */
  readonly #running = new Map<string, Running>();

  has(path: string): boolean {
    return this.#running.has(path);
  }

  /**
   * Begins an upload to a file. Returns its content, which ends early if a later upload takes over; `undefined` if
   * another one is making progress. The caller ends it with {@link end}.
   */
  async begin(
    path: string,
    content: AsyncIterable<Uint8Array>,
  ): Promise<AsyncIterable<Uint8Array> | undefined> {
    for (const endMs = performance.now() + timeoutMs; this.#running.has(path); ) {
      const other = this.#running.get(path);
      if (other !== undefined && performance.now() > other.atMs + idleMs) other.stop();
      if (performance.now() > endMs) return undefined;
      await sleep(pauseMs);
    }
    const running: Running = { atMs: performance.now(), stop: () => undefined };
    this.#running.set(path, running);
    return until(running, content);
  }

  end(path: string): void {
    this.#running.delete(path);
  }
}

/**
 * Yields the content until the upload is stopped. Each wait has a promise of its own: one that lives as long as the upload
 * would keep everything that it was raced against, which is the whole content.
 */
async function* until(
  running: Running,
  content: AsyncIterable<Uint8Array>,
): AsyncGenerator<Uint8Array> {
  const source = content[Symbol.asyncIterator]();
  try {
    for (;;) {
      const next = await new Promise<IteratorResult<Uint8Array> | undefined>((resolve, reject) => {
        running.stop = () => resolve(undefined);
        source.next().then(resolve, reject);
      });
      if (next === undefined || next.done === true) return;
      running.atMs = performance.now();
      yield next.value;
    }
  } finally {
    // A source that hangs answers only later.
    source.return?.().catch(() => undefined);
  }
}
