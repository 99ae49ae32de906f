import { existsSync } from "node:fs";
import { rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { syncDirectory } from "../files/index.ts";
import { type Bucket, BucketError, rebuildWarning } from "../ports/index.ts";
import { isColdName } from "./blob-places.ts";

/** Name of the object that says whose files the others are, and of the file that says that it was written. */
const ownerName = "owner";
const ownerBytesMax = 256;

/** The file that exists while the blob store in a directory has content in a bucket. */
export const claimPath = (directory: string): string => join(directory, ownerName);

/** What a blob store knows of its files in the bucket. */
interface Moved {
  readonly isEmpty: boolean;
  sizeOf(name: string): number | undefined;
}

/**
 * A bucket that is used only while it is the right one. Under a mistyped prefix every file would seem lost, and two hosts
 * with one prefix would overwrite each other's packs. So the first upload is an object that names the owner.
 */
export class ClaimedBucket implements Bucket {
  readonly where: string;
  readonly #bucket: Bucket;
  readonly #directory: string;
  readonly #owner: string;
  readonly #moved: Moved;
  /** What the bucket last said: it names this owner, or nobody yet. */
  #seen: "ours" | "free" | undefined;
  #looking: Promise<boolean> | undefined;
  #claiming: Promise<void> | undefined;

  constructor(
    bucket: Bucket,
    of: { readonly directory: string; readonly owner: string; readonly moved: Moved },
  ) {
    this.where = bucket.where;
    this.#bucket = bucket;
    this.#directory = of.directory;
    this.#owner = of.owner;
    this.#moved = of.moved;
  }

  /** Makes sure that the bucket names this owner. Throws BucketError. */
  async claim(): Promise<void> {
    if (this.#seen === "ours") return;
    this.#claiming ??= this.#claimNow().finally(() => {
      this.#claiming = undefined;
    });
    await this.#claiming;
  }

  async #claimNow(): Promise<void> {
    if (await this.#look()) return;
    const path = await this.#draft();
    await this.#bucket.put(ownerName, { path, bytes: Buffer.byteLength(this.#owner) });
    // Another host may have done the same just now.
    if (!(await this.#look())) throw new BucketError(this.where, `it did not keep ${ownerName}`);
  }

  /** Gives the bucket up, once it has no content. Some keys may not remove the object, which does no harm. */
  async release(): Promise<void> {
    if (!existsSync(claimPath(this.#directory))) return;
    await this.#look();
    await rm(claimPath(this.#directory));
    await syncDirectory(this.#directory);
    this.#seen = undefined;
    await this.#bucket.remove(ownerName).catch(() => undefined);
  }

  /** Whether the bucket is claimed. Throws BucketError if this is the wrong place. */
  #look(): Promise<boolean> {
    this.#looking ??= this.#lookNow().finally(() => {
      this.#looking = undefined;
    });
    return this.#looking;
  }

  async #lookNow(): Promise<boolean> {
    const path = claimPath(this.#directory);
    const named = await this.#bucket.get(ownerName, 0, ownerBytesMax);
    this.#seen = undefined;
    if (named === undefined && (await this.#lacksContent()))
      throw new BucketError(
        this.where,
        `the content that this host moved to a bucket is not here: put [blobs] s3 back as it was; if the content is lost, stop the host, and remove ${path} and data/state; ${rebuildWarning}`,
      );
    if (named !== undefined && Buffer.from(named).toString() !== this.#owner)
      throw new BucketError(
        this.where,
        `the object ${ownerName} does not name this host: give each host a prefix of its own; to take over from a host that is gone, delete that object`,
      );
    if (named !== undefined && !existsSync(path)) {
      await rename(await this.#draft(), path);
      await syncDirectory(this.#directory);
    }
    this.#seen = named === undefined ? "free" : "ours";
    return named !== undefined;
  }

  /** Whether content was moved, and none of it is here. Earlier releases named no owner, and an operator may delete it. */
  async #lacksContent(): Promise<boolean> {
    const { isEmpty } = this.#moved;
    if (isEmpty && !existsSync(claimPath(this.#directory))) return false;
    for await (const { name, bytes } of this.#bucket.list())
      if (isEmpty ? isColdName(name) : this.#moved.sizeOf(name) === bytes) return false;
    return true;
  }

  async #draft(): Promise<string> {
    const path = `${claimPath(this.#directory)}.new`;
    await writeFile(path, this.#owner, { mode: 0o600 });
    return path;
  }

  async put(name: string, file: Parameters<Bucket["put"]>[1]): Promise<void> {
    await (this.#seen === "ours" ? this.#look() : this.claim());
    await this.#bucket.put(name, file);
  }

  async get(name: string, start: number, end: number): Promise<Uint8Array | undefined> {
    if (this.#seen === undefined) await this.#look();
    const bytes = await this.#bucket.get(name, start, end);
    if (bytes === undefined) await this.#look();
    return bytes;
  }

  async remove(name: string): Promise<void> {
    await this.#look();
    await this.#bucket.remove(name);
  }

  async *list(): ReturnType<Bucket["list"]> {
    await this.#look();
    yield* this.#bucket.list();
  }

  close(): void {
    this.#bucket.close();
  }
}
