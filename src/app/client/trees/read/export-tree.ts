import { createHash, type Hash } from "node:crypto";
import { constants, createReadStream } from "node:fs";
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
import { type Digest, limits } from "../../../../core/base/index.ts";
import { exportCollisions, type Leaf } from "../../../../core/mirror/index.ts";
import type { BulkItem } from "../../../shared/http/index.ts";
import { mediumBytesMax } from "./fetch-bulk.ts";
import type { MirrorClient } from "./mirror-client.ts";

/** A tree cannot be written to this directory safely. Nothing outside it was changed. */
export class ExportError extends Error {
  override readonly name = "ExportError";
  readonly code: string;
  constructor(code: string, message: string) {
    super(message);
    this.code = code;
  }
}

/** Result of an export. */
export interface ExportResult {
  /** Number of files and links in the directory that belong to the export, including unchanged ones. */
  readonly files: number;
  /** Bytes of content written, without unchanged files. */
  readonly bytes: number;
  /** Files that already had the right content. */
  readonly unchanged: number;
}

/** What an export reports while it runs. */
interface ExportProgress {
  /** Called with the number of finished files and links, and their total. */
  readonly onProgress?: (done: number, total: number) => void;
  /** Called with the bytes of all finished files, plus those received so far of the current large file. */
  readonly onBytes?: (done: number) => void;
}

type File = Extract<Leaf, { kind: "file" }>;

/** With fewer medium files, a shared response saves less than resuming an interrupted download can. */
const mediumFilesMin = 4;
/** Files that are written at once. One at a time, the trips to the thread pool take longer than the download. */
const concurrentWrites = 8;

/**
 * Downloads `leaves` into `directory`, and skips files that are already up to date. Each file gets its name only after
 * its content is verified, and no write follows a symbolic link. Refuses names that would overwrite one another on a
 * file system that ignores case or Unicode form. Throws {@link ExportError}, {@link NoHonestServerError}.
 */
export async function exportTree(
  client: MirrorClient,
  leaves: ReadonlyMap<string, Leaf>,
  to: { readonly directory: string } & ExportProgress,
): Promise<ExportResult> {
  await mkdir(to.directory, { recursive: true });
  const target = new Target(to.directory, partDirectory(leaves.keys()));
  try {
    if (!(await target.distinguishesNames())) refuseCollisions(leaves.keys());
    return await fillTarget({ client, leaves, target, progress: to });
  } finally {
    await target.close();
  }
}

/** Whether a path is below the directory for unfinished files. */
export function isUnfinished(path: string): boolean {
  return /^\.smalti-part_*\//.test(path);
}

/** Name of the directory for unfinished files, chosen so that no path of the tree begins with it. */
function partDirectory(paths: Iterable<string>): string {
  const topNames = new Set([...paths].map((path) => path.split("/")[0]));
  let name = ".smalti-part";
  while (topNames.has(name)) name += "_";
  return name;
}

async function fillTarget({
  client,
  leaves,
  target,
  progress,
}: {
  readonly client: MirrorClient;
  readonly leaves: ReadonlyMap<string, Leaf>;
  readonly target: Target;
  readonly progress: ExportProgress;
}): Promise<ExportResult> {
  const result = { files: 0, bytes: 0, unchanged: 0 };
  let unchangedBytes = 0;
  const count = (bytes: number): void => {
    result.files++;
    result.bytes += bytes;
    progress.onProgress?.(result.files, leaves.size);
    progress.onBytes?.(unchangedBytes + result.bytes);
  };
  const missing = await prepareLeaves(target, leaves, (unchanged) => {
    result.unchanged += Number(unchanged !== undefined);
    unchangedBytes += unchanged?.size ?? 0;
    count(0);
  });
  // Content that is not written yet → the files that have it.
  const byDigest = new Map<Digest, { readonly path: string; readonly file: File }[]>();
  const [small, medium] = [new Set<Digest>(), new Map<Digest, number>()];
  for (const item of missing) {
    const { digest, size } = item.file;
    const copies = byDigest.get(digest) ?? [];
    byDigest.set(digest, copies);
    copies.push(item);
    if (size <= limits.packedBlobBytesMax) small.add(digest);
    else if (size <= mediumBytesMax) medium.set(digest, size);
  }
  const writeEach = async (blobs: AsyncIterable<BulkItem>): Promise<void> => {
    for await (const { digest, bytes } of blobs) {
      for (const { path, file } of byDigest.get(digest) ?? []) {
        await target.write(path, bytes, file.executable);
        count(file.size);
      }
      byDigest.delete(digest);
    }
  };
  const writeAll = async (blobs: AsyncGenerator<BulkItem>): Promise<void> => {
    // They share the generator, so a failure of one ends all.
    const writers = Array.from({ length: concurrentWrites }, () => writeEach(blobs));
    await Promise.allSettled(writers);
    await Promise.all(writers);
  };
  await writeAll(client.smallBlobs([...small]));
  if (medium.size >= mediumFilesMin) {
    const resumable = await target.partialNames();
    await writeAll(
      client.mediumBlobs(new Map([...medium].filter(([digest]) => !resumable.has(digest)))),
    );
  }
  for (const { path, file } of [...byDigest.values()].flat()) {
    const before = unchangedBytes + result.bytes;
    await target.writeLarge({ client, path, file }, (offset) =>
      progress.onBytes?.(before + offset),
    );
    count(file.size);
  }
  return result;
}

