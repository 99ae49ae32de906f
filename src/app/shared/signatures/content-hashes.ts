import { createHash, type Hash } from "node:crypto";
import { BoundedMap, type Digest } from "../../../core/base/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import { CancelledError } from "./signing.ts";

const cachedMax = 256;

/** Hashes each blob once, however many paths, signature formats and attempts need the hash. */
export class ContentHashes {
  readonly #blobs: Pick<BlobStore, "lend">;
  readonly #states = new BoundedMap<string, Promise<Hash>>(cachedMax, "oldest");

  constructor(blobs: Pick<BlobStore, "lend">) {
    this.#blobs = blobs;
  }

  /**
   * Hashes a blob followed by the bytes `after`. Rejects with a {@link CancelledError} once `isCancelled()` is true.
   */
  async hash(
    content: { readonly digest: Digest; readonly size: number },
    options: {
      readonly algorithm: string;
      readonly after: Uint8Array;
      readonly isCancelled: () => boolean;
    },
  ): Promise<Uint8Array> {
    const cacheKey = `${options.algorithm} ${content.digest}`;
    const state = this.#states.get(cacheKey) ?? this.#read(content, options);
    this.#states.delete(cacheKey);
    this.#states.set(cacheKey, state);
    try {
      return (await state).copy().update(options.after).digest();
    } catch (error) {
      if (this.#states.get(cacheKey) === state) this.#states.delete(cacheKey);
      // The caller that started this hash has cancelled it, so start again.
      if (error instanceof CancelledError && !options.isCancelled())
        return this.hash(content, options);
      throw error;
    }
  }

  async #read(
    { digest, size }: { readonly digest: Digest; readonly size: number },
    { algorithm, isCancelled }: { readonly algorithm: string; readonly isCancelled: () => boolean },
  ): Promise<Hash> {
    const state = createHash(algorithm);
    for await (const chunk of this.#blobs.lend(digest, { start: 0, end: size })) {
      if (isCancelled()) throw new CancelledError("hashing was cancelled");
      state.update(chunk);
    }
    return state;
  }
}
