import { createHash } from "node:crypto";
import type { ContentClient } from "./content-client.ts";

/** Fetches and verifies a file that fits into memory. */
export async function fetchWhole(
  client: ContentClient,
  file: Parameters<ContentClient["large"]>[0],
): Promise<Buffer> {
  const bytes = Buffer.alloc(file.size);
  let length = 0;
  await client.large(file, {
    offset: async () => length,
    hash: async () => createHash("sha256").update(bytes.subarray(0, length)),
    write: async (piece) => {
      bytes.set(piece, length);
      length += piece.length;
    },
    reset: async () => {
      length = 0;
    },
  });
  return bytes;
}
