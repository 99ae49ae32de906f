import { createHash } from "node:crypto";
import { type Digest, limits, messageOf } from "../../../core/base/index.ts";
import { sha256 } from "../../../core/crypto/index.ts";
import { type BlobStore, BucketError } from "../../../io/ports/index.ts";

/** Content that a tree references. */
export interface FileContent {
  readonly digest: Digest;
  /** Bytes. */
  readonly size: number;
}

/** The only fault that proves damage of a blob that the store keeps. */
export const wrongDigestFault = "its content has the wrong SHA-256";

const isSmall = ({ size }: FileContent): boolean => size <= limits.packedBlobBytesMax;

/**
 * Reads files, and returns what is wrong with each one that is not intact. A damaged blob becomes a
 * suspect. Throws `BucketError`, and the reason of `signal`.
 */
export async function checkFiles(
  blobs: BlobStore,
  files: readonly FileContent[],
  signal: AbortSignal,
): Promise<ReadonlyMap<Digest, string>> {
  const faults = new Map<Digest, string>();
  for (const { digest } of files)
    if (!blobs.has(digest)) faults.set(digest, "its content is missing");
  const intact = new Set<Digest>();
  const small = files.filter(isSmall).map(({ digest }) => digest);
  for await (const { digest, bytes } of blobs.readMany(small)) {
    signal.throwIfAborted();
    if (sha256(bytes) === digest) intact.add(digest);
  }
  // Small files come first: a running host may repair them while a large one is read.
  for (const file of files.toSorted((a, b) => a.size - b.size)) {
    if (intact.has(file.digest) || faults.has(file.digest)) continue;
    const fault = await contentFault(blobs, file, signal);
    if (fault !== undefined) faults.set(file.digest, fault);
  }
  return faults;
}

async function contentFault(
  blobs: BlobStore,
  { digest, size }: FileContent,
  signal: AbortSignal,
): Promise<string | undefined> {
  if (!blobs.has(digest)) return "its content is damaged";
  try {
    const hash = createHash("sha256");
    for await (const piece of blobs.lend(digest, { start: 0, end: size })) {
      signal.throwIfAborted();
      hash.update(piece);
    }
    return hash.digest("hex") === digest ? undefined : wrongDigestFault;
  } catch (error) {
    // A failure of the bucket does not prove that the blob is damaged.
    if (error instanceof BucketError || signal.aborted) throw error;
    return messageOf(error);
  }
}

/** Slots of each table of {@link RecentFiles}: 8 MiB. */
const slots = 2 ** 20;

/**
 * Remembers checked content in fixed memory, so that a file with several paths is usually read once. A new digest
 * replaces the one in its slot. Large files have their own table, since reading them twice costs the most.
 */
export class RecentFiles {
  readonly #small = new Float64Array(slots);
  readonly #large = new Float64Array(slots);

  has(file: FileContent): boolean {
    return this.#tableOf(file)[slotOf(file)] === tagOf(file);
  }

  add(file: FileContent): void {
    this.#tableOf(file)[slotOf(file)] = tagOf(file);
  }

  #tableOf(file: FileContent): Float64Array {
    return isSmall(file) ? this.#small : this.#large;
  }
}

// Slot and tag together are 72 bits of the digest. No tag is 0, which marks an empty slot.
const slotOf = ({ digest }: FileContent): number => Number.parseInt(digest.slice(0, 5), 16);
const tagOf = ({ digest }: FileContent): number => 1 + Number.parseInt(digest.slice(5, 18), 16);
