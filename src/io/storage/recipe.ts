import { constants } from "node:fs";
import { type FileHandle, open } from "node:fs/promises";
import { crc32 } from "node:zlib";
import { assert, bigEndian, type Digest, readBigEndian } from "../../core/base/index.ts";
import { BlobError, type Splice } from "../ports/index.ts";
import type { BlobFile } from "./checksums.ts";

/** Bytes of a blob that follow one another in the base, from `baseAt` on, or in the recipe itself. */
export interface Extent {
  readonly length: number;
  readonly baseAt?: number | undefined;
}

const version = 1;
const extentsMax = 1024;
/** Version and count; length and place of an extent; checksum. Bytes. */
const [leadBytes, extentBytes, tailBytes] = [3, 12, 4];
/** Most new bytes in a recipe. Unlike the transfer of a whole file, that of a recipe cannot be resumed. */
const middleBytesMax = 16 * 1024 * 1024;
/** A recipe consists of its base, and uses its base, at least to this share. */
const sharedLeast = 0.75;

export const lengthOf = (extents: readonly Extent[]): number =>
  extents.reduce((sum, { length }) => sum + length, 0);

/** The extents of bytes `start` to `end` (exclusive), each with its place `at` in the blob. */
export function sliceOf(
  extents: readonly Extent[],
  start: number,
  end: number,
): (Extent & { readonly at: number })[] {
  const found: (Extent & { readonly at: number })[] = [];
  let next = 0;
  for (const { length, baseAt } of extents) {
    const [first, at] = [next, Math.max(start, next)];
    next += length;
    const kept = Math.min(end, next) - at;
    if (kept > 0)
      found.push({ at, length: kept, baseAt: baseAt === undefined ? baseAt : baseAt + at - first });
  }
  return found;
}

/**
 * Returns the extents of a blob of `size` bytes that begins and ends like one with the extents `before`. Both have the
 * same base, of `baseBytes`, so recipes never form chains. `undefined` if a file of its own is better.
 */
export function splicedExtents(
  before: readonly Extent[],
  { prefix, suffix }: Pick<Splice, "prefix" | "suffix">,
  { size, baseBytes }: { readonly size: number; readonly baseBytes: number },
): readonly Extent[] | undefined {
  const [old, middle] = [lengthOf(before), size - prefix - suffix];
  if (middle < 0 || middle > middleBytesMax || Math.max(prefix, suffix) > old) return undefined;
  const all: Extent[] = [
    ...sliceOf(before, 0, prefix),
    { length: middle },
    ...sliceOf(before, old - suffix, old),
  ];
  const extents: Extent[] = [];
  for (const { length, baseAt } of all) {
    const last = extents.at(-1);
    if (last !== undefined && last.baseAt === undefined && baseAt === undefined)
      extents.splice(-1, 1, { length: last.length + length });
    else if (length > 0) extents.push({ length, baseAt });
  }
  assert(lengthOf(extents) === size, "a recipe has all bytes of its blob");
  const shared = lengthOf(extents.filter(({ baseAt }) => baseAt !== undefined));
  const isGood = shared >= sharedLeast * Math.max(size, baseBytes) && extents.length <= extentsMax;
  return isGood ? extents : undefined;
}

/** The beginning of a recipe's file. The recipe's own bytes follow it, in the order of their extents. */
export function encodeExtents(extents: readonly Extent[]): Buffer {
  const body = Buffer.concat([
    bigEndian(version, 1),
    bigEndian(extents.length, 2),
    ...extents.flatMap(({ length, baseAt = -1 }) => [
      bigEndian(length, 6),
      bigEndian(baseAt + 1, 6),
    ]),
  ]);
  return Buffer.concat([body, bigEndian(crc32(body), tailBytes)]);
}

async function readExtents(file: FileHandle): Promise<readonly Extent[] | undefined> {
  const room = Buffer.alloc(leadBytes + extentsMax * extentBytes + tailBytes);
  const { bytesRead } = await file.read(room, 0, room.length, 0);
  const count = room.readUInt16BE(1);
  const end = leadBytes + count * extentBytes;
  if (room[0] !== version || end + tailBytes > bytesRead) return undefined;
  if (room.readUInt32BE(end) !== crc32(room.subarray(0, end))) return undefined;
  return Array.from({ length: count }, (_, i) => {
    const at = leadBytes + i * extentBytes;
    const place = readBigEndian(room.subarray(at + 6, at + 12));
    const length = readBigEndian(room.subarray(at, at + 6));
    return { length, baseAt: place === 0 ? undefined : place - 1 };
  });
}

/** The two files of a recipe: its extents and own bytes, and a hard link to the file of its base. */
export const recipeFiles = (path: string): Readonly<Record<"recipe" | "base", string>> => ({
  recipe: `${path}.recipe`,
  base: `${path}.base`,
});

/** A blob that is stored as a recipe, read like a file. */
export class RecipeFile implements BlobFile {
  readonly extents: readonly Extent[];
  readonly #own: FileHandle;
  readonly #base: FileHandle;

  private constructor(extents: readonly Extent[], own: FileHandle, base: FileHandle) {
    this.extents = extents;
    this.#own = own;
    this.#base = base;
  }

  /** `path` is that of the blob, without an ending. Throws BLOB_CORRUPT, and errors of the disk. */
  static async open(digest: Digest, path: string): Promise<RecipeFile> {
    const { recipe, base } = recipeFiles(path);
    const flags = constants.O_RDONLY | constants.O_NOFOLLOW;
    const own = await open(recipe, flags);
    try {
      const extents = await readExtents(own);
      if (extents === undefined)
        throw new BlobError("BLOB_CORRUPT", digest, `${recipe} is damaged`);
      return new RecipeFile(extents, own, await open(base, flags));
    } catch (error) {
      await own.close();
      throw error;
    }
  }

  // biome-ignore lint/complexity/useMaxParams: those of a file handle
  async read(
    room: Buffer,
    offset: number,
    length: number,
    position: number,
  ): Promise<{ readonly bytesRead: number }> {
    const ownBefore = sliceOf(this.extents, 0, position).filter((one) => one.baseAt === undefined);
    let ownAt = leadBytes + this.extents.length * extentBytes + tailBytes + lengthOf(ownBefore);
    let bytesRead = 0;
    for (const extent of sliceOf(this.extents, position, position + length)) {
      const file = extent.baseAt === undefined ? this.#own : this.#base;
      const read = await file.read(room, offset + bytesRead, extent.length, extent.baseAt ?? ownAt);
      bytesRead += read.bytesRead;
      if (read.bytesRead < extent.length) break;
      if (extent.baseAt === undefined) ownAt += extent.length;
    }
    return { bytesRead };
  }

  async close(): Promise<void> {
    await Promise.all([this.#own.close(), this.#base.close()]);
  }
}
