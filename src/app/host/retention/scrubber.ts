import { setTimeout as sleep } from "node:timers/promises";
import { type Digest, fromHex, toHex } from "../../../core/base/index.ts";
import { stateKeys } from "../../../core/mirror/index.ts";
import { BlobError, type BlobStore, type StateStore } from "../../../io/ports/index.ts";

/** Shortest and longest sleep before the next blob is due, milliseconds. */
const pauseMs = { least: 5, most: 60_000 };
/** Progress is stored after this many blobs. */
const notedEvery = 256;

export interface ScrubberParts {
  readonly blobs: Pick<BlobStore, "all" | "lend" | "cold">;
  readonly state: StateStore;
  /** Fetches a damaged blob again. */
  readonly wantBlob: (blob: { readonly digest: Digest; readonly size: number }) => void;
  /** Ends the host, because its state can no longer be read or written. */
  readonly fail: (error: unknown) => Promise<void>;
}

/** Position of a digest among all possible ones, 0 to 1. Digests are evenly distributed. */
function placeOf(digest: Digest): number {
  return Number.parseInt(digest.slice(0, 12), 16) / 2 ** 48;
}

/**
 * Reads all stored blobs once in a period, in the order of their digests and spread evenly over it. This finds damage
 * in files that nobody requests, while other hosts still have them. Nothing is read if the content is in a bucket: its
 * service guards against damage.
 */
export class Scrubber {
  readonly #parts: ScrubberParts;
  readonly #periodMs: number;
  readonly #stop = new AbortController();
  #running: Promise<void> = Promise.resolve();

  constructor(parts: ScrubberParts, days: number) {
    this.#parts = parts;
    this.#periodMs = days * 86_400_000;
  }

  start(): void {
    if (this.#periodMs > 0 && this.#parts.blobs.cold === undefined)
      this.#running = this.#run().catch((error) => this.#parts.fail(error));
  }

  async stop(): Promise<void> {
    this.#stop.abort();
    await this.#running;
  }

  async #run(): Promise<void> {
    const { state } = this.#parts;
    const stored = state.get(stateKeys.scrubbed);
    let after = stored?.length === 32 ? (toHex(stored) as Digest) : undefined;
    while (!this.#stop.signal.aborted) {
      const from = after === undefined ? 0 : placeOf(after);
      const since = { from, sinceMs: performance.now() };
      await this.#pass(after, since);
      // One pass in a period is enough, however few blobs there are.
      await this.#until(since, 1);
      after = undefined;
    }
  }

  /** Reads all blobs after `after`, each when it is due. */
  async #pass(
    after: Digest | undefined,
    since: { readonly from: number; readonly sinceMs: number },
  ): Promise<void> {
    const { blobs, state, wantBlob } = this.#parts;
    let count = 0;
    for await (const { digest, size } of blobs.all(after)) {
      await this.#until(since, placeOf(digest));
      if (this.#stop.signal.aborted) return;
      if (!(await this.#isSound(digest, size))) wantBlob({ digest, size });
      if (++count % notedEvery === 0) state.write([[stateKeys.scrubbed, fromHex(digest)]]);
    }
    state.write([[stateKeys.scrubbed, undefined]]);
  }

  /** Waits until the blobs at a position are due. */
  async #until(
    { from, sinceMs }: { readonly from: number; readonly sinceMs: number },
    place: number,
  ): Promise<void> {
    const dueMs = sinceMs + (place - from) * this.#periodMs;
    for (;;) {
      const leftMs = dueMs - performance.now();
      if (leftMs <= 0 || this.#stop.signal.aborted) return;
      const ms = Math.min(pauseMs.most, Math.max(pauseMs.least, leftMs));
      await sleep(ms, undefined, { signal: this.#stop.signal, ref: false }).catch(() => undefined);
    }
  }

  async #isSound(digest: Digest, size: number): Promise<boolean> {
    try {
      const range = { start: 0, end: size, isAhead: false };
      for await (const _ of this.#parts.blobs.lend(digest, range))
        if (this.#stop.signal.aborted) return true;
      return true;
    } catch (error) {
      // A blob that was removed meanwhile is not damaged. Nor does a lack of memory or file handles prove damage.
      return !(error instanceof BlobError && error.code === "BLOB_CORRUPT");
    }
  }
}
