import { existsSync } from "node:fs";
import { rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { syncDirectory } from "../files/index.ts";
import { type Bucket, BucketError, rebuildWarning } from "../ports/index.ts";
import { isBlobObjectName } from "./blob-location.ts";

/** Name of the object that identifies the owner of all other objects, and of the local file that records the claim. */
const ownerName = "owner";
const ownerBytesMax = 256;

/** The file that exists while the blob store in a directory has content in a bucket. */
export const claimPath = (directory: string): string => join(directory, ownerName);

/** What a blob store knows of its files in the bucket. */
interface UploadedFiles {
  readonly isEmpty: boolean;
  sizeOf(name: string): number | undefined;
}

/**
 * A bucket that is used only while it belongs to this host. Under a mistyped prefix every file would seem lost, and two
 * hosts with one prefix would overwrite each other's packs. So the first upload is an object that names the owner.
 */
export class ClaimedBucket implements Bucket {
  readonly where: string;
  readonly versions: Bucket["versions"];
  readonly #bucket: Bucket;
  readonly #directory: string;
  readonly #owner: string;
  readonly #uploaded: UploadedFiles;
  /** Result of the last ownership check: the bucket names this owner, or none yet. */
  #ownership: "ours" | "free" | undefined;
  #checking: Promise<boolean> | undefined;
  #claiming: Promise<void> | undefined;
  #isListed = false;
  /** A check that runs beside the release must not record the claim again. */
  #isReleased = false;

  constructor(
    bucket: Bucket,
    options: {
      readonly directory: string;
      readonly owner: string;
      readonly uploaded: UploadedFiles;
    },
  ) {
    this.where = bucket.where;
    const { versions } = bucket;
    this.versions = versions && {
      areKept: () => versions.areKept(),
      listOld: (start) => versions.listOld(start),
      removeOld: (name) => this.#checkListing().then(() => versions.removeOld(name)),
    };
    this.#bucket = bucket;
    this.#directory = options.directory;
    this.#owner = options.owner;
    this.#uploaded = options.uploaded;
  }

  /** Whether this host has claimed the bucket, and not released it. */
  get isClaimed(): boolean {
    return existsSync(claimPath(this.#directory));
  }

  /** Ensures that the bucket names this owner. Throws BucketError. */
  async claim(): Promise<void> {
    if (this.#ownership === "ours") return;
    this.#isReleased = false;
    this.#claiming ??= this.#claimNow().finally(() => {
      this.#claiming = undefined;
    });
    await this.#claiming;
  }

  async #claimNow(): Promise<void> {
    // A check in progress may have begun before the release was taken back.
    await this.#checking?.catch(() => undefined);
    if (await this.#checkOwner()) return;
    const path = await this.#writeTemporaryClaim();
    const bytes = Buffer.byteLength(this.#owner);
    await this.#bucket.put(ownerName, { path, bytes, unlessPresent: true });
    // Another host may have claimed the bucket at the same moment.
    if (!(await this.#checkOwner()))
      throw new BucketError(this.where, `the object ${ownerName} is missing after its upload`);
  }

  /**
   * Releases the claim once the bucket has no content. Some credentials cannot delete the object, which is harmless.
   */
  async release(): Promise<void> {
    if (!this.isClaimed) return;
    await this.#checkOwner();
    [this.#isReleased, this.#ownership] = [true, undefined];
    await rm(claimPath(this.#directory));
    await syncDirectory(this.#directory);
    await this.#bucket.remove(ownerName).catch(() => undefined);
  }

  /** Throws BucketError if it is the wrong bucket or prefix. */
  async verifyOwner(): Promise<void> {
    await this.#checkOwner();
  }

  /** Whether this host has claimed the bucket. Throws BucketError if it is the wrong bucket or prefix. */
  #checkOwner(): Promise<boolean> {
    this.#checking ??= this.#checkOwnerNow().finally(() => {
      this.#checking = undefined;
    });
    return this.#checking;
  }

  async #checkOwnerNow(): Promise<boolean> {
    const path = claimPath(this.#directory);
    const owner = await this.#bucket.get(ownerName, 0, ownerBytesMax);
    this.#ownership = undefined;
    if (owner === undefined && (await this.#lacksContent()))
      throw new BucketError(
        this.where,
        `the content that this host moved to a bucket is not in this one: restore the previous [blobs] s3 setting; if the content is lost, stop the host, and remove ${path} and data/state; ${rebuildWarning}`,
      );
    if (owner !== undefined && Buffer.from(owner).toString() !== this.#owner)
      throw new BucketError(
        this.where,
        `the object ${ownerName} does not name this host: give each host a prefix of its own; to take over from a host that is gone, delete that object`,
      );
    const isOurs = owner !== undefined && !this.#isReleased;
    if (isOurs && !existsSync(path)) {
      await rename(await this.#writeTemporaryClaim(), path);
      await syncDirectory(this.#directory);
    }
    this.#ownership = isOurs ? "ours" : "free";
    return owner !== undefined;
  }

  /**
   * Whether content was uploaded, but this bucket has none of it. A missing owner object does not prove that: earlier
   * releases wrote none, and an operator may delete it.
   */
  async #lacksContent(): Promise<boolean> {
    const { isEmpty } = this.#uploaded;
    if (isEmpty && !this.isClaimed) return false;
    for await (const { name, bytes } of this.#bucket.list())
      if (isEmpty ? isBlobObjectName(name) : this.#uploaded.sizeOf(name) === bytes) return false;
    return true;
  }

  async #writeTemporaryClaim(): Promise<string> {
    const path = `${claimPath(this.#directory)}.new`;
    await writeFile(path, this.#owner, { mode: 0o600 });
    return path;
  }

  async put(name: string, file: Parameters<Bucket["put"]>[1]): Promise<void> {
    await (this.#ownership === "ours" ? this.#checkOwner() : this.claim());
    if (!this.#isListed) await this.#checkListing();
    await this.#bucket.put(name, file);
  }

  async get(name: string, start: number, end: number): Promise<Uint8Array | undefined> {
    if (this.#ownership === undefined) await this.#checkOwner();
    const bytes = await this.#bucket.get(name, start, end);
    if (bytes === undefined) await this.#checkOwner();
    return bytes;
  }

  async remove(name: string): Promise<void> {
    await this.#checkOwner();
    await this.#bucket.remove(name);
  }

  async *list(start?: string): ReturnType<Bucket["list"]> {
    await this.#checkListing();
    yield* this.#bucket.list(start);
  }

  /** Runs reads of one object. Returns `undefined` if they fail while the bucket works; an outage throws BucketError. */
  async unlessUnreadable<T>(read: () => Promise<T>): Promise<T | undefined> {
    try {
      return await read();
    } catch (error) {
      if (!(error instanceof BucketError)) throw error;
      await this.#checkOwner();
      return undefined;
    }
  }

  /** An empty listing proves nothing unless the service lists the owner. Some store `a//b` as `a/b`, and do not. */
  async #checkListing(): Promise<void> {
    if (!(await this.#checkOwner()) || this.#isListed) return;
    for await (const { name } of this.#bucket.list(ownerName))
      this.#isListed ||= name === ownerName;
    if (!this.#isListed)
      throw new BucketError(
        this.where,
        `it has the object ${ownerName}, but does not list it; if [blobs] s3 has a prefix with //, write a single / there`,
      );
  }

  close(): void {
    this.#bucket.close();
  }
}
