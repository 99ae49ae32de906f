import { link, open, rename, rm, stat } from "node:fs/promises";
import { dirname } from "node:path";
import type { Digest } from "../../core/base/index.ts";
import { syncDirectory, writeWhole } from "../files/index.ts";
import { BlobError, type Splice } from "../ports/index.ts";
import { type BlobFile, type Sums, stretchBytes, sumsOfPrefix } from "./checksums.ts";
import {
  type Extent,
  encodeExtents,
  lengthOf,
  RecipeFile,
  recipeFiles,
  sliceOf,
  splicedExtents,
} from "./recipe.ts";

interface Wish {
  readonly digest: Digest;
  readonly size: number;
  readonly splice: Splice;
  /** The blob that the splice names: its path and its open file. */
  readonly before: { readonly path: string; readonly file: BlobFile };
  /** Where the draft is written, without an ending. */
  readonly path: string;
}

/** A recipe that is being written, and is no blob yet. */
export class DraftRecipe {
  readonly #wish: Wish;
  readonly #old: readonly Extent[];
  readonly #extents: readonly Extent[];

  private constructor(wish: Wish, old: readonly Extent[], extents: readonly Extent[]) {
    this.#wish = wish;
    this.#old = old;
    this.#extents = extents;
  }

  /** Returns `undefined` if the blob is better off in a file of its own, or the disk has no hard links. */
  static async begin(wish: Wish): Promise<DraftRecipe | undefined> {
    const { size, splice, before, path } = wish;
    const known = before.file instanceof RecipeFile ? before.file.extents : undefined;
    const base = known === undefined ? before.path : recipeFiles(before.path).base;
    try {
      const baseBytes = (await stat(base)).size;
      const old = known ?? [{ length: baseBytes, baseAt: 0 }];
      const extents = splicedExtents(old, splice, { size, baseBytes });
      if (extents === undefined) return undefined;
      await link(base, recipeFiles(path).base);
      return new DraftRecipe(wish, old, extents);
    } catch (error) {
      if (error instanceof Error && "syscall" in error) return undefined;
      throw error;
    }
  }

  /**
   * Writes the recipe. Returns the sums of the blob as it reads back, whatever became of the base meanwhile;
   * `undefined` if `middle` ends early. Throws BLOB_CORRUPT if it is too long.
   */
  async write(middle: AsyncIterable<Uint8Array>): Promise<Sums | undefined> {
    const { digest, size, splice, path } = this.#wish;
    const handle = await open(recipeFiles(path).recipe, "wx", 0o600);
    let at = 0;
    const add = async (piece: Uint8Array): Promise<void> => {
      await writeWhole(handle, [piece], at);
      at += piece.length;
    };
    try {
      await add(encodeExtents(this.#extents));
      for await (const piece of this.#ownBefore(0, splice.prefix)) await add(piece);
      const end = at + size - splice.prefix - splice.suffix;
      for await (const piece of middle) {
        if (at + piece.length <= end) await add(piece);
        else throw new BlobError("BLOB_CORRUPT", digest, `the source sent too much of ${digest}`);
      }
      if (at < end) return undefined;
      const old = lengthOf(this.#old);
      for await (const piece of this.#ownBefore(old - splice.suffix, old)) await add(piece);
      await handle.sync();
    } finally {
      await handle.close();
    }
    const file = await RecipeFile.open(digest, path);
    return sumsOfPrefix(file, size).finally(() => file.close());
  }

  /** The bytes of the earlier blob between `start` and `end` that are not in its base. */
  async *#ownBefore(start: number, end: number): AsyncGenerator<Uint8Array> {
    for (const { at, length, baseAt } of sliceOf(this.#old, start, end))
      for (let done = 0; baseAt === undefined && done < length; done += stretchBytes) {
        const room = Buffer.alloc(Math.min(stretchBytes, length - done));
        await this.#wish.before.file.read(room, 0, room.length, at + done);
        yield room;
      }
  }

  /** Makes it the blob at `path`. The base is durable first, so that no recipe is ever without one. */
  async moveTo(path: string): Promise<void> {
    const [from, to] = [recipeFiles(this.#wish.path), recipeFiles(path)];
    await rm(to.recipe, { force: true });
    await rename(from.base, to.base);
    await syncDirectory(dirname(path));
    await rename(from.recipe, to.recipe);
  }

  /** Removes what is left of the draft. */
  discard(): Promise<void> {
    return removeRecipe(this.#wish.path);
  }
}

/** Removes the files of a recipe, if there is one. Its base stays as long as it has another name. */
export async function removeRecipe(path: string): Promise<void> {
  const { recipe, base } = recipeFiles(path);
  for (const file of [recipe, base]) await rm(file, { force: true });
}
