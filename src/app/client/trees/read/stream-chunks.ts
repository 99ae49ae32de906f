import { createHash } from "node:crypto";
import { type Digest, limits } from "../../../../core/base/index.ts";
import type { Leaf } from "../../../../core/mirror/index.ts";
import { NoHonestServerError } from "./server-pool.ts";
import { SourceShares } from "./source-shares.ts";

/** A large file whose leaf commits to a list of chunk digests. */
export type ChunkedFile = Extract<Leaf, { kind: "file" }> & { readonly chunks: Digest };

/** The members of `ContentClient` that a download uses. */
interface ChunkSource {
  readonly distantSources: readonly string[];
  chunks(
    file: ChunkedFile,
    list: Uint8Array,
    part: { first: number; count: number; preferred: string | undefined },
  ): Promise<Uint8Array>;
  judgeChunks(digest: Digest, isRight: boolean): void;
}

/** The chunks in one request, and the requests that may be in flight or wait for the consumer. */
const plans = {
  near: { chunks: 4, aheadMax: 1 },
  distant: { chunks: 2, aheadMax: 16 },
};

/** Bytes `start` to before `end` of a file whose verified chunk list is `list`. */
interface ChunkRange {
  readonly file: ChunkedFile;
  readonly list: Uint8Array;
  readonly start: number;
  readonly end: number;
}

/**
 * Yields a range of a file in order, each chunk verified against the chunk list. Distant servers are used at once,
 * each according to its speed. If the range is the whole file, its digest is verified before the last bytes are
 * yielded. Throws {@link NoHonestServerError}.
 */
export async function* streamChunks(
  client: ChunkSource,
  range: ChunkRange,
): AsyncGenerator<Uint8Array> {
  const { file, start, end } = range;
  const fileHash = start === 0 && end === file.size ? createHash("sha256") : undefined;
  let offset = start - (start % limits.blobChunkBytes);
  for await (const bytes of fetchInOrder(client, range)) {
    fileHash?.update(bytes);
    // Only the publisher claims that these chunks make up the file. Verify that before the last of them is sent.
    if (offset + bytes.length >= end && fileHash !== undefined) {
      const matches = fileHash.digest("hex") === file.digest;
      client.judgeChunks(file.digest, matches);
      if (!matches) throw new NoHonestServerError("a file whose chunks match its digest", [], []);
    }
    yield bytes.subarray(Math.max(0, start - offset), Math.max(0, end - offset));
    offset += bytes.length;
  }
}

/** Yields the chunks that cover a range, and fetches the next ones while the consumer works. */
async function* fetchInOrder(
  client: ChunkSource,
  { file, list, start, end }: ChunkRange,
): AsyncGenerator<Uint8Array> {
  const plan = client.distantSources.length > 0 ? plans.distant : plans.near;
  const shares = new SourceShares();
  const pending: Promise<Uint8Array>[] = [];
  const last = Math.ceil(end / limits.blobChunkBytes);
  let next = Math.floor(start / limits.blobChunkBytes);
  const stop = (): void => {
    next = last;
  };
  const request = async (first: number, count: number): Promise<Uint8Array> => {
    const preferred = shares.choose(client.distantSources);
    const [onEnd, startedMs] = [shares.begin(preferred ?? ""), performance.now()];
    const bytes = await client.chunks(file, list, { first, count, preferred });
    onEnd(bytes.length, performance.now() - startedMs);
    fill();
    return bytes;
  };
  const fill = (): void => {
    while (next < last && shares.hasRoom && pending.length < plan.aheadMax) {
      const count = Math.min(plan.chunks, last - next);
      const response = request(next, count);
      next += count;
      // The error surfaces once the response is awaited.
      response.catch(stop);
      pending.push(response);
    }
  };
  try {
    fill();
    for (let response = pending[0]; response !== undefined; response = pending[0]) {
      const bytes = await response;
      void pending.shift();
      fill();
      yield bytes;
    }
  } finally {
    stop();
  }
}
