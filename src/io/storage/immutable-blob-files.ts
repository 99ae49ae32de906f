import { stat } from "node:fs/promises";
import { bigEndian, type Digest, hasCode, isDigest, readBigEndian } from "../../core/base/index.ts";
import { sha256 } from "../../core/crypto/index.ts";
import { unlessAbsent } from "../files/index.ts";
import {
  BlobError,
  type BlobState,
  type BlobStore,
  DiskFullError,
  type StateStore,
  StorageError,
  type TakedownVerdict,
} from "../ports/index.ts";
import type { BlobIndex } from "./blob-index.ts";
import { packedType, packName, packNumber } from "./blob-location.ts";
import type { DiskBudget } from "./disk-budget.ts";
import type { ImmutableFiles } from "./immutable-files.ts";
import { localPath } from "./large-directory.ts";
import { ignoreDataLoss, type LargeFiles, largeName } from "./large-files.ts";
import type { FileRecordLog } from "./record-log.ts";
import { headBytes } from "./record-reader.ts";

/** State-store key of the mark: the end of the packs as of the last indexed small blob. */
export const packedUntil = "packed";

/** Returns the {@link packedUntil} entry for the current end of the packs. */
export function packEndMark({ end }: FileRecordLog): [string, Uint8Array] {
  return [packedUntil, Buffer.concat([bigEndian(end.segment, 4), bigEndian(end.offset, 6)])];
}

/** Small blobs that are stored with one sync. */
const adoptedBatchSize = 256;
const sealAttemptsMax = 16;

interface SmallBlob {
  readonly digest: Digest;
  readonly bytes: Uint8Array;
}

type Store = BlobStore & {
  readonly space: DiskBudget;
  readonly erasure: { readonly knowsRefusals: boolean; verdict(digest: Digest): TakedownVerdict };
  expandRecipe(digest: Digest): Promise<void>;
};

/** The immutable files of a blob store: full packs, and large blobs. */
export class ImmutableBlobFiles implements ImmutableFiles {
  readonly #directory: string;
  readonly #store: Store;
  readonly #packs: FileRecordLog;
  readonly #large: LargeFiles;
  readonly #state: StateStore;
  readonly #index: BlobIndex;
  /** Bound: the packs. */
  readonly #damagedPacks = new Set<string>();

