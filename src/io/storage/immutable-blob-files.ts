import { bigEndian, type Digest, isDigest, readBigEndian } from "../../core/base/index.ts";
import { BlobError, type BlobStore, type StateStore, StorageError } from "../ports/index.ts";
import { BlobIndex } from "./blob-index.ts";
import { packName, packNumber } from "./blob-location.ts";
import type { ImmutableFiles } from "./cold-files.ts";
import { ignoreDataLoss, type LargeFiles, largeName } from "./large-files.ts";
import type { FileRecordLog } from "./record-log.ts";
import { headBytes } from "./record-reader.ts";

/** State-store key of the mark: the end of the packs as of the last indexed small blob. */
export const packedUntil = "packed";

/** Returns the {@link packedUntil} entry for the current end of the packs. */
export function packEndMark({ end }: FileRecordLog): [string, Uint8Array] {
  return [packedUntil, Buffer.concat([bigEndian(end.segment, 4), bigEndian(end.offset, 6)])];
}

type Store = BlobStore & { expandRecipe(digest: Digest): Promise<void> };

/** The immutable files of a blob store: full packs, and large blobs. */
export class ImmutableBlobFiles implements ImmutableFiles {
  readonly #store: Store;
  readonly #packs: FileRecordLog;
  readonly #large: LargeFiles;
  readonly #state: StateStore;
  readonly #index: BlobIndex;

  constructor(deps: {
    readonly store: Store;
    readonly packs: FileRecordLog;
    readonly large: LargeFiles;
    readonly index: StateStore;
  }) {
    this.#store = deps.store;
    this.#packs = deps.packs;
    this.#large = deps.large;
    this.#state = deps.index;
    this.#index = new BlobIndex(deps.index);
  }

  /**
   * Yields the names of the immutable files. A pack is immutable once a later one has a blob; until then, a restart
   * appends to it.
   */
  async *names(large?: Iterable<string>): AsyncGenerator<string> {
    const mark = this.#state.get(packedUntil);
    const current = mark === undefined ? 0 : readBigEndian(mark.subarray(0, 4));
    for (const { segment, bytes } of await this.#packs.sealed())
      if (bytes > 0 && segment < current) yield packName(segment);
    if (large !== undefined) return yield* large;
    for await (const [digest, { kind }] of this.#index.entries())
      if (kind === "large") yield largeName(digest);
  }

  async isIntactLocally(name: string, size: number): Promise<boolean> {
    const digest = digestInName(name);
    if (digest !== undefined) return this.#large.verify(digest);
    const [segment, reader] = [packNumber(name), this.#packs.reader()];
    for (let offset = 0; offset < size; ) {
      const record = await reader
        .read({ segment, offset })
        .catch((error: unknown) =>
          error instanceof StorageError ? undefined : ignoreDataLoss(error),
        );
      if (record === undefined) return false;
      offset += headBytes + record.bytes.length;
    }
    return true;
  }

  async hasAllBlobs(name: string, size: number): Promise<boolean> {
    if (digestInName(name) !== undefined) return this.isIntact(name);
    if (await this.isIntactLocally(name, size)) return true;
    let areAllReadable = true;
    for await (const [digest, location] of this.#index.entries())
      if (location.kind === "packed" && location.position.segment === packNumber(name))
        areAllReadable = (await this.#isReadable(digest)) && areAllReadable;
    return areAllReadable;
  }

  /**
   * Verifies a large blob, and expands it if it is a recipe (delta). Packs need no check, since each record has a
   * checksum.
   */
  async isIntact(name: string): Promise<boolean> {
    const digest = digestInName(name);
    if (digest === undefined) return true;
    await this.#store.expandRecipe(digest);
    return this.#isReadable(digest);
  }

  async #isReadable(digest: Digest): Promise<boolean> {
    try {
      const range = { start: 0, end: this.#store.size(digest) ?? 0, isAhead: false };
      for await (const _ of this.#store.lend(digest, range));
      return this.#store.has(digest);
    } catch (error) {
      if (error instanceof BlobError) return false;
      throw error;
    }
  }
}

/** Returns the large blob that a file holds; `undefined` for a pack. */
function digestInName(name: string): Digest | undefined {
  const digest = name.slice(largeName("" as Digest).length);
  return isDigest(digest) ? digest : undefined;
}
