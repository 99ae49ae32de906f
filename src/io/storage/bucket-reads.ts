import { setTimeout as sleep } from "node:timers/promises";
import { BoundedMap, messageOf } from "../../core/base/index.ts";
import { BucketError } from "../ports/index.ts";
import type { ClaimedBucket } from "./claimed-bucket.ts";
import type { ColdIndex } from "./cold-index.ts";

/** Largest range of one request, and the requests in flight for one sequential read. */
export const rangeBytes: number = 4 * 1024 * 1024;
const rangesAtOnce = 4;
/** Time between two probes, milliseconds. */
const probeMs = { healthy: 60_000, failing: 5000 };
/** An object that fails for this long counts as unreadable, milliseconds. A shorter outage is only waited for. */
const graceMs = 20_000;
const failuresMax = 1024;

interface Failure {
  readonly sinceMs: number;
  readonly reason: string;
  /** The range that a probe reads. */
  readonly start: number;
  readonly end: number;
}

interface ReadsDeps {
  readonly bucket: ClaimedBucket;
  readonly index: ColdIndex;
  readonly signal: AbortSignal;
  /** Called when reads begin to fail. */
  readonly onError: (reason: string) => void;
}

/** The gate for reading content from a bucket. It records what fails, and probes until that works again. */
export class BucketReads {
  /** Called when something that failed can be read again. */
  onRecovery: () => void = () => undefined;
  readonly #deps: ReadsDeps;
  readonly #failures = new BoundedMap<string, Failure>(failuresMax, "oldest");
  /** The failure of the whole bucket. */
  #outage: Failure | undefined;

  constructor(deps: ReadsDeps) {
    this.#deps = deps;
  }

  /** Why reads fail; `undefined` if they do not. */
  get problem(): string | undefined {
    const [oldest] = this.#failures.values();
    return (this.#outage ?? oldest)?.reason;
  }

  /** Whether the last read of an object failed. */
  isFailing(name: string): boolean {
    return this.#failures.has(name);
  }

  /** Whether an object, or the whole bucket, has been failing for longer than a hiccup. */
  isUnreadable(name: string): boolean {
    if (this.#deps.index.sizeOf(name) === undefined) return false;
    return [this.#outage, this.#failures.get(name)].some(
      (failure) => failure !== undefined && performance.now() >= failure.sinceMs + graceMs,
    );
  }

  /** Returns a range of an object; `undefined` if that is missing or cut off. Throws BucketError. */
  async get(name: string, start: number, end: number): Promise<Uint8Array | undefined> {
    try {
      const bytes = await this.#getExactly(name, start, end);
      const failed = this.#failures.get(name);
      const isCovered = failed !== undefined && start <= failed.start && failed.end <= end;
      if (isCovered && this.#failures.delete(name)) this.onRecovery();
      return bytes;
    } catch (error) {
      const failure = this.#failure(error, this.#failures.get(name), { start, end });
      // The probe takes the oldest entry first.
      this.#failures.delete(name);
      this.#failures.set(name, failure);
      throw error;
    }
  }

  async #getExactly(name: string, start: number, end: number): Promise<Uint8Array | undefined> {
    const { bucket } = this.#deps;
    const bytes = await bucket.get(name, start, end);
    if (bytes === undefined || bytes.length === end - start) return bytes;
    // An object that was cut off is damage, and not an outage.
    if ((await bucket.get(name, end - 1, end))?.length === 0) return undefined;
    const reason = `it returned ${bytes.length} of ${end - start} bytes of ${name}`;
    throw new BucketError(bucket.where, reason);
  }

  #failure(error: unknown, earlier: Failure | undefined, range = { start: 0, end: 0 }): Failure {
    const reason = `content cannot be read from the bucket: ${messageOf(error)}`;
    if (this.problem === undefined && !this.#deps.signal.aborted) this.#deps.onError(reason);
    return { sinceMs: earlier?.sinceMs ?? performance.now(), reason, ...range };
  }

  /** Yields an object in order, and requests the next ranges meanwhile. It ends early if a range is missing. */
  async *stream(name: string, size: number): AsyncGenerator<Uint8Array> {
    const requested: Promise<Uint8Array | undefined>[] = [];
    for (let offset = 0; offset < size || requested.length > 0;) {
      for (; offset < size && requested.length < rangesAtOnce; offset += rangeBytes) {
        const range = this.get(name, offset, Math.min(size, offset + rangeBytes));
        range.catch(() => undefined);
        requested.push(range);
      }
      const bytes = await requested.shift();
      if (bytes === undefined) return;
      yield bytes;
    }
  }

  /** Runs until the store closes. So an operator learns of revoked credentials before a client does. */
  async monitor(): Promise<void> {
    const { signal } = this.#deps;
    for (let idleMs = 0; !signal.aborted;) {
      await sleep(probeMs.failing, undefined, { ref: false, signal }).catch(() => undefined);
      idleMs += probeMs.failing;
      if (this.problem === undefined && idleMs < probeMs.healthy) continue;
      idleMs = 0;
      if (!signal.aborted && (await this.#probeBucket()))
        await this.#probeObjects().catch(() => undefined);
    }
  }

  async #probeBucket(): Promise<boolean> {
    const { bucket, index } = this.#deps;
    try {
      if (!index.isEmpty) await bucket.verifyOwner();
    } catch (error) {
      this.#outage = this.#failure(error, this.#outage);
      return false;
    }
    const wasOut = this.#outage !== undefined;
    this.#outage = undefined;
    if (wasOut) this.onRecovery();
    return true;
  }

  /** Rejects at the first object that still fails. */
  async #probeObjects(): Promise<void> {
    const failures = [...this.#failures];
    for (const [name, { start, end }] of failures)
      if (end <= (this.#deps.index.sizeOf(name) ?? 0)) await this.get(name, start, end);
      else this.#failures.delete(name);
  }
}
