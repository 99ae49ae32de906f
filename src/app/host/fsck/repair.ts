import { type Digest, limits } from "../../../core/base/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import { ContentClient } from "../../client/verify/index.ts";
import { call, snapshotPieceEndpoint } from "../../shared/api/index.ts";
import { defaultTimeoutMs } from "../../shared/http/index.ts";
import { LargeContent } from "../content/index.ts";
import type { CheckedSnapshots } from "../store/index.ts";
import { openLog } from "../telemetry/index.ts";

/** Fetches blobs, given as sizes by digest, as far as `servers` have them. The store verifies them. */
export async function repair(
  blobs: BlobStore,
  wanted: ReadonlyMap<Digest, number>,
  servers: readonly string[],
): Promise<void> {
  const isSmall = (size: number): boolean => size <= limits.packedBlobBytesMax;
  const small = [...wanted].filter(([, size]) => isSmall(size)).map(([digest]) => digest);
  const client = new ContentClient({ servers });
  try {
    for await (const blob of client.smallBlobs(small)) await blobs.putSmall([blob]);
  } catch {
    // Blobs that no server has remain in the report as not repaired.
  }
  for (const [digest, size] of wanted)
    if (!isSmall(size)) await fetchLarge(blobs, { digest, size }, servers);
}

async function fetchLarge(
  blobs: BlobStore,
  blob: { readonly digest: Digest; readonly size: number },
  servers: readonly string[],
): Promise<void> {
  const { signal } = new AbortController();
  const deps = {
    blobs,
    signal,
    log: openLog({ level: "silent", format: "json" }, "fsck"),
    onBytes: () => undefined,
  };
  const content = new LargeContent(deps);
  for (const server of servers) {
    // If this server fails, the next one may have the blob.
    await content
      .fetch(server, { ...blob, base: undefined }, { timeoutMs: defaultTimeoutMs })
      .catch(() => undefined);
    if (blobs.has(blob.digest)) return;
  }
}

/** Returns a function that yields what each of the `servers` sends as a piece of a snapshot. */
export function pieceFetcher(servers: readonly string[]): CheckedSnapshots["fetchPiece"] {
  return async function* ({ digest, bytes }) {
    for (const server of servers) {
      const piece = await call(server, snapshotPieceEndpoint, { digest, bytes }).catch(
        () => undefined,
      );
      if (piece !== undefined) yield piece;
    }
  };
}
