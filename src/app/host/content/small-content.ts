import type { Digest } from "../../../core/base/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import { getBulk } from "../../shared/api/index.ts";
import { forEachConcurrent } from "../../shared/async/index.ts";
import { groupsOf, type SsrfGuard } from "../../shared/http/index.ts";
import { checkSize, isLocalFault, minimumRateFor, type SourceTimeouts } from "./fetch-options.ts";

const blobsPerRequest = 512;
const concurrentRequests = 3;
const storeBatchBytes = 4 * 1024 * 1024;

interface SmallFetch extends SourceTimeouts {
  readonly missing: Map<Digest, number>;
}

/** Fetches small blobs, many in one request. */
export class SmallContent {
  readonly #blobs: BlobStore;
  readonly #onBytes: (source: string, bytes: number) => void;
  readonly #ssrfGuard: SsrfGuard | undefined;

  constructor(options: {
    readonly blobs: BlobStore;
    readonly onBytes: (source: string, bytes: number) => void;
    readonly ssrfGuard: SsrfGuard | undefined;
  }) {
    this.#ssrfGuard = options.ssrfGuard;
    this.#blobs = options.blobs;
    this.#onBytes = options.onBytes;
  }

  /** Fetches `wanted` blobs from a source. Removes from `missing` those that are durable now. */
  async fetch(source: string, wanted: readonly Digest[], request: SmallFetch): Promise<void> {
    const groups = groupsOf(wanted, blobsPerRequest);
    const failures: unknown[] = [];
    try {
      await forEachConcurrent(groups, concurrentRequests, (group) =>
        this.#fetchGroup(source, group, request).catch((error: unknown) => {
          failures.push(error);
          throw error;
        }),
      );
    } catch (first) {
      // A local fault, such as a storage error, must not be hidden by an earlier failure of the source.
      throw failures.find(isLocalFault) ?? first;
    }
  }

  async #fetchGroup(
    source: string,
    digests: ReadonlySet<Digest>,
    { missing, ...timeouts }: SmallFetch,
  ): Promise<void> {
    let batch: { digest: Digest; bytes: Uint8Array }[] = [];
    let bytes = 0;
    const store = async (): Promise<void> => {
      const items = batch;
      [batch, bytes] = [[], 0];
      await this.#blobs.putSmall(items);
      for (const { digest, bytes: content } of items) {
        checkSize(digest, content.length, missing.get(digest) ?? content.length);
        missing.delete(digest);
      }
    };
    const options = {
      ...timeouts,
      minimumRate: minimumRateFor(timeouts, "short"),
      ssrfGuard: this.#ssrfGuard,
    };
    try {
      for await (const item of getBulk(source, "blobs", digests, options)) {
        batch.push(item);
        bytes += item.bytes.length;
        this.#onBytes(source, item.bytes.length);
        if (bytes >= storeBatchBytes) await store();
      }
    } finally {
      // Also store what a source sent before it failed: on a slow link, no response may ever complete.
      if (batch.length > 0) await store();
    }
  }
}
