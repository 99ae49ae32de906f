import { type Digest, limits, type Result } from "../../../../core/base/index.ts";
import { nodeDigest, readNode } from "../../../../core/mirror/index.ts";
import { getBulk } from "../../../shared/api/index.ts";
import { type BulkItem, groupsOf, ServerError } from "../../../shared/http/index.ts";
import { isBlob } from "./is-blob.ts";
import { invalidResponse, type ServerPool } from "./server-pool.ts";

/** Items in one request. */
const bulkCount = 1024;
/** A response of this many bytes may be incomplete because servers limit its size, not because they lack the rest. */
const fullResponseBytes = limits.bulkBytesMax / 2;

const kinds = {
  blobs: { name: "files", isValid: ({ bytes, digest }: BulkItem) => isBlob(bytes, digest) },
  nodes: {
    name: "directory nodes",
    isValid: ({ bytes, digest }: BulkItem) => nodeDigest(bytes) === digest && readNode(bytes).ok,
  },
};

/** The items of one kind that are still missing. */
interface BulkRequest {
  readonly kind: keyof typeof kinds;
  readonly digests: ReadonlySet<Digest>;
}

/** Fetches many small items by digest from untrusted servers. Yields each verified item, in no particular order. */
export async function* fetchBulk(
  pool: ServerPool,
  kind: BulkRequest["kind"],
  digests: Iterable<Digest>,
): AsyncGenerator<BulkItem> {
  for (const group of groupsOf(digests, bulkCount)) {
    for (let missing = group; missing.size > 0; ) {
      const request = { kind, digests: missing };
      const description = `${missing.size} ${kinds[kind].name}`;
      const received = await pool.first(description, (server) =>
        fetchFromServer(pool, server, request),
      );
      yield* received.values();
      missing = new Set([...missing].filter((digest) => !received.has(digest)));
    }
  }
}

/**
 * Returns the items that a server sends in time. If it could have sent more, it is ranked behind the others for a
 * while. Otherwise a server that slowly sends one item per response would get all the requests.
 */
async function fetchFromServer(
  pool: ServerPool,
  server: string,
  { kind, digests }: BulkRequest,
): Promise<Result<ReadonlyMap<Digest, BulkItem>>> {
  const { timeoutMs } = pool;
  // At least one item must fit.
  const deadlineMs = timeoutMs + pool.msFor(limits.packedBlobBytesMax);
  const { name, isValid } = kinds[kind];
  const received = new Map<Digest, BulkItem>();
  let bytes = 0;
  try {
    for await (const item of getBulk(server, kind, digests, {
      timeoutMs,
      deadlineMs,
      minimumRate: pool.firstTryOf(server),
    })) {
      if (!isValid(item))
        return invalidResponse(
          `one of the ${name}, ${item.digest.slice(0, 16)}…, has the wrong content`,
        );
      received.set(item.digest, { digest: item.digest, bytes: Buffer.from(item.bytes) });
      bytes += item.bytes.length;
    }
    const missingCount = digests.size - received.size;
    if (missingCount > 0 && bytes < fullResponseBytes)
      throw new ServerError(server, 404, "NOT_FOUND", `${missingCount} of the ${name} are missing`);
  } catch (error) {
    if (received.size === 0) throw error;
    pool.rememberFailure(server, error);
  }
  return { ok: true, value: received };
}
