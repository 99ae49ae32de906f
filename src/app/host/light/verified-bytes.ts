import { createReadStream } from "node:fs";
import { join } from "node:path";
import { limits } from "../../../core/base/index.ts";
import type { Leaf } from "../../../core/mirror/index.ts";
import { exportTree } from "../../client/copy/index.ts";
import {
  type ChunkedFile,
  type MirrorClient,
  NoHonestServerError,
  poolOf,
  streamChunks,
} from "../../client/verify/index.ts";
import type { ScratchSpace } from "./scratch-space.ts";

type File = Extract<Leaf, { kind: "file" }>;

export interface FileRange {
  readonly file: File;
  /** `/@HEIGHT/TREE/path`. With a fixed height, a server that has advanced to another one does not appear dishonest. */
  readonly url: string;
  readonly start: number;
  /** Exclusive. */
  readonly end: number;
  /** Tried first if the range costs the whole file. Yields its first bytes, and returns the offset up to which it got. */
  readonly viaWhole?: () => AsyncGenerator<Uint8Array, number>;
}

/**
 * Yields bytes `start` to `end` of a file, each verified before it is yielded. Small files are verified as a whole,
 * large ones chunk by chunk. A large file whose leaf commits to no chunk list is spooled to disk first and verified
 * there. Throws {@link NoHonestServerError} if no server delivers the correct bytes.
 */
export async function* verifiedBytes(
  client: MirrorClient,
  range: FileRange,
  spool: ScratchSpace,
): AsyncGenerator<Uint8Array> {
  const { file, start, end } = range;
  if (file.size <= limits.blobChunkBytes) {
    yield (await client.small(file.digest, range.url)).subarray(start, end);
    return;
  }
  const list = hasChunks(file) ? await fetchChunkList(client, file) : undefined;
  if (list === undefined || !hasChunks(file)) return yield* streamViaDisk(client, range, spool);
  let hasStarted = false;
  try {
    for await (const piece of streamChunks(poolOf(client), { file, list, start, end })) {
      hasStarted = true;
      yield piece;
    }
  } catch (error) {
    if (hasStarted || !(error instanceof NoHonestServerError)) throw error;
    // No server has chunks that match the list, so the list is wrong.
    yield* streamViaDisk(client, range, spool);
  }
}

function hasChunks(file: File): file is ChunkedFile {
  return file.chunks !== undefined;
}

/** Returns the chunk list. `undefined` if no server has one that matches: the publisher's digest of it may be wrong. */
async function fetchChunkList(
  client: MirrorClient,
  file: ChunkedFile,
): Promise<Uint8Array | undefined> {
  try {
    return await client.chunkList(file);
  } catch (error) {
    if (error instanceof NoHonestServerError) return undefined;
    throw error;
  }
}

async function* streamViaDisk(
  client: MirrorClient,
  range: FileRange,
  spool: ScratchSpace,
): AsyncGenerator<Uint8Array> {
  const { file, end, viaWhole } = range;
  const start = viaWhole ? yield* viaWhole() : range.start;
  if (start >= end) return;
  yield* spool.use(file.size, async function* (directory) {
    await exportTree(client, new Map([["content", file]]), { directory });
    const path = join(directory, "content");
    yield* createReadStream(path, { start, end: end - 1 }) as AsyncIterable<Buffer>;
  });
}
