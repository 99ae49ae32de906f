import type { Stats } from "node:fs";
import { type FileHandle, open } from "node:fs/promises";
import { type BucketReads, rangeBytes } from "./bucket-reads.ts";

/** Holes begin and end at multiples of this, since restored ranges do. */
const blockBytes = 4096;
const emptyBlock = Buffer.alloc(blockBytes);

const isHole = (block: Buffer): boolean => block.equals(emptyBlock.subarray(0, block.length));

interface LocalFile {
  readonly path: string;
  readonly stats: Stats;
  /** Whether all its bytes were read from the object. Then only the object's size is checked. */
  readonly isRestored: boolean;
}

/**
 * Compares every byte that a file has with its object. It reads the object back, because an entity tag only says what
 * the service once received. Throws BucketError.
 */
export async function compareWithObject(
  reads: BucketReads,
  { name, size }: { readonly name: string; readonly size: number },
  { path, stats, isRestored }: LocalFile,
): Promise<"same" | "other content" | "other size"> {
  if (stats.size > size) return "other size";
  const checksEnd = isRestored || size > rangeBytes;
  if (checksEnd && (await reads.get(name, size - 1, size)) === undefined) return "other size";
  if (isRestored) return "same";
  // A file system that compresses gives the same impression, so the blocks with data are still compared.
  const mayHaveHoles = stats.blocks * 512 < size;
  const file = await open(path, "r");
  try {
    let offset = 0;
    for await (const remote of reads.stream(name, size)) {
      const own = Buffer.alloc(remote.length);
      await file.read(own, 0, own.length, offset);
      const isSame = own.equals(remote) || (mayHaveHoles && matchesExceptHoles(own, remote));
      if (!isSame) return "other content";
      offset += remote.length;
    }
    return offset === size ? "same" : "other size";
  } finally {
    await file.close();
  }
}

function matchesExceptHoles(own: Buffer, remote: Uint8Array): boolean {
  for (let start = 0; start < own.length; start += blockBytes) {
    const block = own.subarray(start, start + blockBytes);
    if (!isHole(block) && !block.equals(remote.subarray(start, start + blockBytes))) return false;
  }
  return true;
}

/**
 * Returns bytes of an object that are to be written at an offset of a file, with the file's own in their place wherever it
 * has no hole. Those may be the only good copy. Only the range that `failed` its check is replaced.
 */
export async function keepingLocalBytes(
  file: FileHandle,
  { bytes, offset }: { readonly bytes: Uint8Array; readonly offset: number },
  failed: Readonly<Record<"start" | "end", number>> = { start: 0, end: 0 },
): Promise<Uint8Array> {
  const own = Buffer.allocUnsafe(bytes.length);
  own.fill(0, (await file.read(own, 0, own.length, offset)).bytesRead);
  if (own[0] === 0 && own.compare(own, 1, own.length, 0, own.length - 1) === 0) return bytes;
  // Holes are aligned in the file.
  for (let start = -(offset % blockBytes); start < own.length; start += blockBytes) {
    const [from, to] = [Math.max(0, start), start + blockBytes];
    if (isHole(own.subarray(from, to))) own.set(bytes.subarray(from, to), from);
  }
  const from = Math.min(own.length, Math.max(0, failed.start - offset));
  own.set(bytes.subarray(from, Math.max(from, failed.end - offset)), from);
  return own;
}

/** The pause before an object that differed again is compared once more, and the count that is a problem. */
const mismatch = { firstMs: 1000, maxMs: 600_000, reportedFrom: 3, trackedMax: 1024 };

/** Remembers objects that differ from their files, so that a bucket which damages uploads causes no endless traffic. */
export class Mismatches {
  /** Bound: `trackedMax`. While it is full, no other object is compared. */
  readonly #objects = new Map<string, { readonly count: number; readonly untilMs: number }>();
  readonly #exists: (name: string) => boolean;

  constructor(exists: (name: string) => boolean) {
    this.#exists = exists;
  }

  record(name: string, isSame: boolean): void {
    const count = (this.#objects.get(name)?.count ?? 0) + 1;
    const pauseMs = count === 1 ? 0 : Math.min(mismatch.maxMs, mismatch.firstMs * 2 ** count);
    if (isSame) this.#objects.delete(name);
    else this.#objects.set(name, { count, untilMs: performance.now() + pauseMs });
  }

  isPaused(name: string): boolean {
    const known = this.#objects.get(name);
    return known ? performance.now() < known.untilMs : this.#objects.size >= mismatch.trackedMax;
  }

  forgetRemoved(): void {
    for (const name of this.#objects.keys()) if (!this.#exists(name)) this.#objects.delete(name);
  }

  get problem(): string | undefined {
    for (const [name, { count }] of this.#objects)
      if (count >= mismatch.reportedFrom && this.#exists(name))
        return `the bucket keeps returning ${name} with other bytes than this host has, so it stays on the disk`;
    return undefined;
  }
}
