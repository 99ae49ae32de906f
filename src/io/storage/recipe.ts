import { constants } from "node:fs";
import { type FileHandle, open } from "node:fs/promises";
import { crc32 } from "node:zlib";
import { assert, bigEndian, type Digest, readBigEndian } from "../../core/base/index.ts";
import { BlobError, type Extent } from "../ports/index.ts";
import type { BlobFile } from "./checksums.ts";

// A recipe stores a large blob as a list of extents: copies of a base file, and literal bytes in the recipe itself.

const version = 1;
const extentsMax = 1024;
/** Sizes in bytes of the header (version and count), of an extent (length and offset), and of the checksum. */
const headerBytes = 3;
const extentBytes = 12;
const crcBytes = 4;
/** Most new bytes in a recipe. The transfer of a recipe cannot be resumed, unlike that of a whole file. */
const middleBytesMax = 16 * 1024 * 1024;
/** The bytes shared with the base must be at least this fraction of both the blob and the base. */
const sharedFractionMin = 0.75;

export const totalExtentLength = (extents: readonly Extent[]): number =>
  extents.reduce((sum, { length }) => sum + length, 0);

/** Returns the extents of bytes `start` to `end` (exclusive), each with its offset `at` in the blob. */
export function sliceExtents(
  extents: readonly Extent[],
  start: number,
  end: number,
): (Extent & { readonly at: number })[] {
  const slices: (Extent & { readonly at: number })[] = [];
  let next = 0;
  for (const { length, baseAt } of extents) {
    const first = next;
    const at = Math.max(start, next);
    next += length;
    const overlap = Math.min(end, next) - at;
    if (overlap > 0)
      slices.push({
        at,
        length: overlap,
        baseAt: baseAt === undefined ? baseAt : baseAt + at - first,
      });
  }
  return slices;
}

/**
 * Returns the extents of a blob of `size` bytes, given its `delta` against the blob that `previous`
 * describes. Both have the same base, of `baseBytes`, so recipes never form delta chains. Returns `undefined` if a
 * whole file is better.
 */
export function splicedExtents(
  previous: readonly Extent[],
  delta: readonly Extent[],
  { size, baseBytes }: { readonly size: number; readonly baseBytes: number },
): readonly Extent[] | undefined {
  const middle = totalExtentLength(delta.filter(({ baseAt }) => baseAt === undefined));
  if (middle > middleBytesMax) return undefined;
  const spliced = delta.flatMap(({ length, baseAt }): Extent[] =>
    baseAt === undefined ? [{ length }] : sliceExtents(previous, baseAt, baseAt + length),
  );
  const extents: Extent[] = [];
  for (const { length, baseAt } of spliced) {
    const last = extents.at(-1);
    if (last !== undefined && last.baseAt === undefined && baseAt === undefined)
      extents.splice(-1, 1, { length: last.length + length });
    else if (length > 0) extents.push({ length, baseAt });
  }
  assert(totalExtentLength(extents) === size, "a recipe has all bytes of its blob");
  const shared = totalExtentLength(extents.filter(({ baseAt }) => baseAt !== undefined));
  const isWorthwhile =
    shared >= sharedFractionMin * Math.max(size, baseBytes) && extents.length <= extentsMax;
  return isWorthwhile ? extents : undefined;
}

/** Encodes the header of a recipe's file. The literal bytes follow it, in the order of their extents. */
export function encodeExtents(extents: readonly Extent[]): Buffer {
  const body = Buffer.concat([
    bigEndian(version, 1),
    bigEndian(extents.length, 2),
    ...extents.flatMap(({ length, baseAt = -1 }) => [
      bigEndian(length, 6),
      bigEndian(baseAt + 1, 6),
    ]),
  ]);
  return Buffer.concat([body, bigEndian(crc32(body), crcBytes)]);
}

async function readExtents(file: FileHandle): Promise<readonly Extent[] | undefined> {
  const buffer = Buffer.alloc(headerBytes + extentsMax * extentBytes + crcBytes);
  const { bytesRead } = await file.read(buffer, 0, buffer.length, 0);
  const count = buffer.readUInt16BE(1);
  const end = headerBytes + count * extentBytes;
  if (buffer[0] !== version || end + crcBytes > bytesRead) return undefined;
  if (buffer.readUInt32BE(end) !== crc32(buffer.subarray(0, end))) return undefined;
  return Array.from({ length: count }, (_, i) => {
    const at = headerBytes + i * extentBytes;
    const baseOffsetPlusOne = readBigEndian(buffer.subarray(at + 6, at + 12));
    const length = readBigEndian(buffer.subarray(at, at + 6));
    return { length, baseAt: baseOffsetPlusOne === 0 ? undefined : baseOffsetPlusOne - 1 };
  });
}

/** The two files of a recipe: its extents and literal bytes, and a hard link to the file of its base. */
export const recipeFiles = (path: string): Readonly<Record<"recipe" | "base", string>> => ({
  recipe: `${path}.recipe`,
  base: `${path}.base`,
});

/** A blob that is stored as a recipe (delta), read like a file. */
export class RecipeFile implements BlobFile {
  readonly extents: readonly Extent[];
  readonly #recipe: FileHandle;
  readonly #base: FileHandle;

  private constructor(extents: readonly Extent[], recipe: FileHandle, base: FileHandle) {
    this.extents = extents;
    this.#recipe = recipe;
    this.#base = base;
  }

  /** `path` is the blob's path, without an extension. Throws BLOB_CORRUPT, and disk errors. */
  static async open(digest: Digest, path: string): Promise<RecipeFile> {
    const { recipe, base } = recipeFiles(path);
    const flags = constants.O_RDONLY | constants.O_NOFOLLOW;
    const handle = await open(recipe, flags);
    try {
      const extents = await readExtents(handle);
      if (extents === undefined)
        throw new BlobError("BLOB_CORRUPT", digest, `${recipe} is damaged`);
      return new RecipeFile(extents, handle, await open(base, flags));
    } catch (error) {
      await handle.close();
      throw error;
    }
  }

  async read(
    buffer: Buffer,
    offset: number,
    length: number,
    position: number,
  ): Promise<{ readonly bytesRead: number }> {
    const literalsBefore = sliceExtents(this.extents, 0, position).filter(
      (extent) => extent.baseAt === undefined,
    );
    let literalOffset =
      headerBytes +
      this.extents.length * extentBytes +
      crcBytes +
      totalExtentLength(literalsBefore);
    let bytesRead = 0;
    for (const extent of sliceExtents(this.extents, position, position + length)) {
      const file = extent.baseAt === undefined ? this.#recipe : this.#base;
      const result = await file.read(
        buffer,
        offset + bytesRead,
        extent.length,
        extent.baseAt ?? literalOffset,
      );
      bytesRead += result.bytesRead;
      if (result.bytesRead < extent.length) break;
      if (extent.baseAt === undefined) literalOffset += extent.length;
    }
    return { bytesRead };
  }

  async close(): Promise<void> {
    await Promise.all([this.#recipe.close(), this.#base.close()]);
  }
}