/** Creates directories and links. Returns the files whose content is still missing. */
async function prepareLeaves(
  target: Target,
  leaves: ReadonlyMap<string, Leaf>,
  onDone: (unchanged: File | undefined) => void,
): Promise<{ readonly path: string; readonly file: File }[]> {
  const missing: { path: string; file: File }[] = [];
  for (const [path, leaf] of leaves) {
    await target.prepare(path);
    if (leaf.kind === "link") {
      await target.link(path, leaf.target);
      onDone(undefined);
    } else if (await target.has(path, leaf)) onDone(leaf);
    else missing.push({ path, file: leaf });
  }
  return missing;
}

function refuseCollisions(paths: Iterable<string>): void {
  const [first, ...more] = exportCollisions(paths);
  if (first === undefined) return;
  const others = more.length > 0 ? ` (and ${more.length} more such groups)` : "";
  throw new ExportError(
    "NAMES_COLLIDE",
    `this file system ignores case or Unicode form, so these names collide: ${first.map((path) => JSON.stringify(path)).join(", ")}${others}; fetch them one by one with: smalti cat`,
  );
}

/** The target directory. Writes never follow a symbolic link below it. */
class Target {
  readonly #root: string;
  readonly #partDirectory: string;
  /** Directories known to exist. Bound: the directories of the exported tree; lives for one export. */
  readonly #directories = new Set<string>();
  /** Those that this export created, which have no earlier files. Bound: the same. */
  readonly #created = new Set<string>();
  #writes = 0;

  constructor(root: string, partName: string) {
    this.#root = root;
    this.#partDirectory = join(root, partName);
  }

  /** Path in the private directory for unfinished files. Refuses anything else that has its name. */
  async #partPath(name: string): Promise<string> {
    const stat = await lstat(this.#partDirectory).catch(() => undefined);
    if (stat === undefined) await mkdir(this.#partDirectory, { mode: 0o700, recursive: true });
    else if (
      !stat.isDirectory() ||
      (process.getuid !== undefined && stat.uid !== process.getuid())
    ) {
      throw new ExportError("UNSAFE_TARGET", `${this.#partDirectory} is in the way: remove it`);
    }
    return join(this.#partDirectory, name);
  }

  /** Whether the file system distinguishes names that differ only in case, Unicode form or invisible characters. */
  async distinguishesNames(): Promise<boolean> {
    const name = `probe-${process.pid}-\u00e9`;
    const probe = await this.#partPath(name);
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
    const stat = await lstat(directory).catch(() => undefined);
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
    const stat = await lstat(fullPath).catch(() => undefined);
    if (
      !stat?.isFile() ||
      stat.size !== file.size ||
      ((stat.mode & 0o111) !== 0) !== file.executable
    )
      return false;
    return (await hashFile(fullPath)).digest("hex") === file.digest;
  }

  async link(path: string, target: string): Promise<void> {
    const fullPath = join(this.#root, path);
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

  async write(path: string, bytes: Uint8Array, executable: boolean): Promise<void> {
    const temporary = await this.#partPath(`small-${process.pid}-${this.#writes++}`);
    const flags = constants.O_WRONLY | constants.O_CREAT | constants.O_EXCL | constants.O_NOFOLLOW;
    const create = (): Promise<FileHandle> => open(temporary, flags, executable ? 0o755 : 0o644);
    const handle = await create().catch(() => rm(temporary, { force: true }).then(create));
    try {
      await handle.writeFile(bytes);
      if (bytes.length > limits.packedBlobBytesMax) await handle.sync();
    } finally {
      await handle.close();
    }
    await this.#finish(path, temporary);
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
    const temporary = await this.#partPath(file.digest);
    const stats = await lstat(temporary).catch(() => undefined);
    // Resume only into a regular file with a single name: a hard link may be another user's file.
    if (stats !== undefined && (!stats.isFile() || stats.nlink !== 1))
      await rm(temporary, { force: true });
    const flags = constants.O_RDWR | constants.O_CREAT | constants.O_NOFOLLOW;
    const handle = await open(temporary, flags, 0o600);
    try {
      await client.large(file, fileSink(handle, temporary, onBytes));
      await handle.chmod(file.executable ? 0o755 : 0o644);
      await handle.sync();
    } finally {
      await handle.close();
    }
    await this.#finish(path, temporary);
  }

  async #finish(path: string, temporary: string): Promise<void> {
    const fullPath = join(this.#root, path);
    const move = (): Promise<void> => rename(temporary, fullPath);
    await move().catch(() => this.#clear(fullPath).then(move));
  }
}

function isAlive(pid: number): boolean {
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
      await handle.write(piece, 0, piece.length, offset);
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
