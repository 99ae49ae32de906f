import {
  constants,
  createReadStream,
  lstatSync,
  readdirSync,
  readlinkSync,
  renameSync,
  type Stats,
  symlinkSync,
  unlinkSync,
  writeFileSync,
} from "node:fs";
import { type FileHandle, open, writeFile } from "node:fs/promises";
import { dirname } from "node:path";
import { limits } from "../../../core/base/index.ts";
import type { Leaf } from "../../../core/mirror/index.ts";
import {
  ExportError,
  isUnsupported,
  type LocalDirectory,
  lstatIfPresent,
  type OwnedDestination,
  Spellings,
} from "../directory/index.ts";
import { type MirrorClient, withPath } from "../verify/index.ts";
import { digestOfFile, hashFile, type SpareFiles } from "./spare-files.ts";

export type File = Extract<Leaf, { kind: "file" }>;

/** Called for each file that has the right content. If the file was read, `stat` is from before that. */
type OnFile = (path: string, stat: Stats) => void;

/** Writes verified content into a destination. */
export class Target {
  readonly #destination: OwnedDestination;
  readonly #directory: LocalDirectory;
  /** Directory → whether it is new, and so has no earlier files. Bound: the leaves of one export, or of one batch. */
  readonly #isNew = new Map<string, boolean>();
  readonly #onFile: OnFile | undefined;
  readonly #spellings = new Spellings();

  readonly #spare: SpareFiles | undefined;

  constructor(
    destination: OwnedDestination,
    { onFile, spare }: { readonly onFile?: OnFile; readonly spare?: SpareFiles } = {},
  ) {
    this.#spare = spare;
    this.#destination = destination;
    this.#directory = destination.directory;
    this.#onFile = onFile;
  }

