import { createHash, type Hash } from "node:crypto";
import {
  constants,
  createReadStream,
  lstatSync,
  mkdirSync,
  readFileSync,
  readlinkSync,
  type Stats,
} from "node:fs";
import {
  type FileHandle,
  lstat,
  mkdir,
  open,
  readdir,
  rename,
  rm,
  rmdir,
  symlink,
  writeFile,
} from "node:fs/promises";
import { dirname, join } from "node:path";
import { limits } from "../../../core/base/index.ts";
import type { Leaf } from "../../../core/mirror/index.ts";
import { type MirrorClient, withPath } from "../verify/index.ts";

/** A tree cannot be written to this directory safely. Nothing outside it was changed. */
export class ExportError extends Error {
  override readonly name = "ExportError";
  readonly code: string;
  constructor(code: string, message: string) {
    super(message);
    this.code = code;
  }
}

export type File = Extract<Leaf, { kind: "file" }>;

/** Called for each file that has the right content. If the file was read, `stat` is from before that. */
export type OnFile = (path: string, stat: Stats) => void;

/** The target directory. Writes never follow a symbolic link below it. */
export class Target {
  readonly #root: string;
  readonly #partDirectory: string;
  /** Directories known to exist. Bound: those above the leaves of one export, or of one batch. */
  readonly #directories = new Set<string>();
  /** Those that this export created, which have no earlier files. Bound: the same. */
  readonly #created = new Set<string>();
  readonly #onFile: OnFile | undefined;
  #writes = 0;

  constructor(root: string, partName: string, onFile?: OnFile) {
    this.#onFile = onFile;
    this.#root = root;
    this.#partDirectory = join(root, partName);
  }

