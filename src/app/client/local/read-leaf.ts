import { isUtf8 } from "node:buffer";
import { lstatSync, readFileSync, readlinkSync, type Stats } from "node:fs";
import { limits } from "../../../core/base/index.ts";
import { sha256 } from "../../../core/crypto/index.ts";
import { chunksDigest, type Leaf, parsePath } from "../../../core/mirror/index.ts";
import type { HashPool } from "./hash-pool.ts";
import { LocalTreeError, toLocalTreeError } from "./local-error.ts";

/** Large files that a scan hashes at once. */
export const scanConcurrency = 8;
/** Files up to this size are read into memory. */
const inMemoryBytesMax = limits.blobChunkBytes;
/** No update can name a path that starts with U+FEFF, and hosts of earlier releases stop at such a name at any depth. */
const nameWithBom = /(^|\/)\uFEFF/;

/** Why a tree cannot hold a path. */
export interface Omitted {
  readonly omitted: string;
}

/** The path of a file in the tree, the result of `lstat`, and the threads of the scan. */
interface LeafContext {
  readonly path: string;
  readonly stat: Stats;
  readonly pool: HashPool;
}

/** Calls `lstat`. Throws LocalTreeError. */
export function statOf(file: string): Stats {
  try {
    return lstatSync(file);
  } catch (error) {
    throw toLocalTreeError(file, error);
  }
}

/** Reads a file or a link; only a large file asynchronously. Throws LocalTreeError. */
export function readLeaf(file: string, context: LeafContext): Promise<Leaf> | Leaf | Omitted {
  const fail = (error: unknown): never => {
    throw toLocalTreeError(file, error);
  };
  try {
    const result = read(file, context);
    return result instanceof Promise ? result.catch(fail) : result;
  } catch (error) {
    return fail(error);
  }
}

function read(file: string, { path, stat, pool }: LeafContext): Promise<Leaf> | Leaf | Omitted {
  if (nameWithBom.test(path)) return { omitted: "a name begins with a byte order mark" };
  const names = parsePath(path);
  if (!names.ok) return { omitted: names.error.detail };
  if (stat.isSymbolicLink()) return readLink(file);
  if (!stat.isFile()) return { omitted: "it is neither a file nor a link" };
  if (stat.size > limits.blobBytesMax)
    throw new LocalTreeError(
      `${file} is larger than ${limits.blobBytesMax / 2 ** 40} TiB, the limit for one file; split it, or leave it out`,
    );
  const executable = (stat.mode & 0o111) !== 0;
  if (stat.size > inMemoryBytesMax)
    return pool.hash(file, stat.size).then(({ digest, size, sums }) => ({
      kind: "file",
      digest,
      size,
      executable,
      chunks: chunksDigest(sums),
    }));
  // A synchronous read of a small file costs less than a stream or the thread pool.
  const bytes = readFileSync(file);
  return { kind: "file", digest: sha256(bytes), size: bytes.length, executable };
}

/** Reads a link as bytes, and omits it if its target is not UTF-8: decoding would alter the target. */
function readLink(file: string): Leaf | Omitted {
  const target = readlinkSync(file, "buffer");
  if (!isUtf8(target)) return { omitted: "the link's target is not UTF-8" };
  if (target.toString().startsWith("\uFEFF"))
    return { omitted: "the link's target begins with a byte order mark" };
  if (target.length > limits.symlinkBytesMax)
    return { omitted: `the link's target is longer than ${limits.symlinkBytesMax} bytes` };
  return { kind: "link", target: target.toString() };
}