  /** Creates the parent directories of a path, so that an obstacle is found before the download. */
  prepare(path: string): void {
    const parent = dirname(path);
    if (!this.#isNew.has(parent)) this.#isNew.set(parent, this.#directory.makeParents(path));
    if (!this.#isNew.get(parent)) this.#refuseAlias(this.#directory.pathOf(path));
  }

  /** A file with another spelling may be the user's own. */
  #refuseAlias(file: string): void {
    if (this.#destination.abilities.has("names") || lstatIfPresent(file) === undefined) return;
    if (this.#spellings.isAlias(file))
      throw new ExportError(
        "NAMES_COLLIDE",
        `${JSON.stringify(file)} would replace a local file whose name differs only in case or Unicode form; move that file away, or let --delete remove it`,
      );
  }

  /** Whether a prepared path has the right content. */
  async has(path: string, file: File): Promise<boolean> {
    if (this.#isNew.get(dirname(path))) return false;
    const fullPath = this.#directory.pathOf(path);
    const stat = lstatIfPresent(fullPath);
    if (!stat?.isFile() || stat.size !== file.size) return false;
    if (!isLike(stat, file) && this.#destination.abilities.has("modes")) return false;
    const isSame = (await digestOfFile(fullPath, stat.size)) === file.digest;
    if (isSame) this.#onFile?.(path, stat);
    return isSame;
  }

  /** Copies a file from another path of the destination. Returns false if none has its content. */
  async reuse(path: string, file: File): Promise<boolean> {
    const source = await this.#spare?.find(file);
    if (source === undefined) return false;
    const temporary = this.#destination.temporary();
    // The source may change meanwhile, so the copy is verified.
    await writeFile(temporary, createReadStream(source), {
      ...creationOf(file),
      flush: file.size > limits.packedBlobBytesMax,
    });
    if ((await digestOfFile(temporary, file.size)) !== file.digest) return false;
    this.#commit(path, temporary, file);
    return true;
  }

  link(path: string, target: string): void {
    if (!this.#destination.abilities.has("links")) {
      if (this.#directory.mayDelete) this.#directory.remove(path);
      this.#destination.leftOut.add("links", path);
      return;
    }
    const fullPath = this.#directory.pathOf(path);
    const isLink = this.#directory.stat(path)?.isSymbolicLink() === true;
    if (isLink && readlinkSync(fullPath, "buffer").equals(Buffer.from(target))) return;
    const temporary = this.#destination.temporary();
    symlinkSync(target, temporary);
    this.#directory.moveIn(temporary, path);
  }

  /** Returns the mode that a new file gets. `process.umask()` would clear the umask briefly, for all threads. */
  #modeOfNew(file: File): number {
    const temporary = this.#destination.temporary();
    writeFileSync(temporary, "", creationOf(file));
    const { mode } = lstatSync(temporary);
    unlinkSync(temporary);
    return mode & 0o777;
  }

  /** Writes bytes that are verified already. For a small file, trips to the thread pool would cost more than the write. */
  async write(path: string, bytes: Uint8Array, file: File): Promise<void> {
    const temporary = this.#destination.temporary();
    try {
      if (bytes.length <= limits.packedBlobBytesMax)
        writeFileSync(temporary, bytes, creationOf(file));
      else await writeFile(temporary, bytes, { ...creationOf(file), flush: true });
      this.#commit(path, temporary, file);
    } catch (error) {
      throw withPath(error, this.#directory.pathOf(path));
    }
  }

  /** Returns the names of the unfinished files. That of an interrupted download is its digest. */
  partialNames(): ReadonlySet<string> {
    return new Set(readdirSync(this.#destination.scratch));
  }

  /** Downloads a large file, and resumes an interrupted download. */
  async writeLarge(
    { client, path, file }: { client: MirrorClient; path: string; file: File },
    onBytes: (offset: number) => void,
  ): Promise<void> {
    const partial = this.#destination.partial(file.digest);
    const flags = constants.O_RDWR | constants.O_CREAT | constants.O_NOFOLLOW;
    const handle = await open(partial, flags, creationOf(file).mode);
    try {
      await client.large(file, fileSink(handle, partial, onBytes));
      // An earlier run may have created it for another path.
      await handle.chmod(this.#modeOfNew(file)).catch((error: unknown) => {
        if (!isUnsupported(error)) throw error;
      });
      const verified = await handle.stat();
      // No run resumes this name: after a failed sync, a second one would succeed without the lost pages.
      const complete = this.#destination.temporary();
      this.#requireFile(partial, verified.ino, file);
      renameSync(partial, complete);
      await handle.sync();
      this.#requireFile(complete, verified.ino, file);
      this.#commit(path, complete, file);
    } catch (error) {
      throw withPath(error, this.#directory.pathOf(path));
    } finally {
      await handle.close();
    }
  }

  #requireFile(path: string, inode: number, { size }: File): void {
    this.#destination.requireOwnership();
    const found = lstatIfPresent(path);
    if (found?.ino !== inode || found.size > size) throw this.#destination.interferenceError();
  }

  #commit(path: string, temporary: string, file: File): void {
    const written = this.#directory.moveIn(temporary, path);
    if (file.executable && !isLike(written, file)) this.#destination.leftOut.add("modes", path);
    // Renaming changes the ctime. Another process may have replaced or edited the file since then.
    const stat = this.#onFile && lstatIfPresent(this.#directory.pathOf(path));
    if (stat?.ino === written.ino && stat.mtimeMs === written.mtimeMs && stat.size === file.size)
      this.#onFile?.(path, stat);
  }
}

/** The umask, or a default ACL, decides the mode. */
function creationOf({ executable }: File): { readonly flag: string; readonly mode: number } {
  return { flag: "wx", mode: executable ? 0o777 : 0o666 };
}

/** Whether a local file has the kind, size and mode of a tree's file. */
export function isLike(stat: Stats, { size, executable }: File): boolean {
  return stat.isFile() && stat.size === size && ((stat.mode & 0o111) !== 0) === executable;
}

function fileSink(
  handle: FileHandle,
  path: string,
  onBytes: (offset: number) => void,
): Parameters<MirrorClient["large"]>[1] {
  let offset = 0;
  return {
    isBorrowing: true,
    offset: async () => {
      offset = (await handle.stat()).size;
      return offset;
    },
    hash: () => hashFile(path),
    write: async (piece) => {
      // A full disk shortens one write, and fails only the next one.
      for (let done = 0; done < piece.length;)
        done += (await handle.write(piece, done, piece.length - done, offset + done)).bytesWritten;
      offset += piece.length;
      onBytes(offset);
    },
    reset: () => handle.truncate(0),
  };
}