  /** Path in the private directory for unfinished files. Refuses anything else that has its name. */
  #partPath(name: string): string {
    const create = (): Stats => {
      // Another export may create it at the same time, so the result is checked too.
      mkdirSync(this.#partDirectory, { mode: 0o700, recursive: true });
      return lstatSync(this.#partDirectory);
    };
    const stat = lstatIfAny(this.#partDirectory) ?? create();
    if (!stat.isDirectory() || (process.getuid !== undefined && stat.uid !== process.getuid())) {
      throw new ExportError("UNSAFE_TARGET", `${this.#partDirectory} is in the way: remove it`);
    }
    return join(this.#partDirectory, name);
  }

  /** Whether the file system distinguishes names that differ only in case, Unicode form or invisible characters. */
  async distinguishesNames(): Promise<boolean> {
    const name = `probe-${process.pid}-\u00e9`;
    const probe = this.#partPath(name);
    const others = [name.toUpperCase(), name.normalize("NFD"), name.replace("b", "b\u200b")].map(
      (other) => join(this.#partDirectory, other),
    );
    await writeFile(probe, "");
    try {
      const stats = await Promise.all(others.map((path) => lstat(path).catch(() => undefined)));
      return stats.every((stat) => stat === undefined);
    } finally {
      await rm(probe, { force: true });
    }
  }

  /** Removes the small files that killed processes left, and the directory itself if it is then empty. */
  async close(): Promise<void> {
    for (const name of await readdir(this.#partDirectory).catch(() => [])) {
      const pid = Number(/^small-(\d+)(-\d+)?$/.exec(name)?.[1]);
      if (pid > 0 && !isAlive(pid)) await rm(join(this.#partDirectory, name), { force: true });
    }
    await rmdir(this.#partDirectory).catch(() => undefined);
  }

  /** Creates the parent directories of a path. Refuses a link or a file where a directory belongs. */
  async prepare(path: string): Promise<void> {
    const parent = dirname(path);
    if (parent === "." || this.#directories.has(parent)) return;
    await this.prepare(parent);
    const directory = join(this.#root, parent);
    const stat = lstatIfAny(directory);
    if (stat === undefined) {
      await mkdir(directory);
      this.#created.add(parent);
    } else if (!stat.isDirectory()) {
      throw new ExportError(
        "UNSAFE_TARGET",
        `${directory} is in the way: it is not a directory (links are not followed); remove it`,
      );
    }
    this.#directories.add(parent);
  }

  async has(path: string, file: File): Promise<boolean> {
    if (this.#created.has(dirname(path))) return false;
    const fullPath = join(this.#root, path);
    const stat = lstatIfAny(fullPath);
    if (stat === undefined || !isLike(stat, file)) return false;
    const isSmall = stat.size <= limits.blobChunkBytes;
    const hash = isSmall
      ? createHash("sha256").update(readFileSync(fullPath))
      : await hashFile(fullPath);
    const isSame = hash.digest("hex") === file.digest;
    if (isSame) this.#onFile?.(path, stat);
    return isSame;
  }

  async link(path: string, target: string): Promise<void> {
    const fullPath = join(this.#root, path);
    const isLink = lstatIfAny(fullPath)?.isSymbolicLink() === true;
    if (isLink && readlinkSync(fullPath, "buffer").equals(Buffer.from(target))) return;
    await this.#clear(fullPath);
    await symlink(target, fullPath);
  }

  /** Removes a file or link at this name. Refuses a directory. */
  async #clear(fullPath: string): Promise<void> {
    const stat = await lstat(fullPath).catch(() => undefined);
    if (stat?.isDirectory())
      throw new ExportError(
        "UNSAFE_TARGET",
        `${fullPath} is a directory where a file belongs; remove it`,
      );
    if (stat !== undefined) await rm(fullPath);
  }

  /** Creates an empty unfinished file. The umask, or a default ACL, decides its mode. */
  async #create(file: File): Promise<{ readonly temporary: string; readonly handle: FileHandle }> {
    const temporary = this.#partPath(`small-${process.pid}-${this.#writes++}`);
    const flags = constants.O_WRONLY | constants.O_CREAT | constants.O_EXCL | constants.O_NOFOLLOW;
    const create = (): Promise<FileHandle> =>
      open(temporary, flags, file.executable ? 0o777 : 0o666);
    const handle = await create().catch(() => rm(temporary, { force: true }).then(create));
    return { temporary, handle };
  }

  /** Returns the mode that a new file gets. `process.umask()` would clear the umask briefly, for all threads. */
  async #modeOfNew(file: File): Promise<number> {
    const { temporary, handle } = await this.#create(file);
    const { mode } = await handle.stat().finally(() => handle.close());
    await rm(temporary);
    return mode & 0o777;
  }

  async write(path: string, bytes: Uint8Array, file: File): Promise<void> {
    const { temporary, handle } = await this.#create(file);
    const fill = async (): Promise<void> => {
      await handle.writeFile(bytes);
      if (bytes.length > limits.packedBlobBytesMax) await handle.sync();
    };
    try {
      await fill().finally(() => handle.close());
      await this.#finish(path, temporary, file);
    } catch (error) {
      await rm(temporary, { force: true });
      throw withPath(error, join(this.#root, path));
    }
  }

  /** Returns the names of the unfinished files. That of an interrupted download is its digest. */
  async partialNames(): Promise<ReadonlySet<string>> {
    return new Set(await readdir(this.#partDirectory).catch(() => []));
  }

  /** Downloads a large file, and resumes an interrupted download. */
  async writeLarge(
    { client, path, file }: { client: MirrorClient; path: string; file: File },
    onBytes: (offset: number) => void,
  ): Promise<void> {
    const temporary = this.#partPath(file.digest);
    const stats = await lstat(temporary).catch(() => undefined);
    // Resume only into a regular file with a single name: a hard link may be another user's file.
    if (stats !== undefined && (!stats.isFile() || stats.nlink !== 1))
      await rm(temporary, { force: true });
    const flags = constants.O_RDWR | constants.O_CREAT | constants.O_NOFOLLOW;
    const handle = await open(temporary, flags, 0o600);
    try {
      await client.large(file, fileSink(handle, temporary, onBytes));
      await handle.chmod(await this.#modeOfNew(file));
      await handle.sync();
    } catch (error) {
      throw withPath(error, join(this.#root, path));
    } finally {
      await handle.close();
    }
    await this.#finish(path, temporary, file);
  }

  async #finish(path: string, temporary: string, file: File): Promise<void> {
    const fullPath = join(this.#root, path);
    const move = (): Promise<void> => rename(temporary, fullPath);
    const written = this.#onFile && lstatIfAny(temporary);
    await move().catch(() => this.#clear(fullPath).then(move));
    // Renaming changes the ctime. Another process may have replaced or edited the file since then.
    const stat = written && lstatIfAny(fullPath);
    const isOwn = stat?.ino === written?.ino && stat?.mtimeMs === written?.mtimeMs;
    if (isOwn && stat?.size === file.size) this.#onFile?.(path, stat);
  }
}

/** Whether a local file has the kind, size and mode of a tree's file. */
export function isLike(stat: Stats, { size, executable }: File): boolean {
  return stat.isFile() && stat.size === size && ((stat.mode & 0o111) !== 0) === executable;
}

/** Returns `undefined` on any failure. A synchronous call costs a fraction of a trip to the thread pool. */
export function lstatIfAny(path: string): Stats | undefined {
  try {
    return lstatSync(path, { throwIfNoEntry: false });
  } catch {
    return undefined;
  }
}

/** Whether a process exists. */
export function isAlive(pid: number): boolean {
  try {
    return process.kill(pid, 0);
  } catch (error) {
    return (error as { code?: string }).code === "EPERM";
  }
}

function fileSink(
  handle: FileHandle,
  path: string,
  onBytes: (offset: number) => void,
): Parameters<MirrorClient["large"]>[1] {
  let offset = 0;
  return {
    offset: async () => {
      offset = (await handle.stat()).size;
      return offset;
    },
    hash: () => hashFile(path),
    write: async (piece) => {
      // A full disk shortens one write, and fails only the next one.
      for (let done = 0; done < piece.length; )
        done += (await handle.write(piece, done, piece.length - done, offset + done)).bytesWritten;
      offset += piece.length;
      onBytes(offset);
    },
    reset: () => handle.truncate(0),
  };
}

async function hashFile(path: string): Promise<Hash> {
  const hash = createHash("sha256");
  for await (const piece of createReadStream(path, { highWaterMark: limits.blobChunkBytes }))
    hash.update(piece as Buffer);
  return hash;
}
