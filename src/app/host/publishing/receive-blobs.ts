import type { Result } from "../../../core/base/index.ts";
import { type Digest, fail, limits, ok } from "../../../core/base/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import { readBulk } from "../../shared/http/index.ts";
import { catchUploadErrors } from "./receive-changes.ts";
import { blobOverheadBytes } from "./receive-content.ts";
import type { OpenUpload } from "./upload-quota.ts";

/** Stores the small blobs of a bulk upload, in batches. Error codes: NOT_NAMED, and those of {@link catchUploadErrors}. */
export async function receiveBlobs(
  upload: OpenUpload,
  content: AsyncIterable<Uint8Array>,
  blobs: BlobStore,
): Promise<Result<{ readonly stored: number }>> {
  const blobCount = upload.blobs?.size ?? 0;
  let stored = 0;
  let batch: { digest: Digest; bytes: Uint8Array }[] = [];
  let bytes = 0;
  return catchUploadErrors(async () => {
    for await (const item of readBulk(content, limits.packedBlobBytesMax)) {
      if (upload.blobs?.get(item.digest) !== item.bytes.length) {
        return fail(
          "NOT_NAMED",
          `the update names no blob ${item.digest} of ${item.bytes.length} bytes`,
        );
      }
      if (++stored > blobCount)
        return fail("NOT_NAMED", "the request has more items than the update has blobs");
      batch.push(item);
      bytes += item.bytes.length + blobOverheadBytes;
      if (bytes < limits.uploadBatchBytes) continue;
      await blobs.putSmall(batch);
      batch = [];
      bytes = 0;
    }
    await blobs.putSmall(batch);
    return ok({ stored });
  });
}
