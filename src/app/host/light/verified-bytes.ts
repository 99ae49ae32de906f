import { createHash } from "node:crypto";
import { createReadStream } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { join } from "node:path";
import { limits } from "../../../core/base/index.ts";
import type { Leaf } from "../../../core/mirror/index.ts";
import {
  type ChunkedFile,
  exportTree,
  type MirrorClient,
  NoHonestServerError,
} from "../../client/trees/index.ts";

type File = Extract<Leaf, { kind: "file" }>;

/** Chunks fetched at once. */
const stretch = 4;

export interface Wanted {
  readonly file: File;
  /** `/@HEIGHT/TREE/path`. With a fixed height, a server that has moved on to another one does not look like a liar. */
  readonly url: string;
  readonly start: number;
  /** Exclusive. */
  readonly end: number;
}

/**
 * Yields bytes `start` to `end` of a file, each verified before it is handed out. Small files are verified as a whole,
 * large ones chunk by chunk. A large file whose leaf commits to no chunks is stored on this disk first and verified
 * there. Throws {@link NoHonestServerError} if no server delivers the right bytes.
 */
export async function* verifiedBytes(
  client: MirrorClient,
  wanted: Wanted,
  spool: string,
): AsyncGenerator<Uint8Array> {
  const { file, start, end } = wanted;
  if (file.size <= limits.blobChunkBytes) {
    yield (await client.small(file.digest, wanted.url)).subarray(start, end);
    return;
  }
  const list = hasChunks(file) ? await listOf(client, file) : undefined;
  if (list === undefined || !hasChunks(file)) return yield* spooled(client, wanted, spool);
  let hasBegun = false;
  try {
    for await (const piece of chunked(client, { ...wanted, file }, list)) {
      hasBegun = true;
      yield piece;
    }
  } catch (error) {
    if (hasBegun || !(error instanceof NoHonestServerError)) throw error;
    // No server has chunks that match the list, so the list is wrong.
    yield* spooled(client, wanted, spool);
  }
}

function hasChunks(file: File): file is ChunkedFile {
  return file.chunks !== undefined;
}

/** Returns the list of chunks. `undefined` if no server has one that matches: the publisher may have got it wrong. */
async function listOf(client: MirrorClient, file: ChunkedFile): Promise<Uint8Array | undefined> {
  try {
    return await client.chunkList(file);
  } catch (error) {
    if (error instanceof NoHonestServerError) return undefined;
    throw error;
  }
}

/** Fetches the next stretch while one is handed out. */
async function* chunked(
  client: MirrorClient,
  { file, start, end }: Wanted & { readonly file: ChunkedFile },
  list: Uint8Array,
): AsyncGenerator<Uint8Array> {
  const chunk = limits.blobChunkBytes;
  const last = Math.ceil(end / chunk);
  const whole = start === 0 && end === file.size ? createHash("sha256") : undefined;
  const fetchFrom = (first: number): Promise<Uint8Array> | undefined => {
    if (first >= last) return undefined;
    const some = client.chunks(file, list, { first, count: Math.min(stretch, last - first) });
    // It may fail while the one before it is still being sent. The error surfaces once it is awaited.
    some.catch(() => undefined);
    return some;
  };
  let first = Math.floor(start / chunk);
  let coming = fetchFrom(first);
  while (coming !== undefined) {
    const bytes = await coming;
    const at = first * chunk;
    first += stretch;
    coming = fetchFrom(first);
    whole?.update(bytes);
    // Only the publisher says that these chunks make up the file. That is checked before the last of them leaves.
    if (coming === undefined && whole !== undefined) {
      const isRight = whole.digest("hex") === file.digest;
      client.judgeChunks(file.digest, isRight);
      if (!isRight)
        throw new NoHonestServerError("a file whose chunks are those of its digest", [], []);
    }
    yield bytes.subarray(Math.max(0, start - at), Math.max(0, end - at));
  }
}

async function* spooled(
  client: MirrorClient,
  { file, start, end }: Wanted,
  spool: string,
): AsyncGenerator<Uint8Array> {
  const directory = await mkdtemp(join(spool, "smalti-light-"));
  try {
    await exportTree(client, new Map([["content", file]]), { directory });
    const path = join(directory, "content");
    if (end > start)
      yield* createReadStream(path, { start, end: end - 1 }) as AsyncIterable<Buffer>;
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}
