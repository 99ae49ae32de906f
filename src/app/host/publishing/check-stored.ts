import type { Digest } from "../../../core/base/index.ts";
import { BlobError, type BlobStore } from "../../../io/ports/index.ts";

/** One request checks for this long, milliseconds. */
const requestMs = 5000;

/** How far the stored blobs of an upload have been checked: so many blobs, and so many bytes of the next one. */
export interface CheckPosition {
  readonly blobs: number;
  readonly offset: number;
}

/**
 * Reads the blobs of an upload that are stored already. The store marks a damaged one, which is then missing, so that
 * its publisher sends it. Returns where to continue; `undefined` at the end.
 */
export async function checkStored(
  store: Pick<BlobStore, "size" | "lend">,
  digests: Iterable<Digest>,
  from: CheckPosition = { blobs: 0, offset: 0 },
): Promise<CheckPosition | undefined> {
  const untilMs = performance.now() + requestMs;
  let blobs = -1;
  for (const digest of digests) {
    if (++blobs < from.blobs) continue;
    const offset = await readUntil(store, digest, {
      start: blobs === from.blobs ? from.offset : 0,
      untilMs,
    });
    if (offset !== undefined) return { blobs, offset };
  }
  return undefined;
}

/** Reads the rest of a blob. Returns how far it got, if the time is up first. */
async function readUntil(
  store: Pick<BlobStore, "size" | "lend">,
  digest: Digest,
  { start, untilMs }: { readonly start: number; readonly untilMs: number },
): Promise<number | undefined> {
  const end = store.size(digest) ?? 0;
  if (start >= end) return undefined;
  let offset = start;
  try {
    for await (const { length } of store.lend(digest, { start, end })) {
      offset += length;
      if (performance.now() > untilMs) return offset;
    }
  } catch (error) {
    if (!(error instanceof BlobError)) throw error;
  }
  return undefined;
}
