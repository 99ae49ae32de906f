import { type Digest, limits } from "../../../../core/base/index.ts";
import { call, chunksEndpoint, getBulk, proofEndpoint } from "../../../shared/api/index.ts";
import { type BulkItem, getBytes, type RequestOptions } from "../../../shared/http/index.ts";
import { downloadRange, type TransferLimits } from "../../../shared/transfer/index.ts";
import { fetchTile, type Tile } from "../trust/tiles.ts";

export type BulkLimits = NonNullable<Parameters<typeof getBulk>[3]>;

/** What a client can request from one server, be it a host or a static mirror. The caller verifies the results. */
export interface Source {
  bulk(
    kind: "blobs" | "nodes",
    digests: ReadonlySet<Digest>,
    options: BulkLimits,
  ): AsyncIterable<BulkItem>;
  /** Returns a file of at most one chunk. `url` is its path on a host. */
  small(
    file: { readonly digest: Digest; readonly url: string },
    options: RequestOptions,
  ): Promise<Uint8Array>;
  range(
    blob: { readonly digest: Digest; readonly size: number },
    range: { readonly start: number; readonly end: number; readonly isBorrowed?: boolean },
    options: TransferLimits,
  ): ReturnType<typeof downloadRange>;
  /** Call it after a range had wrong bytes. Throws MIRROR_LATE if they may be another version of the file. */
  refuseIfLate(digest: Digest, received?: Digest): Promise<void>;
  chunkList(
    list: { readonly digest: Digest; readonly bytes: number },
    options: RequestOptions,
  ): Promise<Uint8Array>;
  proof(
    target: { readonly height: number; readonly path: string },
    options: RequestOptions,
  ): Promise<Uint8Array>;
  tile(tile: Tile, options: RequestOptions): Promise<Uint8Array>;
}

/** Requests everything from the API of a host. */
export function hostSource(server: string): Source {
  return {
    bulk: (kind, digests, options) => getBulk(server, kind, digests, options),
    small: ({ url }, options) => getBytes(server + url, limits.blobChunkBytes, options),
    range: (blob, range, options) => downloadRange(server, blob, range, options),
    // A host serves by digest, so it has no other version.
    refuseIfLate: async () => undefined,
    chunkList: (list, options) => call(server, chunksEndpoint, list, options),
    proof: (target, options) => call(server, proofEndpoint, target, options),
    tile: (tile, options) => fetchTile(server, tile, options),
  };
}
