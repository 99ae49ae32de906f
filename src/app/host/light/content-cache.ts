import { codeOf, type Digest, limits } from "../../../core/base/index.ts";
import type { LightStatus } from "../../shared/api/index.ts";
import { type CacheDirectory, diskBytes } from "./cache-directory.ts";
import { readChunk, storedBytes } from "./cache-file.ts";
import { CacheFill } from "./cache-fill.ts";
import type { FileRange } from "./verified-bytes.ts";

const chunkBytes = limits.blobChunkBytes;

type Upstream = (range: FileRange) => AsyncGenerator<Uint8Array>;
/** Yields the first bytes of a range, and returns the offset up to which it got. */
type Prefix = AsyncGenerator<Uint8Array, number>;

export interface CachedRange extends FileRange {
  /** If true, a piece is valid only until the piece after the next is requested. */
  readonly isBorrowed?: boolean;
}

/** Keeps verified content on disk, by digest. Whatever the disk cannot store or supply comes from upstream. */
export class ContentCache {
  readonly #directory: CacheDirectory;
  readonly #upstream: Upstream;
  /** Downloads, by digest and chunk list: a publisher may state a wrong list. Bound: the requests in progress. */
  readonly #fills = new Map<string, CacheFill>();
  readonly #counts = { hits: 0, misses: 0, merged: 0 };
  readonly #onProblem: ((reason: string) => void) | undefined;
  #problem: string | undefined;

  /** `onProblem` is called when the disk begins to fail. */
  constructor(directory: CacheDirectory, upstream: Upstream, onProblem?: (reason: string) => void) {
    this.#directory = directory;
    this.#upstream = upstream;
    this.#onProblem = onProblem;
  }

  get status(): NonNullable<LightStatus["cache"]> {
    return { ...this.#directory.usage, ...this.#counts, problem: this.#problem };
  }

  /** Yields a range of a file. Throws the errors of upstream. */
  async *read(range: CachedRange): AsyncGenerator<Uint8Array> {
    let { start } = range;
    if (start < range.end && this.#directory.has(range.file.digest))
      start = yield* this.#readStored(range);
    if (start < range.end) start = yield* this.#readWhileFilling({ ...range, start });
    if (start >= range.end) return;
    const rest = { ...range, start };
    const hasTriedWhole =
      range.file.chunks === undefined || range.end - range.start === range.file.size;
    yield* this.#upstream(
      hasTriedWhole ? rest : { ...rest, viaWhole: () => this.#readWhileFilling(rest, "whole") },
    );
  }

  async *#readStored(range: CachedRange): Prefix {
    const { digest, size } = range.file;
    const stored = await this.#directory.open(digest).catch(this.#report);
    if (stored === undefined) return range.start;
    this.#counts.hits++;
    try {
      const reached = yield* piecesOf(range, (index, buffer) =>
        readChunk(stored.handle, { digest, size, index }, buffer()),
      );
      if (reached < range.end) await this.#directory.remove(digest).catch(this.#report);
      return reached;
    } finally {
      void stored.close().catch(this.#report);
    }
  }

  async *#readWhileFilling(range: CachedRange, extent?: "whole"): Prefix {
    const { digest, chunks, size } = range.file;
    const key = `${digest} ${chunks}`;
    // Such a file can be verified only as a whole, so any range costs all of it.
    const isIndivisible = extent === "whole" || size <= chunkBytes || chunks === undefined;
    const fill = this.#fillFor(key, isIndivisible ? { ...range, start: 0, end: size } : range);
    if (fill === undefined) return range.start;
    fill.readers++;
    try {
      if (isIndivisible) await fill.chunk(Math.ceil(size / chunkBytes) - 1, () => bufferFor(size));
      return yield* piecesOf(range, (index, buffer) => fill.chunk(index, buffer));
    } finally {
      if (--fill.readers === 0) {
        if (this.#fills.get(key) === fill) this.#fills.delete(key);
        await fill.close();
      }
    }
  }

  /** Joins a download, or starts one if the range is a whole file that fits. */
  #fillFor(key: string, range: FileRange): CacheFill | undefined {
    const { file, start, end } = range;
    const running = this.#fills.get(key);
    if (running?.canServe(start)) {
      this.#counts.merged++;
      return running;
    }
    this.#counts.misses++;
    const directory = this.#directory;
    if (end - start < file.size || diskBytes(storedBytes(file.size)) > directory.bytesMax)
      return undefined;
    const fill = new CacheFill({
      directory,
      file,
      content: this.#upstream(range),
      onWritten: this.#report,
    });
    this.#fills.set(key, fill);
    return fill;
  }

  readonly #report = (error?: unknown): undefined => {
    if (error !== undefined && this.#problem === undefined) this.#onProblem?.(String(error));
    // The status is public, so it names no path.
    this.#problem = error === undefined ? undefined : codeOf(error) || "EIO";
  };

  /** Whether any part of this content is on the disk. */
  has(digest: Digest): boolean {
    return this.#directory.has(digest) || this.#fillsOf(digest).length > 0;
  }

  #fillsOf(digest: Digest): readonly CacheFill[] {
    return [...this.#fills].flatMap(([key, fill]) => (key.startsWith(digest) ? [fill] : []));
  }

  async remove(digest: Digest): Promise<void> {
    await Promise.all(this.#fillsOf(digest).map((fill) => fill.abandon()));
    await this.#directory.remove(digest).catch(this.#report);
  }
}

const bufferFor = (size: number): Buffer =>
  Buffer.allocUnsafe(storedBytes(Math.min(size, chunkBytes)));

async function* piecesOf(
  { file, start, end, isBorrowed = false }: CachedRange,
  chunkAt: CacheFill["chunk"],
): Prefix {
  const buffers: Buffer[] = [];
  for (let index = Math.floor(start / chunkBytes); index * chunkBytes < end; index++) {
    const offset = index * chunkBytes;
    const chunk = await chunkAt(index, () => {
      const buffer = buffers[index % 2] ?? bufferFor(file.size);
      if (isBorrowed) buffers[index % 2] = buffer;
      return buffer;
    });
    if (chunk === undefined) return Math.max(start, offset);
    yield chunk.subarray(Math.max(0, start - offset), end - offset);
  }
  return end;
}
