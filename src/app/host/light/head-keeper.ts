import {
  checkAge,
  type MirrorClient,
  NoHonestServerError,
  type VerifiedHead,
  type WritersClock,
} from "../../client/trees/index.ts";

/** Age at which a head is refreshed, and age at which requests wait for the new one, milliseconds. */
const freshMs = 2000;
const usableMs = 15_000;
/** Cached past heights. */
const pinnedMax = 256;

/** Keeps the newest verified state up to date while there are requests, and caches past states that were requested. */
export class HeadKeeper {
  readonly #client: MirrorClient;
  readonly #maxAgeS: number;
  readonly #clock: Pick<WritersClock, "nowMs">;
  /** Bound: `pinnedMax` (256) heights, cleared when full, besides heights that are being fetched. */
  readonly #pinned = new Map<number, VerifiedHead>();
  #head: VerifiedHead | undefined;
  #atMs = Number.NEGATIVE_INFINITY;
  #asking: Promise<void> | undefined;
  #problem: Error | undefined;

  constructor(client: MirrorClient, maxAgeS: number, clock: Pick<WritersClock, "nowMs">) {
    this.#client = client;
    this.#maxAgeS = maxAgeS;
    this.#clock = clock;
  }

  /** The last verified state, whatever its age. */
  get last(): VerifiedHead | undefined {
    return this.#head;
  }

  /** Why the last request for a newer state failed. */
  get problem(): string | undefined {
    return this.#problem?.message;
  }

  /** Returns the newest state. Throws STALE if no quorum has vouched for it lately; NO_SERVER, VERIFICATION_FAILED. */
  async newest(): Promise<VerifiedHead> {
    const age = performance.now() - this.#atMs;
    if (age > freshMs) this.#asking ??= this.#ask();
    if (this.#head === undefined || age > usableMs) await this.#asking;
    const head = this.#head;
    if (head === undefined)
      throw this.#problem ?? new NoHonestServerError("the newest state", [], []);
    const why = this.#problem === undefined ? "" : `; ${this.#problem.message}`;
    if (this.#maxAgeS < Infinity)
      checkAge(head, { maxAgeS: this.#maxAgeS, seenS: 0, why, nowMs: await this.#clock.nowMs() });
    return head;
  }

  async #ask(): Promise<void> {
    try {
      const head = await this.#client.newestHead();
      const isLater = this.#head === undefined || head.logSize >= this.#head.logSize;
      if (isLater) this.#head = head;
      this.#problem = undefined;
    } catch (error) {
      this.#problem = error as Error;
    }
    this.#atMs = performance.now();
    this.#asking = undefined;
  }

  pinned(height: number): VerifiedHead | undefined {
    return this.#pinned.get(height);
  }

  /** Fetches the state at a past height. Throws as {@link newest}. */
  async pin(height: number): Promise<void> {
    if (this.#pinned.has(height)) return;
    if (this.#pinned.size >= pinnedMax) this.#pinned.clear();
    this.#pinned.set(height, await this.#client.head(height));
  }
}
