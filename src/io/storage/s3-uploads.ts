import type { IncomingMessage } from "node:http";
import { CodedError } from "../../core/base/index.ts";
import type { BucketFile } from "../ports/index.ts";
import type { S3Request, S3Requests } from "./s3-requests.ts";
import { elementsOf, isRefusal, readText, S3Error, textOf } from "./s3-responses.ts";
import { patient, type Retry } from "./s3-retries.ts";

/** Longer files are uploaded in parts of at least this size, bytes. */
const partBytesMin = 8 * 1024 * 1024;
/** Scaleway allows 1000 parts; Amazon 10,000. Longer files have larger parts. */
const partsMax = 1000;
const partsAtOnce = 4;
/** Completing a multipart upload may take minutes (Amazon S3, CompleteMultipartUpload). */
const completionMs = 20 * 60_000;
const unsupportedCodes = ["NotImplemented", "InvalidArgument", "InvalidRequest"];
const mediaType = { "content-type": "application/octet-stream" };

/** The means to send requests to a bucket. */
export interface S3Client {
  readonly requests: S3Requests;
  readonly retry: Retry;
}

/** All parts but the last have this size, which Cloudflare R2 requires. */
export function partBytesFor(bytes: number): number {
  return Math.max(partBytesMin, Math.ceil(bytes / partsMax));
}

/** Uploads a file. Throws BucketError. */
export async function upload(client: S3Client, key: string, file: BucketFile): Promise<void> {
  if (file.bytes > partBytesMin) return uploadInParts(client, key, file);
  const put = (headers: S3Request["headers"]): Promise<unknown> =>
    client.requests.text({
      method: "PUT",
      key,
      headers: { ...mediaType, ...headers },
      body: { path: file.path, start: 0, end: file.bytes },
    });
  await client.retry(async () => {
    if (file.unlessPresent !== true) return put({});
    return put({ "if-none-match": "*" }).catch((error: unknown) => {
      const status = error instanceof S3Error ? error.status : 0;
      // Some services refuse the condition.
      if (status === 501 || unsupportedCodes.some((code) => isRefusal(error, code))) return put({});
      if (status !== 412) throw error;
      return undefined;
    });
  });
}

async function uploadInParts(client: S3Client, key: string, file: BucketFile): Promise<void> {
  const { requests, retry } = client;
  const uploadId = await retry(async () => {
    const start = { method: "POST", key, query: { uploads: "" }, body: "" } as const;
    const id = textOf(await requests.text({ ...start, headers: mediaType }), "UploadId");
    if (id === undefined) throw new CodedError("BUCKET_FAILED", "it did not start the upload");
    return id;
  });
  const target = { key, uploadId };
  try {
    const tags = await uploadParts(client, target, file);
    let attempts = 0;
    const attempt = (): Promise<void> =>
      complete(requests, target, tags).catch((error: unknown) => {
        // The response to an earlier attempt may have been lost. The caller checks the object.
        if (attempts++ === 0 || !isRefusal(error, "NoSuchUpload")) throw error;
      });
    await retry(attempt, patient);
  } catch (error) {
    await requests.text({ method: "DELETE", key, query: { uploadId } }).catch(() => undefined);
    throw error;
  }
}

interface Upload {
  readonly key: string;
  readonly uploadId: string;
}

/** Returns the entity tags of the parts. Each part is retried by itself. */
async function uploadParts(
  { requests, retry }: S3Client,
  { key, uploadId }: Upload,
  { path, bytes, onPart }: BucketFile,
): Promise<readonly string[]> {
  const partBytes = partBytesFor(bytes);
  const tags: string[] = [];
  const failures: unknown[] = [];
  const putPart = (i: number): Promise<IncomingMessage> =>
    requests.send({
      method: "PUT",
      key,
      query: { partNumber: String(i + 1), uploadId },
      body: { path, start: i * partBytes, end: Math.min(bytes, (i + 1) * partBytes) },
    });
  let next = 0;
  const worker = async (): Promise<void> => {
    for (let i = next++; i * partBytes < bytes && failures.length === 0; i = next++)
      await retry(async () => {
        if (failures.length > 0) return;
        const response = await putPart(i);
        const body = await readText(response);
        if (response.headers.etag === undefined) throw new S3Error(200, body);
        tags[i] = response.headers.etag;
        onPart?.();
      }, patient).catch((error: unknown) => failures.push(error));
  };
  await Promise.all(Array.from({ length: partsAtOnce }, worker));
  if (failures.length > 0) throw failures[0];
  return tags;
}

async function complete(
  requests: S3Requests,
  { key, uploadId }: Upload,
  tags: readonly string[],
): Promise<void> {
  const escaped = (tag: string): string => tag.replaceAll("&", "&amp;").replaceAll("<", "&lt;");
  const parts = tags.map(
    (tag, i) => `<Part><PartNumber>${i + 1}</PartNumber><ETag>${escaped(tag)}</ETag></Part>`,
  );
  const text = await requests.text({
    method: "POST",
    key,
    query: { uploadId },
    headers: { "content-type": "application/xml" },
    body: `<CompleteMultipartUpload>${parts.join("")}</CompleteMultipartUpload>`,
    idleMs: completionMs,
  });
  if (elementsOf(text, "CompleteMultipartUploadResult").next().done) throw new S3Error(200, text);
}
