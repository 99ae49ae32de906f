import { link, open, rename, rm, stat } from "node:fs/promises";
import { dirname } from "node:path";
import type { Digest } from "../../core/base/index.ts";
import { probeFile, syncDirectory, writeFully } from "../files/index.ts";
import {
  BlobError,
  type Extent,
  extentsOfSplice,
  fillExtents,
  type Splice,
} from "../ports/index.ts";
import { type BlobFile, type BlobHasher, hashPrefix, ioBytes } from "./checksums.ts";
import {
  encodeExtents,
  RecipeFile,
  recipeFiles,
  sliceExtents,
  splicedExtents,
  totalExtentLength,
} from "./recipe.ts";

interface DraftOptions {
  readonly digest: Digest;
  readonly size: number;
  readonly splice: Splice;
  /** The earlier blob that the splice refers to: its path and its open file. */
  readonly before: { readonly path: string; readonly file: BlobFile };
  /** Path of the draft, without an extension. */
  readonly path: string;
}

/** A recipe (delta) that is being written, and is not a stored blob yet. */
export class DraftRecipe {
  readonly #options: DraftOptions;
  readonly #previousExtents: readonly Extent[];
  /** The blob in terms of the earlier blob. */
  readonly #delta: readonly Extent[];
  readonly #extents: readonly Extent[];

  private constructor(
    options: DraftOptions,
    previousExtents: readonly Extent[],
    { delta, extents }: Readonly<Record<"delta" | "extents", readonly Extent[]>>,
  ) {
    this.#delta = delta;
    this.#options = options;
    this.#previousExtents = previousExtents;
    this.#extents = extents;
  }

  /**
   * Starts a draft. Returns `undefined` if a whole file suits the blob better, or the file system has no hard links.
   */
  static async begin(options: DraftOptions): Promise<DraftRecipe | undefined> {
    const { size, splice, before, path } = options;
    const recipeExtents = before.file instanceof RecipeFile ? before.file.extents : undefined;
    const base = recipeExtents === undefined ? before.path : recipeFiles(before.path).base;
    try {
      const baseBytes = (await stat(base)).size;
      const previousExtents = recipeExtents ?? [{ length: baseBytes, baseAt: 0 }];
      const delta = extentsOfSplice(splice, { size, baseSize: totalExtentLength(previousExtents) });
      if (delta === undefined) return undefined;
      const extents = splicedExtents(previousExtents, delta, { size, baseBytes });
      if (extents === undefined) return undefined;
      // An earlier draft may not have been discarded.
      await removeRecipe(path);
      await link(base, recipeFiles(path).base);
      return new DraftRecipe(options, previousExtents, { delta, extents });
    } catch (error) {
      if (error instanceof Error && "syscall" in error) return undefined;
      throw error;
    }
  }

  /** The bytes that are not in the base. */
  get literalBytes(): number {
    return totalExtentLength(this.#extents.filter(({ baseAt }) => baseAt === undefined));
  }

  /**
   * Writes the recipe. Returns the hashes of the blob as it reads back, which detects any change to the base in the
   * meantime; `undefined` if `middle` ends early. Throws BLOB_CORRUPT if `middle` is too long.
   */
  async write(middle: AsyncIterable<Uint8Array>): Promise<BlobHasher | undefined> {
    const { digest, size, path } = this.#options;
    const handle = await open(recipeFiles(path).recipe, "wx", 0o600);
    let offset = 0;
    const append = async (piece: Uint8Array): Promise<void> => {
      await writeFully(handle, [piece], offset);
      offset += piece.length;
    };
    try {
      await append(encodeExtents(this.#extents));
      const end = offset + this.literalBytes;
      const copy = (from: number, to: number) => this.#previousLiteralBytes(from, to);
      for await (const piece of fillExtents(this.#delta, middle, copy)) {
        if (offset + piece.length <= end) await append(piece);
        else
          throw new BlobError(
            "BLOB_CORRUPT",
            digest,
            `the source sent too many bytes for blob ${digest}`,
          );
      }
      if (offset < end) return undefined;
      await handle.sync();
    } finally {
      await handle.close();
    }
    const file = await RecipeFile.open(digest, path);
    return hashPrefix(file, size).finally(() => file.close());
  }

  /** Yields the bytes of the earlier blob between `start` and `end` that are not in its base. */
  async *#previousLiteralBytes(start: number, end: number): AsyncGenerator<Uint8Array> {
    for (const { at, length, baseAt } of sliceExtents(this.#previousExtents, start, end))
      for (let done = 0; baseAt === undefined && done < length; done += ioBytes) {
        const buffer = Buffer.alloc(Math.min(ioBytes, length - done));
        await this.#options.before.file.read(buffer, 0, buffer.length, at + done);
        yield buffer;
      }
  }

  /**
   * Moves the draft to the blob's `path`. The link to the base is made durable first, so that a recipe always has a
   * base.
   */
  async moveTo(path: string): Promise<void> {
    const from = recipeFiles(this.#options.path);
    const to = recipeFiles(path);
    await rm(to.recipe, { force: true });
    await rename(from.base, to.base);
    await syncDirectory(dirname(path));
    await rename(from.recipe, to.recipe);
  }

  /** Removes what is left of the draft. */
  discard(): Promise<void> {
    return removeRecipe(this.#options.path);
  }
}

/** Removes the files of a recipe, if there is one. Its base stays as long as it has another hard link. */
export async function removeRecipe(path: string): Promise<void> {
  const { recipe, base } = recipeFiles(path);
  for (const file of [recipe, base]) if (probeFile(file)) await rm(file, { force: true });
}
