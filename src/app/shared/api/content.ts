// File content and directory nodes, by digest.

import { type Digest, limits, ok } from "../../../core/base/index.ts";
import {
  type BulkItem,
  type BulkOptions,
  isNatural,
  type JsonObject,
  objectsIn,
  requestBulk,
} from "../http/index.ts";
import { type Endpoint, type NoParams, query, type Route, urlAt } from "./endpoint.ts";
import { bytesIn, jsonBytesMax, mapObject } from "./parse.ts";

/** Returns the content with this SHA-256, or a range of it. Also accepts `HEAD`. */
export const blobRoute: Route<{ readonly digest: Digest }> = {
  method: "GET",
  route: "/.smalti/blob/sha256/:digest",
  url: ({ digest }) => `/.smalti/blob/sha256/${digest}`,
};

/** The same, for a blob or a range of at most `bytes` that is read into memory. */
export const blobEndpoint: Endpoint<
  { readonly digest: Digest; readonly bytes: number },
  Uint8Array
> = {
  ...blobRoute,
  replyBytesMax: ({ bytes }) => bytes,
  parse: ok,
};

/**
 * Takes `{ digests, itemBytesMax }`. Returns the blobs among them that the host has, as bulk items: the small ones, and
 * those up to the optional `itemBytesMax`, which hosts before 0.3.0 ignore.
 */
export const bulkBlobsRoute: Route<NoParams> = {
  method: "POST",
  route: "/.smalti/v1/blobs",
  url: () => "/.smalti/v1/blobs",
  requestType: "application/json",
};

/**
 * Which nodes a client will need next: the other nodes of the requested `directories`, or those along `path` below
 * `root` and of the directory at its end.
 */
export type NodeHint = "directories" | { readonly root: Digest; readonly path: readonly string[] };

/** Size limit of the nodes that a host adds to a response because of a {@link NodeHint}, bytes. */
export const relatedBytesMax = 65_536;

/**
 * Takes `{ digests, related }`. Returns the directory nodes among them that the host has, as bulk items, and then those
 * of the optional {@link NodeHint} `related`, which hosts before 0.3.0 ignore.
 */
export const bulkNodesRoute: Route<NoParams> = {
  method: "POST",
  route: "/.smalti/v1/nodes",
  url: () => "/.smalti/v1/nodes",
  requestType: "application/json",
};

/** Requests many blobs or directory nodes from one server; see `requestBulk`. The caller must verify the bytes. */
export function getBulk(
  server: string,
  kind: "blobs" | "nodes",
  digests: ReadonlySet<Digest>,
  options: BulkOptions & {
    readonly itemBytesMax?: number;
    readonly related?: NodeHint | undefined;
  } = {},
): AsyncGenerator<BulkItem> {
  const [route, defaultBytesMax] =
    kind === "blobs"
      ? [bulkBlobsRoute, limits.packedBlobBytesMax]
      : [bulkNodesRoute, limits.requestBytesMax];
  const { itemBytesMax = defaultBytesMax, related } = options;
  const extra = related && { related, bytesMax: relatedBytesMax };
  return requestBulk(urlAt(server, route, {}), { digests, itemBytesMax, extra }, options);
}

/** Returns the SHA-256 of each chunk of a blob, 32 bytes each. `bytes` is the expected length of that list. */
export const chunksEndpoint: Endpoint<
  { readonly digest: Digest; readonly bytes: number },
  Uint8Array
> = {
  method: "GET",
  route: "/.smalti/v1/blobs/:digest/chunks",
  url: ({ digest }) => `/.smalti/v1/blobs/${digest}/chunks`,
  replyBytesMax: ({ bytes }) => bytes,
  parse: ok,
};

/**
 * Checksums (CRC-32) of the chunks of a blob, as a server claims them. They are a hint where to look for equal bytes,
 * not a proof: a blob assembled with their help must still match its digest.
 */
export interface BlobSums {
  /** Bytes. */
  readonly size: number;
  readonly chunkBytes: number;
  readonly sums: readonly number[];
  /** An earlier blob, and the overlap with it that the server found. */
  readonly splice?: (Overlap & { readonly digest: string }) | undefined;
}

/** Number of leading and trailing bytes that two blobs share. */
export interface Overlap {
  readonly prefix: number;
  readonly suffix: number;
}

/** Smallest and largest chunk that a server may claim, bytes. */
const chunkBounds = { min: 4096, max: 16_777_216 };

function readSums({ size, chunkBytes, sums, splice }: JsonObject): BlobSums | undefined {
  if (!isNatural(size) || !isNatural(chunkBytes)) return undefined;
  if (chunkBytes < chunkBounds.min || chunkBytes > chunkBounds.max) return undefined;
  const bytes = bytesIn(sums);
  if (bytes?.length !== 4 * Math.ceil(size / chunkBytes)) return undefined;
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const list = Array.from({ length: bytes.length / 4 }, (_, i) => view.getUint32(4 * i));
  return { size, chunkBytes, sums: list, splice: readSplice(splice) };
}

function readSplice(value: unknown): BlobSums["splice"] {
  const { digest, prefix, suffix } = objectsIn([value], 1)[0] ?? {};
  const isValid = typeof digest === "string" && isNatural(prefix) && isNatural(suffix);
  return isValid ? { digest, prefix, suffix } : undefined;
}

/**
 * Returns the checksums of a large blob, with `sums` as u32 big-endian in base64. Clients get `undefined` if they are
 * malformed.
 */
export const sumsEndpoint: Endpoint<{ readonly digest: Digest }, BlobSums | undefined> = {
  method: "GET",
  route: "/.smalti/v1/blobs/:digest/sums",
  url: ({ digest }) => `/.smalti/v1/blobs/${digest}/sums`,
  replyBytesMax: jsonBytesMax,
  parse: (body) => mapObject(body, readSums),
};

/** The longest range of {@link partRoute}, bytes. */
export const partBytesMax: number = 8 * limits.blobChunkBytes;

/** Returns the bytes of a large blob from `start` to before `end`, even while the rest is still arriving. */
export const partRoute: Route<{
  readonly digest: Digest;
  readonly start: number;
  readonly end: number;
}> = {
  method: "GET",
  route: "/.smalti/v1/blobs/:digest/part",
  url: ({ digest, start, end }) => `/.smalti/v1/blobs/${digest}/part?bytes=${start}-${end}`,
};

/** Size limit of a bitmap of the pieces of an update, bytes. */
export const offerBytesMax = 65_536;

/** Takes a bitmap of the wanted pieces of an update. Returns a bitmap of those that the host `by` may fetch now. */
export const offersEndpoint: Endpoint<
  { readonly changes: Digest; readonly by: string },
  Uint8Array
> = {
  method: "POST",
  isIdempotent: true,
  route: "/.smalti/v1/offers/:changes",
  url: ({ changes, by }) => `/.smalti/v1/offers/${changes}${query({ by })}`,
  replyBytesMax: () => offerBytesMax,
  parse: ok,
};

/** Returns the script with which listings verify downloads. */
export const downloadScriptRoute: Route<NoParams> = {
  method: "GET",
  route: "/.smalti/download.js",
  url: () => "/.smalti/download.js",
};
