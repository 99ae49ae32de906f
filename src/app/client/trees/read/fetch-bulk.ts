import { type Digest, limits, type Result } from "../../../../core/base/index.ts";
import { nodeDigest, readNode } from "../../../../core/mirror/index.ts";
import { askBulk, type BulkItem, groupsOf, ServerError } from "../../../shared/http/index.ts";
import { isBlob } from "./is-blob.ts";
import { type ServerPool, wrong } from "./server-pool.ts";

/** Items in one request. */
const bulkCount = 1024;
/** An answer of this many bytes may be short because servers limit its size, not because they lack the rest. */
const fullBytes = limits.bulkBytesMax / 2;

const kinds = {
  blobs: { name: "files", isRight: ({ bytes, digest }: BulkItem) => isBlob(bytes, digest) },
  nodes: {
    name: "directory nodes",
    isRight: ({ bytes, digest }: BulkItem) => nodeDigest(bytes) === digest && readNode(bytes).ok,
  },
};

/** Items of one kind that are missing. */
interface Wanted {
  readonly kind: keyof typeof kinds;
  readonly digests: ReadonlySet<Digest>;
}

/** Fetches many small items by digest from untrusted servers. Yields each verified item, in no particular order. */
export async function* fetchBulk(
  pool: ServerPool,
  kind: Wanted["kind"],
  digests: Iterable<Digest>,
): AsyncGenerator<BulkItem> {
  for (const group of groupsOf(digests, bulkCount)) {
    for (let missing = group; missing.size > 0; ) {
      const wanted = { kind, digests: missing };
      const what = `${missing.size} ${kinds[kind].name}`;
      const got = await pool.first(what, (server) => someFrom(pool, server, wanted));
      yield* got.values();
      missing = new Set([...missing].filter((digest) => !got.has(digest)));
    }
  }
}

/**
 * Returns the items that a server sends in time. If it could have sent more, others are asked before it for a while.
 * Otherwise a server that sends one item an answer, slowly, would be asked for all of them.
 */
async function someFrom(
  pool: ServerPool,
  server: string,
  { kind, digests }: Wanted,
): Promise<Result<ReadonlyMap<Digest, BulkItem>>> {
  const { timeoutMs } = pool;
  // At least one item must fit.
  const deadlineMs = timeoutMs + pool.msFor(limits.packedBlobBytesMax);
  const { name, isRight } = kinds[kind];
  const got = new Map<Digest, BulkItem>();
  let bytes = 0;
  try {
    for await (const item of askBulk(server, kind, digests, {
      timeoutMs,
      deadlineMs,
      pace: pool.firstTryOf(server),
    })) {
      if (!isRight(item))
        return wrong(`one of the ${name}, ${item.digest.slice(0, 16)}…, has the wrong content`);
      got.set(item.digest, { digest: item.digest, bytes: Buffer.from(item.bytes) });
      bytes += item.bytes.length;
    }
    const lacking = digests.size - got.size;
    if (lacking > 0 && bytes < fullBytes)
      throw new ServerError(server, 404, "NOT_FOUND", `${lacking} of the ${name} are not there`);
  } catch (error) {
    if (got.size === 0) throw error;
    pool.rememberFailure(server, error);
  }
  return { ok: true, value: got };
}
