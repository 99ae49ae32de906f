import { limits, toHex } from "../../../../core/base/index.ts";
import { chunksDigest, type Leaf } from "../../../../core/mirror/index.ts";
import type { TreeHost } from "../files/tree-host.ts";
import { ChunkLists } from "./chunk-lists.ts";

/** Digests of the parts of a file, so that clients can check each part. Only the last one may be shorter. */
export interface FilePieces {
  readonly length: number;
  readonly sha256: readonly string[];
}

/**
 * Largest file whose pieces are computed, in bytes. Any client may request them, and the first request reads the whole
 * file.
 */
const fileBytesMax = 1024 * limits.blobChunkBytes;

/** Computes the piece hashes for metalinks, so that clients can replace a damaged part from another mirror. */
export class PieceHashes {
  readonly #lists = new ChunkLists();

  /**
   * Returns the digest of a small file, or those of a large file's chunks. `undefined` if they are unknown: the content
   * is not stored locally, the file is too large, or its leaf commits to other chunks.
   */
  async get(
    blobs: TreeHost["blobs"],
    { digest, size, chunks }: Extract<Leaf, { kind: "file" }>,
    client: string,
  ): Promise<FilePieces | undefined> {
    if (size === 0) return undefined;
    if (size <= limits.blobChunkBytes) return { length: size, sha256: [digest] };
    if (chunks === undefined || size > fileBytesMax || !blobs.has(digest)) return undefined;
    const list = await this.#lists.get(blobs, { digest, size }, client).catch(() => undefined);
    if (list === undefined || chunksDigest(list) !== chunks) return undefined;
    const count = list.length / 32;
    const sha256 = Array.from({ length: count }, (_, i) =>
      toHex(list.subarray(32 * i, 32 * i + 32)),
    );
    return { length: limits.blobChunkBytes, sha256 };
  }
}
