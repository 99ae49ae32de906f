import { createHash, type Hash } from "node:crypto";
import { BoundedMap, type Digest } from "../../../core/base/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import { GoneError } from "./signing.ts";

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
  async of(
    content: { readonly digest: Digest; readonly size: number },
    options: {
      readonly algorithm: string;
      readonly after: Uint8Array;
      readonly isGone: () => boolean;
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
      if (error instanceof GoneError && !options.isGone()) return this.of(content, options);
      throw error;
    }
  }

  async #read(
    { digest, size }: { readonly digest: Digest; readonly size: number },
    {
      algorithm,
      isGone: isCancelled,
    }: { readonly algorithm: string; readonly isGone: () => boolean },
  ): Promise<Hash> {
    const state = createHash(algorithm);
    for await (const chunk of this.#blobs.lend(digest, { start: 0, end: size })) {
      if (isCancelled()) throw new GoneError("hashing was cancelled");
      state.update(chunk);
    }
    return state;
  }
}
