import { randomBytes } from "node:crypto";
import { constants, existsSync, readFileSync } from "node:fs";
import { chmod, copyFile, mkdir, open, readFile, rename, rm, stat } from "node:fs/promises";
import { dirname, join } from "node:path";
import { Readable } from "node:stream";
import { type Digest, limits } from "../../core/base/index.ts";
import { sha256 } from "../../core/crypto/index.ts";
import { diskSpace, ignoreAbsent, replaceFile, unlessAbsent } from "../files/index.ts";
import { BlobError, type BlobStore, type SizedBlob, StorageError } from "../ports/index.ts";
import { hashPrefix } from "./checksums.ts";
import { LargeFiles } from "./large-files.ts";
import { PartialFiles } from "./partial-files.ts";

/** How a file became a seed. `present`: the host had its content already. */
export type SeedOutcome = "reflinked" | "copied" | "present";

/**
 * Local files that wait beside a blob store, named by their digest. They are not blobs, so nothing serves or collects
 * them. One process may add seeds while the host takes them. They are not synced, because taking verifies them.
 */
export class SeedStore {
  readonly #blobsDirectory: string;
  readonly #directory: string;
  readonly #marker: string;
  readonly #large: LargeFiles;

  constructor(dataDirectory: string) {
    this.#blobsDirectory = join(dataDirectory, "blobs");
    this.#directory = join(this.#blobsDirectory, "seed");
    this.#marker = join(this.#directory, "keep-until");
    this.#large = new LargeFiles(this.#blobsDirectory, undefined);
  }

  #path(digest: Digest): string {
    return join(this.#directory, digest.slice(0, 2), digest);
  }

  /** Returns the time until which unused seeds are kept, POSIX milliseconds; `undefined` if there are none. */
  keptUntilMs(): number | undefined {
    if (!existsSync(this.#directory)) return undefined;
    try {
      return Number(readFileSync(this.#marker, "utf8")) || 0;
    } catch (error) {
      // A removal was interrupted.
      return ignoreAbsent(error) ?? 0;
    }
  }

  /** Sets that time. A running host takes the change as a sign of new seeds. */
  async keepUntil(tsMs: number): Promise<void> {
    await mkdir(this.#directory, { recursive: true, mode: 0o700 });
    await replaceFile(this.#marker, `${tsMs}\n`);
  }

  has(digest: Digest): boolean {
    return existsSync(this.#path(digest));
  }

  /** Adds a file with this content. It makes no hard link, through which a later write would change the blob. */
  async add(file: string, blob: SizedBlob): Promise<SeedOutcome> {
    const path = this.#path(blob.digest);
    for (const copy of [path, this.#large.path(blob.digest)])
      if (await hasContent(copy, blob)) return "present";
    await mkdir(dirname(path), { recursive: true, mode: 0o700 });
    const temporary = `${path}.${randomBytes(6).toString("hex")}`;
    try {
      const outcome = await copyFile(file, temporary, constants.COPYFILE_FICLONE_FORCE).then(
        () => "reflinked" as const,
        () => this.#copy(file, temporary, blob.size),
      );
      await chmod(temporary, 0o600);
      await rename(temporary, path);
      return outcome;
    } catch (error) {
      await rm(temporary, { force: true });
      throw error;
    }
  }

  async #copy(file: string, to: string, size: number): Promise<"copied"> {
    const { freeBytes, reserveBytes } = diskSpace(this.#directory);
    if (freeBytes < size + reserveBytes)
      throw new StorageError(
        "STORAGE_WRITE_FAILED",
        `${this.#directory} has ${freeBytes} bytes free, too few to copy ${file} and leave ${reserveBytes} for the host; free some disk space, and run the command again`,
      );
    await copyFile(file, to, constants.COPYFILE_FICLONE);
    return "copied";
  }

  /** Moves seeds into the store, and discards damaged ones. All small ones are in memory at once. */
  async moveInto(store: BlobStore, wanted: readonly SizedBlob[]): Promise<void> {
    const small: { readonly digest: Digest; readonly bytes: Uint8Array }[] = [];
    for (const { digest, size } of wanted) {
      const path = this.#path(digest);
      if ((await stat(path).catch(ignoreAbsent))?.size !== size) continue;
      if (size > limits.packedBlobBytesMax) await this.#moveLarge(store, { digest, size });
      else
        small.push({
          digest,
          bytes: (await unlessAbsent(path, () => readFile(path))) ?? new Uint8Array(0),
        });
    }
    await store.putSmall(small.filter(({ digest, bytes }) => sha256(bytes) === digest));
    await Promise.all(wanted.map(({ digest }) => this.remove(digest)));
  }

  /** Renames a seed to a partial file that lacks no byte, so a reflink stays one. */
  async #moveLarge(store: BlobStore, blob: SizedBlob): Promise<void> {
    const partial = { ...blob, isAdopted: true, offset: blob.size, by: "seed" };
    try {
      await rename(this.#path(blob.digest), new PartialFiles(this.#blobsDirectory).path(partial));
    } catch (error) {
      // Another task has taken it.
      return ignoreAbsent(error);
    }
    try {
      await store.putLarge(partial, Readable.from([]));
    } catch (error) {
      if (!(error instanceof BlobError)) throw error;
    } finally {
      await store.removePartial(partial);
    }
  }

  /** Removes a seed if it can. {@link clear} reports what prevents that. */
  remove(digest: Digest): Promise<void> {
    return rm(this.#path(digest), { force: true }).catch(() => undefined);
  }

  clear(): Promise<void> {
    return rm(this.#directory, { recursive: true, force: true });
  }
}

async function hasContent(path: string, { digest, size }: SizedBlob): Promise<boolean> {
  const handle = existsSync(path) ? await open(path, "r").catch(() => undefined) : undefined;
  if (handle === undefined) return false;
  try {
    return (
      (await handle.stat()).size === size && (await hashPrefix(handle, size)).digest() === digest
    );
  } finally {
    await handle.close();
  }
}
