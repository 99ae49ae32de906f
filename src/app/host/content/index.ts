/**
 * Fetches the content of updates from other hosts, verifies it by digest, and offers it to them in turn.
 *
 * Read `content-fetcher.ts` first. `Completion` drives it for each new height, and `ChangeLists` caches change lists.
 * `BlobFetcher` picks sources: first the swarm (`content-swarm.ts`, `offers.ts`), then each source in turn. Every
 * transfer passes `source-transfers.ts`, where another source can take over from a slow one. Most blobs come in bulk (`bulk-content.ts`); large ones
 * whole or as a delta (`large-content.ts`), or in parts (`chunked-downloads.ts`).
 *
 * A *chunk* is the unit of verification, a *part* is eight chunks, and a *piece* is a part or a whole blob.
 */

export { ChangeLists } from "./change-lists.ts";
export { Completion } from "./completion.ts";
export { ContentFetcher } from "./content-fetcher.ts";
export type { CopySource, SizedFile } from "./copy-source.ts";
export {
  findingBases,
  ignoreWrongSize,
  type Need,
  type PreviousDigest,
  type PublishedFile,
} from "./fetch-options.ts";
export type { IncomingRelays } from "./incoming-relays.ts";
export { fetchOwner } from "./large-content.ts";
export { LargeIntake } from "./large-intake.ts";
export { missingBlobs } from "./missing-blobs.ts";
export { Offers } from "./offers.ts";
export { setBit } from "./pieces.ts";
export { probeSource } from "./probe-source.ts";
export { RetryingTasks } from "./retrying-tasks.ts";
export { requireRoom } from "./room.ts";
export { putSpliced } from "./splice-blob.ts";
export { fileAt, type TakedownFilter } from "./takedown-filter.ts";
export { UpcomingLists } from "./upcoming-lists.ts";
