import { setTimeout as sleep } from "node:timers/promises";
import { type Digest, fromHex, toHex } from "../../../core/base/index.ts";
import { stateKeys } from "../../../core/mirror/index.ts";
import type { BlobStore, StateStore } from "../../../io/ports/index.ts";

/** Shortest and longest sleep before the next blob is due, milliseconds. */
const pauseMs = { min: 5, max: 60_000 };
/** Progress is stored this often, and at a stop; milliseconds. */
const saveEveryMs = 10_000;

export interface ScrubberDeps {
  readonly blobs: Pick<BlobStore, "all" | "suspects">;
  readonly state: StateStore;
  /** Stops the host, because its state can no longer be read or written. */
  readonly fail: (error: unknown) => Promise<void>;
}

/** Position of a digest among all possible ones, 0 to 1. Digests are evenly distributed. */
function digestFraction(digest: Digest): number {
  return Number.parseInt(digest.slice(0, 12), 16) / 2 ** 48;
}

/**
 * Reads every stored blob once per period, in digest order and spread evenly over the period. This finds damage in
 * files that no client requests, while other hosts still have good copies. The repair queue takes over
 * what is damaged.
 */
export class Scrubber {
  readonly #deps: ScrubberDeps;
  readonly #periodMs: number;
  readonly #stop = new AbortController();
  #running: Promise<void> = Promise.resolve();

  constructor(deps: ScrubberDeps, days: number) {
    this.#deps = deps;
    this.#periodMs = days * 86_400_000;
  }

  start(): void {
    if (this.#periodMs > 0) this.#running = this.#run().catch((error) => this.#deps.fail(error));
  }

  async stop(): Promise<void> {
    this.#stop.abort();
    await this.#running;
  }

  async #run(): Promise<void> {
    const { state } = this.#deps;
    const stored = state.get(stateKeys.scrubbed);
    let after = stored?.length === 32 ? (toHex(stored) as Digest) : undefined;
    while (!this.#stop.signal.aborted) {
      const from = after === undefined ? 0 : digestFraction(after);
      const passStart = { from, sinceMs: performance.now() };
      await this.#runPass(after, passStart);
      // One pass per period is enough, however few blobs there are.
      await this.#waitUntilDue(passStart, 1);
      after = undefined;
    }
  }

  /** Reads all blobs after `after`, each when it is due. */
  async #runPass(
    after: Digest | undefined,
    passStart: { readonly from: number; readonly sinceMs: number },
  ): Promise<void> {
    const { blobs, state } = this.#deps;
    const save = (digest: Digest | undefined): void =>
      state.write([[stateKeys.scrubbed, digest && fromHex(digest)]]);
    const { signal } = this.#stop;
    let last = after;
    let savedMs = performance.now();
    for await (const blob of blobs.all(after)) {
      await this.#waitUntilDue(passStart, digestFraction(blob.digest));
      if (!signal.aborted) await blobs.suspects.scrub(blob, signal);
      if (signal.aborted) return last === after ? undefined : save(last);
      last = blob.digest;
      if (performance.now() < savedMs + saveEveryMs) continue;
      savedMs = performance.now();
      save(last);
    }
    save(undefined);
  }

  /** Waits until the blobs at `fraction` of the digest space are due. */
  async #waitUntilDue(
    { from, sinceMs }: { readonly from: number; readonly sinceMs: number },
    fraction: number,
  ): Promise<void> {
    const dueMs = sinceMs + (fraction - from) * this.#periodMs;
    for (;;) {
      const remainingMs = dueMs - performance.now();
      if (remainingMs <= 0 || this.#stop.signal.aborted) return;
      const ms = Math.min(pauseMs.max, Math.max(pauseMs.min, remainingMs));
      await sleep(ms, undefined, { signal: this.#stop.signal, ref: false }).catch(() => undefined);
    }
  }
}
