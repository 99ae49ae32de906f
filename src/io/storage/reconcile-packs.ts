import { isDeepStrictEqual } from "node:util";
import type { Digest } from "../../core/base/index.ts";
import { sha256 } from "../../core/crypto/index.ts";
import type { StateStore } from "../ports/index.ts";
import type { BlobIndex } from "./blob-index.ts";
import type { BlobLocation } from "./blob-location.ts";
import { packedType } from "./blob-location.ts";
import { packEndMark } from "./immutable-blob-files.ts";
import type { FileRecordLog } from "./record-log.ts";

/** Records after which it waits for the state store, so that no backlog grows. */
const flushEvery = 32_768;

interface PackDeps {
  readonly state: StateStore;
  readonly index: BlobIndex;
  readonly packs: FileRecordLog;
}

/** Corrects an index that was written for other packs. Only the blobs that it finds in these count as stored. */
export async function reconcilePacks({ state, index, packs }: PackDeps): Promise<void> {
  let count = 0;
  for await (const [digest, location] of index.entries("stored")) {
    if (location.kind === "packed") index.put(digest, { state: "suspect", location });
    if (++count % flushEvery === 0) await state.flushed();
  }
  for await (const { position, type, bytes } of packs.scan({ segment: 0, offset: 0 })) {
    if (type === packedType)
      adopt(index, sha256(bytes), { kind: "packed", position, size: bytes.length });
    if (++count % flushEvery === 0) await state.flushed();
  }
  index.set([], packEndMark(packs));
}

function adopt(index: BlobIndex, digest: Digest, location: BlobLocation): void {
  const known = index.lookup(digest);
  const entry = { state: known?.state === "withheld" ? "withheld" : "stored", location } as const;
  // Earlier releases withheld a blob by an entry without a location.
  const isSettled =
    known === undefined
      ? index.hasEntry(digest)
      : known.state === "stored" && known.location.kind === "large";
  if (!isSettled && !isDeepStrictEqual(known, entry)) index.put(digest, entry);
}
