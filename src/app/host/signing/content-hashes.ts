import { createHash, type Hash } from "node:crypto";
import type { Digest } from "../../../core/base/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import { GoneError } from "./signing.ts";

const keptMax = 256;

/** Hashes contents once for all names, forms and attempts that need them. */
export class ContentHashes {
  readonly #blobs: Pick<BlobStore, "lend">;
  /** Bound: `keptMax` (256). */
  readonly #begun = new Map<string, Promise<Hash>>();

  constructor(blobs: Pick<BlobStore, "lend">) {
    this.#blobs = blobs;
  }

  /** Hashes a content and what follows it. Rejects with a {@link GoneError} once `isGone()` holds. */
  async of(
    content: { readonly digest: Digest; readonly size: number },
    how: {
      readonly algorithm: string;
      readonly after: Uint8Array;
      readonly isGone: () => boolean;
    },
  ): Promise<Uint8Array> {
    const name = `${how.algorithm} ${content.digest}`;
    const begun = this.#begun.get(name) ?? this.#read(content, how);
    this.#begun.delete(name);
    this.#begun.set(name, begun);
    for (const oldest of this.#begun.keys())
      if (this.#begun.size > keptMax) this.#begun.delete(oldest);
    try {
      return (await begun).copy().update(how.after).digest();
    } catch (error) {
      if (this.#begun.get(name) === begun) this.#begun.delete(name);
      // Another one had begun it, and needs it no more.
      if (error instanceof GoneError && !how.isGone()) return this.of(content, how);
      throw error;
    }
  }

  async #read(
    { digest, size }: { readonly digest: Digest; readonly size: number },
    { algorithm, isGone }: { readonly algorithm: string; readonly isGone: () => boolean },
  ): Promise<Hash> {
    const state = createHash(algorithm);
    for await (const piece of this.#blobs.lend(digest, { start: 0, end: size })) {
      if (isGone()) throw new GoneError("nobody waits for the hash any more");
      state.update(piece);
    }
    return state;
  }
}
