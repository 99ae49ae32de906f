import { isDeepStrictEqual } from "node:util";
import type { Digest } from "../../core/base/index.ts";
import { sha256 } from "../../core/crypto/index.ts";
import type { StateStore } from "../ports/index.ts";
import type { BlobIndex } from "./blob-index.ts";
import type { BlobLocation } from "./blob-location.ts";
import { packedType, packName } from "./blob-location.ts";
import { ColdIndex } from "./cold-index.ts";
import { packEndMark } from "./immutable-blob-files.ts";
import { ignoreDataLoss } from "./large-files.ts";
import type { FileRecordLog } from "./record-log.ts";
import { headBytes } from "./record-reader.ts";

/** Records after which it waits for the state store, so that no backlog grows. */
const flushEvery = 32_768;

interface PackDeps {
  readonly state: StateStore;
  readonly index: BlobIndex;
  readonly packs: FileRecordLog;
}

/** Corrects an index that was written for other packs. Compaction would take the records that it lacks for garbage. */
export async function reconcilePacks(deps: PackDeps): Promise<void> {
  await suspectMisplaced(deps);
  const { state, index, packs } = deps;
  let count = 0;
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
      : known.state !== "suspect" && known.location.kind === "large";
  if (!isSettled && !isDeepStrictEqual(known, entry)) index.put(digest, entry);
}

/** An entry may point into another record. One beyond the end of its pack is noticed without a read. */
async function suspectMisplaced({ state, index, packs }: PackDeps): Promise<void> {
  const cold = new ColdIndex(state);
  const sealed = await packs.sealed();
  for await (const [digest, location] of index.entries("stored")) {
    if (location.kind !== "packed") continue;
    const { position, size } = location;
    const isInside = position.offset + headBytes + size <= (sealed[position.segment]?.bytes ?? 0);
    if (!isInside || cold.sizeOf(packName(position.segment)) !== undefined) continue;
    const [bytes] = (await packs.readRun([position], [size]).catch(ignoreDataLoss)) ?? [];
    if (bytes === undefined || sha256(bytes) !== digest) index.change(digest, "suspect");
  }
}