  constructor(deps: {
    readonly directory: string;
    readonly store: Store;
    readonly packs: FileRecordLog;
    readonly large: LargeFiles;
    readonly state: StateStore;
    readonly index: BlobIndex;
  }) {
    this.#directory = deps.directory;
    this.#store = deps.store;
    this.#packs = deps.packs;
    this.#large = deps.large;
    this.#state = deps.state;
    this.#index = deps.index;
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
    for await (const [digest, { kind }] of this.#index.entries("stored"))
      if (kind === "large") yield largeName(digest);
  }

  async seal(options?: { readonly firstOpen: number }): Promise<void> {
    await this.#packs.resume();
    const { segment, offset } = this.#packs.end;
    const firstOpen = options?.firstOpen ?? (offset > 0 ? segment + 1 : segment);
    // A concurrent append puts the rotation off until the next sync, and a full disk until there is space.
    for (let failures = 0; this.#packs.end.segment < firstOpen;) {
      if (failures === sealAttemptsMax) throw new DiskFullError("no new pack can be created");
      const before = this.#packs.end.segment;
      await this.#packs.seal({ evenIfEmpty: true });
      failures = this.#packs.end.segment > before ? 0 : failures + 1;
    }
    const mark = packEndMark(this.#packs);
    await this.#packs.sync();
    this.#index.set([], mark);
  }

  async isIntactLocally(name: string, size: number): Promise<boolean> {
    const digest = digestInName(name);
    if (digest !== undefined) return this.#large.verify(digest);
    return (await this.#hasWholeRecords(name, size).catch(ignoreDataLoss)) === true;
  }

  async #hasWholeRecords(name: string, size: number): Promise<boolean> {
    const segment = packNumber(name);
    const reader = this.#packs.reader();
    for (let offset = 0; offset < size;) {
      const record = await reader.read({ segment, offset });
      if (record === undefined) return false;
      offset += headBytes + record.bytes.length;
    }
    return true;
  }

  async localSize(name: string): Promise<number> {
    const path = localPath(this.#directory, name);
    return (await unlessAbsent(path, () => stat(path)))?.size ?? 0;
  }

  has(name: string): boolean {
    const digest = digestInName(name);
    return digest !== undefined && this.#store.state(digest) !== undefined;
  }

  hasSuspect(name: string): boolean {
    const digest = digestInName(name);
    if (digest !== undefined) return this.#store.state(digest) === "suspect";
    return this.#index.packedIn(packNumber(name), "suspect").length > 0;
  }

  isErased(name: string): boolean {
    const digest = digestInName(name);
    return (
      digest !== undefined && !this.has(name) && this.#store.erasure.verdict(digest) === "erased"
    );
  }

  expect(name: string, size: number): void {
    const digest = digestInName(name);
    if (digest === undefined || this.has(name)) return;
    const verdict = this.#store.erasure.verdict(digest);
    if (verdict === "none") this.#store.suspects.add({ digest, size });
    if (verdict === "hidden")
      this.#index.put(digest, { state: "withheld", location: { kind: "large", size } });
  }

  async recheckLargeSuspects(): Promise<void> {
    for await (const [digest, { kind }] of this.#index.entries("suspect"))
      if (kind === "large") await this.#store.suspects.recheck(digest);
  }

  hasWithheld(name: string): boolean {
    const digest = digestInName(name);
    if (digest !== undefined) return this.#store.state(digest) === "withheld";
    return this.#index.packedIn(packNumber(name), "withheld").length > 0;
  }

  async findSuspects(name: string, size: number): Promise<void> {
    const digest = digestInName(name);
    if (digest === undefined) await this.#readPack(packNumber(name));
    else if (this.#store.has(digest)) this.#store.suspects.add({ digest, size });
  }

  /** Unlike other reads, `readMany` bypasses the cache of recent blobs. It omits a blob after any error. */
  async #readPack(segment: number): Promise<void> {
    for await (const [digest, location] of this.#index.entries("stored")) {
      if (location.kind !== "packed" || location.position.segment !== segment) continue;
      const { done } = await this.#store.readMany([digest]).next();
      if (done === true) await this.#isReadable(digest);
    }
  }

  get canAdopt(): boolean {
    return this.#store.erasure.knowsRefusals;
  }

  async adopt(
    blobs: AsyncIterable<Uint8Array>,
    isDoubtful: (pack: string) => boolean,
  ): Promise<void> {
    let batch: SmallBlob[] = [];
    for await (const bytes of blobs) {
      const digest = sha256(bytes);
      if (await this.#isSafe(digest, isDoubtful)) continue;
      if (batch.push({ digest, bytes }) < adoptedBatchSize) continue;
      await this.#storeAgain(batch);
      batch = [];
    }
    await this.#storeAgain(batch);
  }

  /** Whether a blob can be read, from a file that is not lost when it is evicted. */
  async #isSafe(digest: Digest, isDoubtful: (pack: string) => boolean): Promise<boolean> {
    const location = this.#index.get(digest);
    if (location === undefined) return false;
    const isAtRisk = location.kind === "packed" && isDoubtful(packName(location.position.segment));
    return !(isAtRisk || (await this.#store.readMany([digest]).next()).done === true);
  }

  async #storeAgain(blobs: readonly SmallBlob[]): Promise<void> {
    const bytes = blobs.reduce((sum, blob) => sum + headBytes + blob.bytes.length, 0);
    await this.#store.space.reserve({ bytes, hasPriority: false }, () => this.#move(blobs));
    const missing = blobs.filter(({ digest }) => this.#stateFor(digest) === "suspect");
    await this.#store.putSmall(missing).catch((error: unknown) => {
      if (!hasCode(error, "TAKEN_DOWN")) throw error;
    });
  }

  /** The state that a blob has in the index, or is to have; `undefined` if it must not return. */
  #stateFor(digest: Digest): BlobState | undefined {
    const states = { none: "suspect", hidden: "withheld", erased: undefined } as const;
    return this.#store.state(digest) ?? states[this.#store.erasure.verdict(digest)];
  }

  /** Gives the stored and the withheld blobs a new copy. They keep their state, so none is unreadable meanwhile. */
  async #move(blobs: readonly SmallBlob[]): Promise<void> {
    const copies = blobs
      .filter(({ digest }) => (this.#stateFor(digest) ?? "suspect") !== "suspect")
      .map(({ digest, bytes }) => {
        const position = this.#packs.append(packedType, bytes);
        return { digest, location: { kind: "packed", position, size: bytes.length } as const };
      });
    if (copies.length === 0) return;
    const mark = packEndMark(this.#packs);
    await this.#packs.sync();
    this.#index.set([], mark);
    for (const { digest, location } of copies) {
      const isTakenDown = this.#store.erasure.verdict(digest) !== "none";
      // A blob that was erased meanwhile is withheld again, so that the erasure is repeated.
      const state = this.#store.state(digest) ?? (isTakenDown ? "withheld" : undefined);
      if (state !== undefined) this.#index.put(digest, { state, location });
    }
  }

  /** Verifies a pack or a large blob, and expands a recipe (delta). */
  async isIntact(name: string): Promise<boolean> {
    const digest = digestInName(name);
    if (digest === undefined) return this.#isPackIntact(name);
    await this.#store.expandRecipe(digest);
    return this.#isReadable(digest);
  }

  /** A damaged pack stays on the disk, where its operator can put an intact copy back. */
  async #isPackIntact(name: string): Promise<boolean> {
    if (this.#damagedPacks.has(name)) return false;
    const pack = (await this.#packs.sealed()).find(({ segment }) => packName(segment) === name);
    const isIntact = await this.#hasWholeRecords(name, pack?.bytes ?? 0).catch((error: unknown) => {
      if (error instanceof StorageError) return false;
      throw error;
    });
    if (!isIntact) this.#damagedPacks.add(name);
    return isIntact;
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
