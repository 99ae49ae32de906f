import { messageOf } from "../../core/base/index.ts";
import type { ColdIndex } from "./cold-index.ts";
import { isPackName } from "./pack-salvage.ts";

/** The gate for deleting a pack from the bucket: its live blobs were copied to later packs, which must get there first. */
export class RemovedPacks {
  readonly #index: ColdIndex;
  /** Removals of packs: all, and those before the last seal. A previous process may have left one. */
  readonly #removals = { all: 1, sealed: 0 };

  constructor(index: ColdIndex) {
    this.#index = index;
  }

  /** Also for a pack that is not in the bucket: it may have had the copies from one that is. */
  onRemoved(): void {
    this.#removals.all++;
  }

  *#removed(): Generator<string> {
    for (const [name, size] of this.#index.entries("packs/")) if (size === undefined) yield name;
  }

  /** Uploads the copies. Returns which removed files may be deleted now, and why others must wait. */
  async release({
    seal,
    upload,
  }: Readonly<Record<"seal" | "upload", () => Promise<void>>>): Promise<{
    readonly isDue: (name: string) => boolean;
    readonly obstacle: string | undefined;
  }> {
    let obstacle: string | undefined;
    const { all } = this.#removals;
    const due = new Set(this.#removed());
    if (due.size > 0 && this.#index.target === "s3")
      try {
        if (this.#removals.sealed < all) await seal();
        this.#removals.sealed = all;
        await upload();
      } catch (error) {
        // A bucket at its quota has room only after the deletions.
        if (!/quota|StorageFull|InsufficientStorage/i.test(messageOf(error).replace(/^\S+: /, "")))
          obstacle = `removed packs stay in the bucket until their live content is uploaded again: ${messageOf(error)}`;
      }
    if (obstacle !== undefined || this.#removals.all !== all) due.clear();
    return { isDue: (name) => !isPackName(name) || due.has(name), obstacle };
  }
}
