import { type Digest, limits, type Result } from "../../../../core/base/index.ts";
import { sha256 } from "../../../../core/crypto/index.ts";
import { type DirectoryNode, nodeDigest, readNode } from "../../../../core/mirror/index.ts";
import type { NodeHint } from "../../../shared/api/index.ts";
import { type ReadAheadQueue, readAhead } from "../../../shared/async/index.ts";
import {
  type Attempt,
  type BulkItem,
  hasLocalCode,
  ServerError,
} from "../../../shared/http/index.ts";
import { invalidResponse, NoHonestServerError, type ServerPool } from "./server-pool.ts";
import type { BulkLimits } from "./source.ts";

/** Items in one request, unless the link has proved fast. */
const bulkCount = 1024;
/** After a group that took less than this many milliseconds, the next is as large as hosts permit. */
const quickGroupMs = 4000;
/** A response of this many bytes may be incomplete because servers limit its size, not because they lack the rest. */
const fullResponseBytes = limits.bulkBytesMax / 2;
/** The next request starts once no more than this many bytes wait for the consumer. */
const readAheadBytes = 8 * 1024 * 1024;

/** Size limit of a medium blob, bytes. It is verified in memory, and an interrupted transfer of it cannot be resumed. */
export const mediumBytesMax: number = 4 * 1024 * 1024;

/** A verified item. A directory node comes decoded, since decoding it is part of the check. */
interface VerifiedItem extends BulkItem {
  readonly node?: DirectoryNode;
}

function verifyBlob(item: BulkItem): VerifiedItem | undefined {
  return sha256(item.bytes) === item.digest ? item : undefined;
}

function verifyNode({ digest, bytes }: BulkItem): VerifiedItem | undefined {
  const node = nodeDigest(bytes) === digest ? readNode(bytes) : undefined;
  return node?.ok ? { digest, bytes, node: node.value } : undefined;
}

const kinds = {
  blobs: { name: "files", verify: verifyBlob },
  nodes: { name: "directory nodes", verify: verifyNode },
};

/** The items of one kind that are still missing. Each is removed and queued as soon as it is verified. */
interface BulkRequest {
  readonly kind: keyof typeof kinds;
  readonly missing: Set<Digest>;
  readonly queue: ReadAheadQueue<VerifiedItem>;
  /** For medium blobs: the sum of their sizes. */
  readonly mediumBytes?: number;
  /** For nodes: further ones that the server may add. */
  readonly related?: NodeHint | undefined;
}

/** Fetches many small items by digest from untrusted servers. Yields each verified item, in no particular order. */
export function fetchBulk(
  pool: ServerPool,
  kind: BulkRequest["kind"],
  digests: Iterable<Digest>,
  related?: NodeHint,
): AsyncGenerator<VerifiedItem> {
  return readAhead(readAheadBytes, async (queue) => {
    const all = [...new Set(digests)];
    for (let [first, count] = [0, bulkCount]; first < all.length;) {
      const missing = new Set(all.slice(first, first + count));
      const startedMs = performance.now();
      while (missing.size > 0) await requestOnce(pool, { kind, missing, queue, related });
      first += count;
      count = performance.now() - startedMs < quickGroupMs ? limits.bulkDigestsMax : bulkCount;
    }
  });
}

/**
 * Fetches blobs of up to {@link mediumBytesMax}, many in one response, and yields each verified one. `sizes` maps their
 * digests to their sizes. It omits those that a server does not send, and the caller must fetch them one by one: hosts
 * before 0.3.0 send none.
 */
export function fetchMedium(
  pool: ServerPool,
  sizes: ReadonlyMap<Digest, number>,
): AsyncGenerator<BulkItem> {
  return readAhead(readAheadBytes, async (queue) => {
    for (const { missing, mediumBytes } of groupBySize(sizes)) {
      const count = missing.size;
      await requestOnce(pool, { kind: "blobs", missing, queue, mediumBytes }).catch(
        (error: unknown) => {
          if (!(error instanceof NoHonestServerError)) throw error;
        },
      );
      if (missing.size === count) return;
    }
  });
}

/** Splits blobs into groups that each fit in one response. */
function* groupBySize(
  sizes: ReadonlyMap<Digest, number>,
): Generator<{ readonly missing: Set<Digest>; readonly mediumBytes: number }> {
  let group = { missing: new Set<Digest>(), mediumBytes: 0 };
  for (const [digest, size] of sizes) {
    if (group.missing.size === bulkCount || group.mediumBytes + size > fullResponseBytes) {
      yield group;
      group = { missing: new Set(), mediumBytes: 0 };
    }
    group.missing.add(digest);
    group.mediumBytes += size;
  }
  if (group.missing.size > 0) yield group;
}

/** Sends a request to one server after another, until one responds usefully. */
async function requestOnce(pool: ServerPool, request: BulkRequest): Promise<void> {
  await request.queue.untilDrained();
  const description = `${request.missing.size} ${kinds[request.kind].name}`;
  await pool.first(
    description,
    (server, signal, progress) => fetchFromServer(pool, server, request, { signal, progress }),
    { signal: request.queue.signal },
  );
}

/**
 * Queues the items that a server sends in time. If it could have sent more, it is ranked behind the others for a
 * while. Otherwise a server that slowly sends one item per response would get all the requests.
 */
async function fetchFromServer(
  pool: ServerPool,
  server: string,
  request: BulkRequest,
  attempt: Attempt,
): Promise<Result<undefined>> {
  const { kind, missing, queue } = request;
  const { name, verify } = kinds[kind];
  const requested = new Set(missing);
  const options = { ...limitsFor(pool, server, request), ...attempt };
  let [bytes, delivered] = [0, 0];
  try {
    for await (const item of pool.sources.of(server).bulk(kind, requested, options)) {
      attempt.signal.throwIfAborted();
      const verified = verify({ digest: item.digest, bytes: Buffer.from(item.bytes) });
      if (verified === undefined)
        return invalidResponse(
          `one of the ${name}, ${item.digest.slice(0, 16)}…, has the wrong content`,
        );
      const isNew = missing.delete(item.digest);
      delivered += Number(isNew);
      pool.sources.hints.learn(item.digest, verified.node);
      // Another attempt may have queued it.
      if (isNew || !requested.has(item.digest)) queue.push(verified, item.bytes.length);
      bytes += item.bytes.length;
      // A tree may understate the sizes of its files.
      if (bytes > limits.bulkBytesMax) break;
    }
    refuseIfLacking(server, request, bytes);
  } catch (error) {
    if (attempt.signal.aborted || delivered === 0 || hasLocalCode(error, "WRONG_BYTES"))
      throw error;
    pool.rememberFailure(server, error);
  }
  return { ok: true, value: undefined };
}

/** Throws if a complete response of `bytes` shows that another server should be tried. */
function refuseIfLacking(server: string, { kind, missing }: BulkRequest, bytes: number): void {
  if (missing.size === 0 || bytes >= fullResponseBytes) return;
  const detail = `${missing.size} of the ${kinds[kind].name} are missing; the server may no longer keep this height`;
  throw new ServerError(server, 404, "NOT_FOUND", detail);
}

function limitsFor(
  pool: ServerPool,
  server: string,
  { mediumBytes, related }: BulkRequest,
): BulkLimits {
  // At least one item must fit.
  const deadlineMs = 2 * pool.timeoutMs + (mediumBytes ?? limits.packedBlobBytesMax) / pool.pace;
  const common = { ...pool.limits, deadlineMs, onProgress: pool.timeRequest(server) };
  return mediumBytes === undefined
    ? { ...common, related }
    : { ...common, itemBytesMax: mediumBytesMax };
}
