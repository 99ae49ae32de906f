/**
 * The storage engines behind `io/ports`. Read `record-log.ts` first.
 *
 * - Record log (`record-log.ts`): append-only segments with checksums. It backs the write-ahead log and the blob packs.
 * - State store (`state-store.ts`): LMDB with checksums. `state-thread.ts` commits large batches in a worker thread.
 *   Keys that are hashes are in sorted runs (`runs/run-format.ts`), which each commit merges a little (`state-commit.ts`).
 * - Blob store (`blob-store.ts`): small blobs are packed (`pack-compaction.ts`). Large ones (`large-blobs.ts`) are
 *   whole files, or recipes: deltas against an earlier version (`recipe.ts`). `blob-index.ts` locates both kinds.
 *   After a crash, `large-journal.ts` names the large blobs that the index may lack.
 * - Disk space: content reserves its size in `disk-budget.ts`; `disk-reserve.ts` keeps a full host working.
 * - Cold storage (`cold-files.ts`): offloads immutable files to an S3 bucket (`s3-bucket.ts`, `claimed-bucket.ts`), and
 *   keeps a local cache of them (`cold-cache.ts`). Each operation on objects has one gate: `bucket-reads.ts`,
 *   `bucket-uploads.ts` and `bucket-deletions.ts`. `bucket-survey.ts` finds what the index (`cold-index.ts`) lacks.
 */

export type { BlobStoreOptions } from "./blob-options.ts";
export type { FileBlobStore } from "./blob-store.ts";
export { refuseUnmountedBlobs } from "./blob-volumes.ts";
export { isAbandonedWrite } from "./disk-full.ts";
export { DiskReserve } from "./disk-reserve.ts";
export { flattenBlobStore, openBlobStore } from "./open-blob-store.ts";
export { openRecordLog, readRecordLog, segmentsAmong } from "./record-log.ts";
export { openS3Bucket } from "./s3-bucket.ts";
export type { S3Credentials } from "./s3-requests.ts";
export { SeedStore } from "./seed-store.ts";
export type { StateStoreOptions } from "./state-commit.ts";
export { type LmdbStateStore, openStateStore } from "./state-store.ts";
