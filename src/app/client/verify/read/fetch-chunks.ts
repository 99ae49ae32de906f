import { createHash } from "node:crypto";
import { type Digest, equalBytes, limits } from "../../../../core/base/index.ts";
import type { Leaf } from "../../../../core/mirror/index.ts";
import { blobRoute, urlAt } from "../../../shared/api/index.ts";
import { ServerError } from "../../../shared/http/index.ts";
import type { TransferLimits } from "../../../shared/transfer/index.ts";
import type { ServerPool } from "./server-pool.ts";
import type { Source } from "./source.ts";

/** A large file whose leaf commits to a list of chunk digests. */
export type ChunkedFile = Extract<Leaf, { kind: "file" }> & { readonly chunks: Digest };

/** `count` consecutive chunks of a file whose verified chunk list is `list`. */
interface ChunkRequest {
  readonly file: ChunkedFile;
  readonly list: Uint8Array;
  readonly first: number;
  readonly count: number;
  /** Called with each verified chunk, in order. */
  readonly onChunk: (bytes: Uint8Array, index: number) => void;
  /**
   * Called with a server whose chunk differs from the list. The publisher chose the list, and may collude with a
   * server. So the server counts as dishonest only once the list proves to match the whole file.
   */
  readonly onMismatch: (server: string, index: number) => void;
  /** The server to try first. */
  readonly preferred?: string | undefined;
  readonly signal?: AbortSignal;
}

/**
 * Fetches chunks that match the list. If a server fails, the next one continues after the last verified chunk. Throws
 * `NoHonestServerError`.
 */
export async function fetchChunks(pool: ServerPool, request: ChunkRequest): Promise<void> {
  const { file, preferred, signal } = request;
  const end = Math.min(file.size, (request.first + request.count) * limits.blobChunkBytes);
  let index = request.first;
  const fetchRest = async (server: string, transfer: TransferLimits): Promise<void> => {
    // Another attempt may run beside this one.
    let own = index;
    const start = own * limits.blobChunkBytes;
    if (start >= end) return;
    const source = pool.sources.of(server);
    for await (const bytes of receiveChunks({ server, source }, { file, start, end }, transfer)) {
      const digest = createHash("sha256").update(bytes).digest();
      if (!equalBytes(digest, request.list.subarray(32 * own, 32 * (own + 1)))) {
        await source.refuseIfLate(file.digest);
        request.onMismatch(server, own);
        const url = urlAt(server, blobRoute, file);
        throw new ServerError(url, 206, "OTHER_CHUNKS", "the bytes do not match the chunk list");
      }
      if (own++ === index) request.onChunk(bytes, index++);
    }
  };
  await pool.first<void>(
    `a part of ${file.digest.slice(0, 16)}…`,
    async (server, signal, progress) => ({
      ok: true,
      value: await fetchRest(server, { ...pool.limits, signal, progress }),
    }),
    { signal, preferred },
  );
}

/** Yields the unverified chunks of a range that begins at a chunk. Throws unless the server sends exactly that range. */
async function* receiveChunks(
  { server, source }: { readonly server: string; readonly source: Source },
  {
    file,
    start,
    end,
  }: { readonly file: ChunkedFile; readonly start: number; readonly end: number },
  transfer: TransferLimits,
): AsyncGenerator<Uint8Array> {
  const fault = (code: string, detail: string): ServerError =>
    new ServerError(urlAt(server, blobRoute, file), 200, code, detail);
  const response = await source.range(file, { start, end }, transfer);
  try {
    if (response.start !== start)
      throw fault("UNEXPECTED_ANSWER", "the server ignored the Range header");
    let offset = start;
    let parts = [] as Uint8Array[];
    let length = 0;
    for await (const piece of response.pieces) {
      if (offset + length + piece.length > end)
        throw fault("TOO_LONG", `the response is longer than ${end - start} bytes`);
      for (let rest = piece; rest.length > 0;) {
        const size = Math.min(limits.blobChunkBytes, end - offset);
        const part = rest.subarray(0, size - length);
        rest = rest.subarray(part.length);
        parts.push(part);
        length += part.length;
        if (length < size) break;
        yield Buffer.concat(parts);
        [offset, parts, length] = [offset + size, [], 0];
      }
    }
    if (offset < end) throw fault("CUT_SHORT", `received only ${offset + length - start} bytes`);
  } finally {
    response.close();
  }
}

/** Records servers as dishonest, because their bytes differ from a chunk list that has proved to be correct. */
export function convictSuspects(
  pool: ServerPool,
  digest: Digest,
  suspects: Iterable<string>,
): void {
  const detail = `a part of blob ${digest.slice(0, 16)}… has the wrong content`;
  for (const server of suspects) pool.lie(server, "WRONG_BYTES", detail);
}
