import { messageOf } from "../../core/base/index.ts";
import { isPackName } from "./blob-location.ts";
import type { ClaimedBucket } from "./claimed-bucket.ts";
import type { ColdIndex } from "./cold-index.ts";
import type { ImmutableFiles } from "./immutable-files.ts";
import { localPath } from "./large-directory.ts";
import type { OldVersions } from "./old-versions.ts";
import { fingerprintOfFile, identifyPack, isSamePack } from "./pack-objects.ts";

interface DeletionDeps {
  readonly directory: string;
  readonly bucket: ClaimedBucket;
  readonly index: ColdIndex;
  readonly files: ImmutableFiles;
  readonly oldVersions: OldVersions;
  readonly signal: AbortSignal;
  readonly uploadPacks: () => Promise<void>;
  /** Called when the name of a local file has become free. */
  readonly onNameFreed: () => void;
}

/**
 * The gate for deleting objects. The index may come from a backup, so a detached entry alone deletes nothing: the host
 * must have no use for the file, and a pack must be the one that the index describes.
 */
export class BucketDeletions {
  readonly #deps: DeletionDeps;
  /** Requests: all, those for packs, and the latter as of the last seal. A previous process may have left one. */
  readonly #requests = { all: 1, served: 0, packs: 1, sealed: 0 };
  /** The next sweep begins after this object, so that one refusal blocks no other. */
  #cursor: string | undefined;
  /** Why objects or their versions remain. Some credentials may write but not delete. */
  problem: string | undefined;

  constructor(deps: DeletionDeps) {
    this.#deps = deps;
  }

  /** Whether a request has come since the last sweep began. */
  get isRequested(): boolean {
    return this.#requests.all > this.#requests.served;
  }

  /** `hasMovedBlobs`: a pack's live blobs were copied. That counts even if it is not in the bucket: they may come from one that is. */
  request({ hasMovedBlobs }: { readonly hasMovedBlobs: boolean }): void {
    this.#requests.all++;
    if (hasMovedBlobs) this.#requests.packs++;
  }

  /** Deletes what it may, until the bucket refuses. */
  async sweep(): Promise<void> {
    if (!this.isRequested && this.problem === undefined) return;
    const { oldVersions } = this.#deps;
    this.#requests.served = this.#requests.all;
    const { due, obstacle } = await this.#uploadCopies();
    const failure = await this.#deleteAll(due).catch(
      (error: unknown) => `removed files are still in the bucket: ${messageOf(error)}`,
    );
    const refusal = await oldVersions.sweep();
    this.problem = failure ?? obstacle ?? refusal;
  }

  async #deleteAll(duePacks: ReadonlySet<string>): Promise<undefined> {
    const { index, signal } = this.#deps;
    for (const [name, size] of index.entriesWrapping(this.#cursor)) {
      if (signal.aborted) return;
      if (size !== undefined || (isPackName(name) && !duePacks.has(name))) continue;
      this.#cursor = name;
      await (isPackName(name) ? this.#deletePack(name) : this.#deleteLarge(name));
    }
  }

  /** The copies of a pack's live blobs reach the bucket first. Returns the packs that need not wait, and why others do. */
  async #uploadCopies(): Promise<{
    readonly due: ReadonlySet<string>;
    readonly obstacle?: string;
  }> {
    const { index, files, uploadPacks } = this.#deps;
    const { packs } = this.#requests;
    const due = new Set<string>();
    for (const [name, size] of index.entries("packs/")) if (size === undefined) due.add(name);
    if (due.size === 0 || index.target === "disk") return { due };
    try {
      if (this.#requests.sealed < packs) await files.seal();
      this.#requests.sealed = packs;
      await uploadPacks();
    } catch (error) {
      const obstacle = `removed packs stay in the bucket until their live content is uploaded again: ${messageOf(error)}`;
      // A bucket at its quota has room only after the deletions.
      if (!isBucketFull(error)) return { due: new Set(), obstacle };
    }
    return { due: this.#requests.packs === packs ? due : new Set() };
  }

  async #isUnneeded(name: string): Promise<boolean> {
    const { index, files } = this.#deps;
    return index.isDispensable(name) || ((await files.localSize(name)) === 0 && !files.has(name));
  }

  async #deleteLarge(name: string): Promise<void> {
    if (await this.#isUnneeded(name)) await this.#delete(name);
  }

  async #deletePack(name: string): Promise<void> {
    const { bucket, index } = this.#deps;
    if (!index.isDetached(name) || index.isUnread(name)) return;
    const found = await identifyPack(bucket, name, index.fingerprint(name));
    if (found === "absent") return this.#forget(name);
    const isUnneeded = async (): Promise<boolean> =>
      (await this.#isUnneeded(name)) || this.#isOnDisk(name);
    if (found === "expected" && (await isUnneeded())) return this.#delete(name);
    index.setUnread(name, true);
  }

  /** Whether a migration has restored a pack, perhaps before a restart. */
  async #isOnDisk(name: string): Promise<boolean> {
    const { directory, files, index } = this.#deps;
    const [bytes, known] = [await files.localSize(name), index.fingerprint(name)];
    if (index.target !== "disk" || known === undefined) return false;
    const own = await fingerprintOfFile(localPath(directory, name), bytes);
    return isSamePack(own, known) && files.isIntactLocally(name, bytes);
  }

  async #delete(name: string): Promise<void> {
    const { bucket, index } = this.#deps;
    // After a crash, the object must not be attached.
    await index.flushed();
    if (!index.isDetached(name)) return;
    await bucket.remove(name);
    await this.#forget(name);
  }

  async #forget(name: string): Promise<void> {
    const { index, files, oldVersions, onNameFreed } = this.#deps;
    await oldVersions.add(name);
    if (index.isDetached(name)) index.forget(name);
    if (isPackName(name) && (await files.localSize(name)) > 0) onNameFreed();
  }
}

/** Some services also speak of a quota when they limit the rate of requests. */
function isBucketFull(error: unknown): boolean {
  const reason = messageOf(error).replace(/^\S+: /, "");
  return /quota|StorageFull|InsufficientStorage/i.test(reason) && !/HTTP (429|503)/.test(reason);
}
