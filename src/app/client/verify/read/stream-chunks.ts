import { createHash, type Hash } from "node:crypto";
import { setMaxListeners } from "node:events";
import { limits } from "../../../../core/base/index.ts";
import { Notifier } from "../../../shared/async/index.ts";
import { type ChunkedFile, convictSuspects, fetchChunks } from "./fetch-chunks.ts";
import { NoHonestServerError, type ServerPool } from "./server-pool.ts";
import { SourceShares } from "./source-shares.ts";

/**
 * The chunks that may be in flight or wait for a consumer. Concurrent downloads divide `shared` (48 MiB) among them, so
 * that stalled consumers hold little memory each. A nearby server gets one request of `min` chunks at a time.
 */
const ahead = { min: 4, shared: 192 };
/** One request takes at most this fraction of a download's chunks ahead. */
const requestShareMax = 1 / 6;
/** Interval at which the consumer looks for its chunk without being notified, milliseconds. */
const recheckMs = 60_000;
/** The downloads in progress, and the chunks that they are ahead together. Bound: one weak entry per pool. */
const downloads = new WeakMap<ServerPool, { count: number; chunks: number }>();

/** Bytes `start` to before `end` of a file whose verified chunk list is `list`. */
export interface ChunkRange {
  readonly file: ChunkedFile;
  readonly list: Uint8Array;
  readonly start: number;
  readonly end: number;
  /** A SHA-256 state over the bytes before `start`, if the caller has them. */
  readonly hashBefore?: Hash;
}

/**
 * Yields a range of a file in order, each chunk verified against the chunk list. Distant servers are used at once,
 * each according to its speed. If the range completes the file, its digest is verified before the last bytes are
 * yielded. Throws {@link NoHonestServerError}.
 */
export async function* streamChunks(
  pool: ServerPool,
  range: ChunkRange,
): AsyncGenerator<Uint8Array> {
  const { file, start, end, hashBefore = start === 0 ? createHash("sha256") : undefined } = range;
  const fileHash = end === file.size ? hashBefore : undefined;
  // They belong to this download: another leaf may have the same digest and another list.
  const suspects = new Set<string>();
  let offset = start - (start % limits.blobChunkBytes);
  for await (const bytes of fetchInOrder(pool, range, suspects)) {
    const piece = bytes.subarray(Math.max(0, start - offset), Math.max(0, end - offset));
    offset += bytes.length;
    fileHash?.update(piece);
    // Only the publisher claims that these chunks make up the file. Verify that before the last of them is sent.
    if (offset >= end && fileHash !== undefined) {
      const matches = fileHash.digest("hex") === file.digest;
      if (!matches) throw new NoHonestServerError("a file whose chunks match its digest", [], []);
      convictSuspects(pool, file.digest, suspects);
    }
    yield piece;
  }
}

/** Yields the chunks that cover a range, and fetches the next ones while the consumer works. */
async function* fetchInOrder(
  pool: ServerPool,
  { file, list, start, end }: ChunkRange,
  suspects: Set<string>,
): AsyncGenerator<Uint8Array> {
  const shares = new SourceShares();
  const changed = new Notifier();
  const cancel = new AbortController();
  const { signal } = cancel;
  setMaxListeners(0, signal);
  const concurrent = downloads.get(pool) ?? { count: 0, chunks: 0 };
  downloads.set(pool, concurrent);
  const arrived = new Map<number, Uint8Array>();
  const last = Math.ceil(end / limits.blobChunkBytes);
  /** The first chunk that is not yielded yet, and the first that is not requested yet. */
  let due = Math.floor(start / limits.blobChunkBytes);
  let next = due;
  const onChunk = (bytes: Uint8Array, index: number): void => {
    arrived.set(index, bytes);
    changed.notify();
  };
  // The file's digest does not cover the fetched bytes before `start`, so it cannot prove that part of the list.
  const onMismatch = (server: string, index: number): void => {
    if (index * limits.blobChunkBytes >= start) suspects.add(server);
  };
  const request = async (first: number, count: number, preferred?: string): Promise<void> => {
    const onEnd = shares.begin(preferred ?? "");
    const startedMs = performance.now();
    await fetchChunks(pool, { file, list, first, count, preferred, onChunk, onMismatch, signal });
    onEnd(count * limits.blobChunkBytes, performance.now() - startedMs);
    fill();
  };
  const nextShare = (): { readonly server?: string; readonly chunks: number } | undefined => {
    if (next >= last || signal.aborted) return undefined;
    const sources = pool.distantSources;
    const isIdle = due + arrived.size === next;
    const isCrowded = concurrent.count * ahead.min > ahead.shared;
    if (isCrowded || sources.length === 0)
      return isIdle ? serialShare(arrived.size, isCrowded) : undefined;
    // Downloads that began earlier may still hold a larger share.
    const free = ahead.shared - (concurrent.chunks - (next - due));
    const aheadMax = Math.max(ahead.min, Math.min(free, ahead.shared / concurrent.count));
    const share =
      next - due < aheadMax ? shares.next(sources, last - due - arrived.size) : undefined;
    const chunksMax = Math.max(2, Math.round(aheadMax * requestShareMax));
    return share && { ...share, chunks: Math.min(share.chunks, chunksMax) };
  };
  const fill = (): void => {
    for (let share = nextShare(); share !== undefined; share = nextShare()) {
      const count = Math.min(share.chunks, last - next);
      request(next, count, share.server).catch((error: unknown) => cancel.abort(error));
      next += count;
      concurrent.chunks += count;
    }
  };
  concurrent.count++;
  try {
    while (due < last) {
      fill();
      const bytes = arrived.get(due);
      if (bytes === undefined) {
        signal.throwIfAborted();
        await changed.next(recheckMs, signal);
      } else {
        arrived.delete(due++);
        concurrent.chunks--;
        yield bytes;
      }
    }
  } finally {
    concurrent.count--;
    concurrent.chunks -= next - due;
    // A complete response ends by itself, and its connection stays open.
    if (due < last) cancel.abort();
  }
}

/** The next request of a download that sends one at a time. Among many downloads, each holds a single chunk. */
function serialShare(waiting: number, isCrowded: boolean): { readonly chunks: number } | undefined {
  const [waitingMax, chunks] = isCrowded ? [0, 1] : [ahead.min, ahead.min];
  return waiting <= waitingMax ? { chunks } : undefined;
}
