import { BoundedMap, type Digest } from "../../../../core/base/index.ts";
import type { BlobStore } from "../../../../io/ports/index.ts";
import { FairLimiter } from "../../../shared/async/index.ts";
import { ChunkSums } from "../../../shared/chunk-sums/index.ts";

/** The number of cached lists. Each takes 32 bytes per chunk. */
const cachedMax = 64;

/** Computes the SHA-256 of each chunk of a large blob on request, once for all requests that arrive meanwhile. */
export class ChunkLists {
  readonly #lists = new BoundedMap<Digest, Promise<Uint8Array>>(cachedMax, "oldest");
  /** Computes only two lists at a time, because each reads a whole blob. */
  readonly #limiter = new FairLimiter(2);

  get(
    blobs: Pick<BlobStore, "lend">,
    { digest, size }: { readonly digest: Digest; readonly size: number },
    client: string,
  ): Promise<Uint8Array> {
    const cached = this.#lists.get(digest);
    if (cached !== undefined) return cached;
    const list = this.#limiter.run(client, () =>
      compute(blobs.lend(digest, { start: 0, end: size })),
    );
    this.#lists.set(digest, list);
    list.catch(() => this.#lists.delete(digest));
    return list;
  }
}

async function compute(pieces: AsyncIterable<Uint8Array>): Promise<Uint8Array> {
  const sums = new ChunkSums();
  for await (const piece of pieces) sums.update(piece);
  return sums.list();
}
