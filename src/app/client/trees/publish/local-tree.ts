import { isUtf8 } from "node:buffer";
import { lstatSync, readFileSync, readlinkSync, type Stats } from "node:fs";
import { realpath, stat } from "node:fs/promises";
import { setImmediate } from "node:timers/promises";
import { compareText, type Digest, limits } from "../../../../core/base/index.ts";
import { sha256 } from "../../../../core/crypto/index.ts";
import { chunksDigest, type Leaf, parsePath } from "../../../../core/mirror/index.ts";
import { HashPool } from "./hash-pool.ts";
import { LocalTreeError, localFault } from "./local-error.ts";
import type { ScanCache } from "./scan-cache.ts";
import { stretchMs, walkLocal } from "./walk-local.ts";

/** A leaf of a local directory, and the file it describes. */
export interface LocalLeaf {
  readonly leaf: Leaf;
  readonly file: string;
}

const parallel = 8;
/** Files up to this size are read into memory. */
const wholeBytesMax = limits.blobChunkBytes;

interface ScanOptions {
  readonly onFile?: (done: number, total: number) => void;
  readonly cache?: ScanCache;
  /** Called for each path that a tree cannot hold. Without it, the first such path is an error. */
  readonly onOmitted?: (path: string, why: string) => void;
  /** Called for each empty directory: a tree holds only files and links. */
  readonly onEmptyDirectory?: (path: string) => void;
}

/**
 * Returns the leaves of a directory by path: files with their digests, and links, which are not followed. Omits
 * sockets, pipes, devices, and names and link targets that are not UTF-8 or begin with U+FEFF, and reports them to
 * `onOmitted`. `onFile` reports progress. Files that `cache` knows are not read again. Throws LocalTreeError.
 */
export async function scanDirectory(
  directory: string,
  options: ScanOptions = {},
): Promise<ReadonlyMap<string, LocalLeaf>> {
  const { onFile, cache } = options;
  if (!(await stat(directory).catch(() => undefined))?.isDirectory()) {
    throw new LocalTreeError(`${directory} is not a directory`);
  }
  const omit = (path: string, why: string): void => {
    if (options.onOmitted === undefined)
      throw new LocalTreeError(`${JSON.stringify(path)} cannot be in a tree: ${why}; leave it out`);
    options.onOmitted(path, why);
  };
  const root = await realpath(directory);
  const { paths, emptyDirectories, unreadable } = await walkLocal(root);
  for (const path of unreadable) omit(path, "the name is not UTF-8");
  for (const path of emptyDirectories) options.onEmptyDirectory?.(path);
  const leaves = new Map<string, LocalLeaf>();
  const pool = new HashPool();
  let next = 0;
  let done = 0;
  let pauseMs = performance.now() + stretchMs;
  const work = async (): Promise<void> => {
    for (let path = paths[next++]; path !== undefined; path = paths[next++]) {
      const file = `${root}/${path}`;
      const found = leafOf(file, { cache, path, pool });
      // Most files need no wait, and a promise would take as long as looking at them.
      const leaf = found instanceof Promise ? await found : found;
      if ("omitted" in leaf) omit(path, leaf.omitted);
      else leaves.set(path, { leaf, file });
      onFile?.(++done, paths.length);
      if (performance.now() < pauseMs) continue;
      await setImmediate();
      pauseMs = performance.now() + stretchMs;
    }
  };
  try {
    await Promise.all(Array.from({ length: parallel }, work));
  } catch (error) {
    // Stop the other workers.
    next = paths.length;
    throw error;
  } finally {
    await pool.close();
  }
  return new Map([...leaves].sort((a, b) => compareText(a[0], b[0])));
}

/** Returns the leaf of one file, as {@link scanDirectory} would. Throws LocalTreeError. */
export async function scanFile(file: string): Promise<LocalLeaf> {
  const pool = new HashPool();
  try {
    const leaf = await leafOf(file, { cache: undefined, path: "file", pool });
    if ("omitted" in leaf) throw new LocalTreeError(`${file}: ${leaf.omitted}`);
    return { leaf, file };
  } finally {
    await pool.close();
  }
}

interface Omitted {
  readonly omitted: string;
}

function leafOf(file: string, known: Known): Promise<Leaf> | Leaf | Omitted {
  const fail = (error: unknown): never => {
    throw localFault(file, error);
  };
  try {
    const found = lookAt(file, known);
    return found instanceof Promise ? found.catch(fail) : found;
  } catch (error) {
    return fail(error);
  }
}

/** No update can name a path that begins with U+FEFF, and hosts of earlier releases stop at such a name further down. */
const markedName = /(^|\/)\uFEFF/;

function lookAt(file: string, known: Known): Promise<Leaf> | Leaf | Omitted {
  if (markedName.test(known.path)) return { omitted: "a name begins with a byte order mark" };
  const stat = lstatSync(file);
  const remembered = stat.isFile() ? known.cache?.leafOf(known.path, stat) : undefined;
  if (remembered !== undefined) return remembered;
  const names = parsePath(known.path);
  if (!names.ok) return { omitted: names.error.detail };
  if (stat.isSymbolicLink()) return linkAt(file, known);
  if (!stat.isFile()) return { omitted: "it is neither a file nor a link" };
  const executable = (stat.mode & 0o111) !== 0;
  if (stat.size > wholeBytesMax) return largeLeaf(file, { stat, executable, known });
  // A synchronous read of a small file costs less than a stream or the thread pool.
  const bytes = readFileSync(file);
  return noted(known, stat, {
    kind: "file",
    digest: sha256(bytes),
    size: bytes.length,
    executable,
  });
}

/** Reads a link as bytes, and omits it if its target is not UTF-8: decoding would alter the target. */
function linkAt(file: string, known: Known): Leaf | Omitted {
  const target = readlinkSync(file, "buffer");
  if (!isUtf8(target)) return { omitted: "the link's target is not UTF-8" };
  if (target.toString().startsWith("\uFEFF"))
    return { omitted: "the link's target begins with a byte order mark" };
  if (target.length > limits.symlinkBytesMax)
    return { omitted: `the link's target is longer than ${limits.symlinkBytesMax} bytes` };
  known.cache?.noteLink(known.path, target.toString());
  return { kind: "link", target: target.toString() };
}

/** Path of a file in the tree, with the caches and threads of the scan. */
interface Known {
  readonly cache: ScanCache | undefined;
  readonly path: string;
  readonly pool: HashPool;
}

type FileLeaf = Extract<Leaf, { kind: "file" }>;

function noted(known: Known, stat: Stats, leaf: FileLeaf): FileLeaf {
  if (leaf.size === stat.size) known.cache?.noteFile(known.path, stat, leaf);
  return leaf;
}

async function largeLeaf(
  file: string,
  { stat, executable, known }: { stat: Stats; executable: boolean; known: Known },
): Promise<FileLeaf> {
  const { digest, size, sums } = await known.pool.hash(file, stat.size);
  return noted(known, stat, {
    kind: "file",
    digest,
    size,
    executable,
    chunks: chunksDigest(sums),
  });
}

/** Maps each digest to a local file with that content. */
export function filesByDigest(leaves: ReadonlyMap<string, LocalLeaf>): ReadonlyMap<Digest, string> {
  const files = new Map<Digest, string>();
  for (const { leaf, file } of leaves.values())
    if (leaf.kind === "file") files.set(leaf.digest, file);
  return files;
}
