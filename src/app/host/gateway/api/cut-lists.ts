import type { FastifyRequest } from "fastify";
import { BoundedMap, type Digest } from "../../../../core/base/index.ts";
import { BusyError, FairLimiter, Limiter } from "../../../shared/async/index.ts";
import { cutBitsFor, cutContent } from "../../../shared/chunk-sums/index.ts";
import { clientOf, waitForFairShare } from "../limits/fair-share.ts";

/** The number of cached lists. A list typically takes at most 128 KiB. */
const cachedMax = 64;
/** Blobs that are cut at once, each for another client. */
const concurrentCuts = 4;
/** Requests of one client that may wait. Further ones get 503. */
const waitingMax = 64;

/** A stored blob, and a function that reads it. */
interface BlobToCut {
  readonly digest: Digest;
  readonly size: number;
  readonly read: () => AsyncIterable<Uint8Array>;
}

/**
 * Computes the content-defined chunks of large blobs on request. That reads a whole blob, so a client gets one at a
 * time, and no other client waits for it.
 */
export class CutLists {
  /** Lists that are complete or being computed. A queued one is left out, or others would wait in its client's queue. */
  readonly #lists = new BoundedMap<Digest, Promise<Buffer>>(cachedMax, "oldest");
  readonly #slots = new FairLimiter(concurrentCuts);
  /** Bound: the clients with a request that is queued or running. */
  readonly #queues = new Map<string, { readonly limiter: Limiter; requests: number }>();

  /** Returns the encoded list. Throws {@link BusyError}, and the errors of reading. */
  async get(blob: BlobToCut, request: FastifyRequest): Promise<Buffer> {
    const cached = this.#lists.get(blob.digest);
    if (cached !== undefined) return cached;
    const client = clientOf(request);
    const queue = this.#queues.get(client) ?? { limiter: new Limiter(1, waitingMax), requests: 0 };
    this.#queues.set(client, queue);
    queue.requests++;
    try {
      return await queue.limiter.run(() =>
        this.#slots.run(client, () => this.#compute(blob, request)),
      );
    } finally {
      if (--queue.requests === 0) this.#queues.delete(client);
    }
  }

  #compute(blob: BlobToCut, request: FastifyRequest): Promise<Buffer> {
    const cached = this.#lists.get(blob.digest);
    if (cached !== undefined) return cached;
    // Nobody would receive the list.
    if (request.raw.socket.destroyed) throw new BusyError();
    const list = listCuts(blob, request);
    this.#lists.set(blob.digest, list);
    list.catch(() => this.#lists.delete(blob.digest));
    return list;
  }
}

async function listCuts({ size, read }: BlobToCut, request: FastifyRequest): Promise<Buffer> {
  async function* content(): AsyncGenerator<Uint8Array> {
    for await (const piece of read()) {
      await waitForFairShare(request);
      yield piece;
    }
  }
  const cuts = await cutContent(content(), cutBitsFor(size));
  const list = Buffer.alloc(8 * cuts.length);
  for (const [i, { length, sum }] of cuts.entries()) {
    list.writeUInt32BE(length, 8 * i);
    list.writeUInt32BE(sum, 8 * i + 4);
  }
  return list;
}
