import { CodedError, type Digest } from "../../../core/base/index.ts";
import { sha256 } from "../../../core/crypto/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import { requestAny } from "../../client/verify/index.ts";
import { call, snapshotPieceEndpoint } from "../../shared/api/index.ts";
import { longResponse } from "../../shared/http/index.ts";
import { ContentFetcher } from "../content/index.ts";
import type { CheckedSnapshots } from "../store/index.ts";
import { openLog } from "../telemetry/index.ts";

/** Fetches blobs, given as sizes by digest, as far as `servers` have them. The store verifies them. */
export async function repair(
  blobs: BlobStore,
  wanted: ReadonlyMap<Digest, number>,
  servers: readonly string[],
): Promise<void> {
  const log = openLog({ level: "silent", format: "json" }, "fsck");
  const fetcher = new ContentFetcher({
    blobs,
    log,
    sources: () => servers,
    onBytes: () => undefined,
  });
  // Blobs that cannot be stored remain in the report as not repaired.
  await fetcher.fetchAvailable(wanted).catch(() => undefined);
}

/** Returns a function that fetches a piece of a snapshot from any of the `servers`, and verifies it. */
export function pieceFetcher(servers: readonly string[]): CheckedSnapshots["fetchPiece"] {
  return async ({ digest, bytes }) => {
    const found = await requestAny(servers, async (server, signal, progress) => {
      const options = { ...longResponse, signal, progress };
      const piece = await call(server, snapshotPieceEndpoint, { digest, bytes }, options);
      if (sha256(piece) === digest) return piece;
      throw new CodedError("WRONG_BYTES", "the piece does not match its digest");
    }).catch(() => undefined);
    return found?.response;
  };
}
