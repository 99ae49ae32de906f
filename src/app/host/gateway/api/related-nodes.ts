import { type Digest, isDigest, limits } from "../../../../core/base/index.ts";
import {
  type DirectoryNode,
  DirectoryStore,
  lookup,
  MissingNodeError,
  readNode,
} from "../../../../core/mirror/index.ts";
import { type NodeHint, relatedBytesMax } from "../../../shared/api/index.ts";

type ReadBytes = (digest: Digest) => Uint8Array | undefined;

/** Parses the `related` field of a request for nodes. Returns `undefined` if it is absent or malformed. */
export function parseHint(value: unknown): NodeHint | undefined {
  if (value === "directories") return value;
  const { root, path } = (value ?? {}) as { root?: unknown; path?: unknown };
  if (!isDigest(root) || !Array.isArray(path) || path.length > limits.pathDepthMax + 1)
    return undefined;
  const isName = (name: unknown): name is string =>
    typeof name === "string" && name.length <= limits.pathBytesMax;
  return path.every(isName) ? { root, path } : undefined;
}

/** Returns the stored nodes that a client will need after `requested`, up to {@link relatedBytesMax} in all. */
export function relatedNodes(
  read: ReadBytes,
  requested: readonly Digest[],
  hint: NodeHint,
): readonly Digest[] {
  const seen = new Set(requested);
  const related: Digest[] = [];
  let bytes = 0;
  const candidates =
    hint === "directories" ? directoryNodes(read, requested) : pathNodes(read, seen, hint);
  for (const digest of candidates) {
    const length = seen.has(digest) ? undefined : read(digest)?.length;
    if (length === undefined) continue;
    bytes += length;
    if (bytes > relatedBytesMax) break;
    seen.add(digest);
    related.push(digest);
  }
  return related;
}

/** Yields the nodes along a path from the first requested one on, then those of the directory at its end. */
function* pathNodes(
  read: ReadBytes,
  requested: ReadonlySet<Digest>,
  { root, path }: Exclude<NodeHint, string>,
): Generator<Digest> {
  const visited: Digest[] = [];
  const visit = (digest: Digest): DirectoryNode | undefined => {
    visited.push(digest);
    return parsed(read(digest));
  };
  let end: Digest[] = [];
  try {
    const entry = lookup(new DirectoryStore(visit, () => undefined), root, path);
    if (entry?.kind === "directory") end = [entry.root];
  } catch (error) {
    if (!(error instanceof MissingNodeError)) throw error;
  }
  const first = visited.findIndex((digest) => requested.has(digest));
  if (first >= 0) yield* visited.slice(first);
  yield* directoryNodes(read, end);
}

/** Directories of one request that are completed. It bounds the nodes that a request makes the host parse. */
const directoriesMax = 64;

/** Yields the nodes of directories breadth first, without their subdirectories. */
function* directoryNodes(read: ReadBytes, roots: readonly Digest[]): Generator<Digest> {
  const queue = new Set(roots.slice(0, directoriesMax));
  for (const digest of queue) {
    yield digest;
    const node = parsed(read(digest));
    if (node?.kind !== "inner") continue;
    for (const child of node.children) if (child !== null) queue.add(child.root);
  }
}

function parsed(bytes: Uint8Array | undefined): DirectoryNode | undefined {
  const node = bytes && readNode(bytes);
  return node?.ok ? node.value : undefined;
}
