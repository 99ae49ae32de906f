export type { BlobStoreOptions } from "./blob-options.ts";
export { type FileBlobStore, openBlobStore } from "./blob-store.ts";
export { openRecordLog } from "./record-log.ts";
export { openS3Bucket } from "./s3-bucket.ts";
export type { S3Keys } from "./s3-requests.ts";
export { type LmdbStateStore, openStateStore } from "./state-store.ts";
