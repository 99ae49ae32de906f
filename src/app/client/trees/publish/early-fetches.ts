import { setMaxListeners } from "node:events";
import { type Digest, limits } from "../../../../core/base/index.ts";
import type { Signer } from "../../../../core/crypto/index.ts";
import { signFetchRequest, type UpdateRecord } from "../../../../core/mirror/index.ts";
import { call, earlyFetchEndpoint } from "../../../shared/api/index.ts";
import type { Plan } from "./plan.ts";

/** Minimum file size in bytes. Writers fetch smaller files quickly enough after the update is ordered. */
const earlyBytesMin = 4 * 1024 * 1024;
/** How long a writer may take for one file, milliseconds. */
const timeoutMs = 600_000;

/**
 * Tells the other writers to fetch each large file that one writer has received, while the upload continues. This is
 * only an optimisation: writers fetch whatever they lack once the update is ordered. So a writer that fails gets no
 * further requests.
 */
export class EarlyFetches {
  readonly #record: UpdateRecord;
  readonly #signer: Signer;
  readonly #stop = new AbortController();
  /**
   * Writer → its chain of requests, which resolves to whether all succeeded. Bound: one entry per configured writer,
   * each with one queued request per large file; lives for one upload.
   */
  readonly #queues: Map<string, Promise<boolean>>;
  /**
   * The sizes of the eligible files. They come from the plan, not from the receiving writer, which could otherwise get
   * any size signed. Bound: one entry per new file of 4 MiB or more; filled once.
   */
  readonly #sizes = new Map<Digest, number>();

  constructor(options: {
    readonly record: UpdateRecord;
    readonly plan: Pick<Plan, "changes"> & Partial<Pick<Plan, "bases">>;
    readonly signer: Signer;
    readonly others: readonly string[];
  }) {
    this.#record = options.record;
    this.#signer = options.signer;
    this.#queues = new Map(options.others.map((writer) => [writer, Promise.resolve(true)]));
    // Changed files are excluded: once the update is ordered, writers fetch only the delta.
    for (const { leaf } of options.plan.changes)
      if (
        leaf?.kind === "file" &&
        leaf.size >= earlyBytesMin &&
        options.plan.bases?.has(leaf.digest) !== true
      )
        this.#sizes.set(leaf.digest, leaf.size);
    setMaxListeners(0, this.#stop.signal);
  }

  /**
   * Reports that the writer named `from` has received a complete file. Each other writer fetches one file at a time.
   */
  received(from: string, digest: Digest): void {
    const size = this.#sizes.get(digest);
    if (size === undefined || from.length > limits.nameBytesMax) return;
    const requestFetch = async (writer: string): Promise<boolean> => {
      const request = { ...this.#record, atMs: Date.now(), digest, size, from };
      const body = signFetchRequest(request, this.#signer);
      return call(writer, earlyFetchEndpoint, {}, { body, timeoutMs, signal: this.#stop.signal });
    };
    for (const [writer, previous] of this.#queues) {
      this.#queues.set(
        writer,
        previous.then((hasSucceeded) => hasSucceeded && requestFetch(writer)).catch(() => false),
      );
    }
  }

  /** Sends no further requests. Writers finish the fetches that they have started. */
  stop(): void {
    this.#stop.abort();
  }
}
