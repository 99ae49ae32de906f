import { createReadStream } from "node:fs";
import { readFile } from "node:fs/promises";
import { buffer } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { S3mini, S3ServiceError } from "s3mini";
import { Backoff, CodedError } from "../../core/base/index.ts";
import { type Bucket, BucketError } from "../ports/index.ts";
import { EndlessListingError, listObjects, type S3ListPage } from "./s3-listing.ts";
import { isCompletion, type S3Credentials, S3Requests } from "./s3-requests.ts";

/** Address of a bucket, and credentials for it. */
interface S3Options {
  /** Base URL of the service, without the bucket. */
  readonly endpoint: string;
  readonly bucket: string;
  readonly region: string;
  /** Prefix of all object names, so that several hosts can share a bucket. */
  readonly prefix: string;
  /** Returns the current credentials. Temporary ones change over time. */
  readonly keys: () => Promise<S3Credentials>;
}

/** Longer files are uploaded in parts of this size, bytes. */
const partBytes = 8 * 1024 * 1024;
/** S3 allows 10,000 parts (Amazon S3, multipart upload limits). Longer files have larger parts. */
const partsMax = 9000;
/** Attempts per request. */
const attemptsMax = 5;
/** Exponential backoff between attempts. Each actual delay is random, between zero and the current step. */
const retryDelay = { firstMs: 400, maxMs: 3200 };
const partsAtOnce = 4;
const mediaType = "application/octet-stream";
const pageSize = 1000;
/** Longest page of a listing. A key has at most 1024 bytes, and XML may take six for each. */
const documentBytesMax = 16 * 1024 * 1024;
/** HTTP status codes of transient errors. */
const transientStatuses: readonly number[] = [408, 425, 429, 500, 502, 503, 504];

/** Opens a bucket of any service that is compatible with S3. */
export function openS3Bucket(options: S3Options): Bucket {
  const { endpoint, bucket, region } = options;
  const prefix = normalisePrefix(options.prefix);
  const requests = new S3Requests(options.keys, region);
  const send: typeof fetch = async (input, init) =>
    rejectFalseSuccess(await requests.fetch(input, init), String(input), init?.method);
  const client = createClient(options, send);
  const objectKey = (name: string): string => `${prefix}${name}`;
  const address = `${endpoint}/${bucket}`;
  const fetchPage = (query: PageQuery): Promise<S3ListPage> => requestPage(options, send, query);
  return {
    where: address,
    close: () => requests.close(),
    put: async (name, { path, bytes }) => {
      await withRetries(requests, address, async () => {
        if (bytes > partBytes) return putInParts(client, objectKey(name), { path, bytes });
        const { status } = await client.putObject(objectKey(name), await readFile(path), mediaType);
        if (status !== 200) throw new BucketError(address, `HTTP ${status}`);
      });
      // A proxy may respond with 200 and a login page. The local bytes are evicted afterwards, so the stored size is
      // checked.
      const stored = await withRetries(requests, address, () =>
        client.getContentLength(objectKey(name)),
      );
      if (stored !== bytes)
        throw new BucketError(
          address,
          `it has ${stored} bytes of ${name} after an upload of ${bytes}`,
        );
    },
    get: (name, start, end) =>
      withRetries(requests, address, async () => {
        const bytes = await readRange(client, objectKey(name), [start, end]);
        if (bytes === undefined) await confirmMissing(objectKey(name), address, fetchPage);
        return bytes;
      }),
    list: async function* () {
      const fetchListPage = (from: string | undefined): Promise<S3ListPage> =>
        withRetries(requests, address, () => fetchPage({ prefix, count: pageSize, from }));
      for await (const { key, bytes } of listObjects(address, fetchListPage))
        yield { name: key.slice(prefix.length), bytes };
    },
    remove: (name) =>
      withRetries(requests, address, async () => {
        await client.deleteObject(objectKey(name)).catch((error: unknown) => {
          // Some services return this error if the object is already deleted, as after a lost response (Google, "DELETE
          // Object").
          if (!isMissing(error)) throw error;
        });
      }),
  };
}

/** The library's own multipart upload needs a `Blob`, whose size Node 20 cuts to 32 bits. */
async function putInParts(
  client: S3mini,
  key: string,
  { path, bytes }: { readonly path: string; readonly bytes: number },
): Promise<void> {
  const length = Math.max(partBytes, Math.ceil(bytes / partsMax));
  const count = Math.ceil(bytes / length);
  const id = await client.getMultipartUploadId(key, mediaType);
  const putPart = async (i: number): ReturnType<S3mini["uploadPart"]> => {
    const part = await buffer(
      createReadStream(path, {
        start: i * length,
        end: (i + 1) * length - 1,
        highWaterMark: partBytes,
      }),
    );
    const put = (): ReturnType<S3mini["uploadPart"]> => client.uploadPart(key, id, part, i + 1);
    // One failed request must not repeat the whole file.
    return put().catch(put).catch(put);
  };
  try {
    const parts = [];
    while (parts.length < count) {
      const first: number = parts.length;
      parts.push(
        ...(await Promise.all(
          Array.from({ length: Math.min(partsAtOnce, count - first) }, (_, i) =>
            putPart(first + i),
          ),
        )),
      );
    }
    await client.completeMultipartUpload(key, id, parts);
  } catch (error) {
    await client.abortMultipartUpload(key, id).catch(() => undefined);
    throw error;
  }
}

function createClient({ endpoint, bucket, region }: S3Options, send: typeof fetch): S3mini {
  return new S3mini({
    endpoint: `${endpoint.replace(/\/+$/, "")}/${bucket}`,
    region,
    // Without keys, it leaves the signature to `fetch`.
    accessKeyId: "",
    secretAccessKey: "",
    fetch: send,
  });
}

async function readRange(
  client: S3mini,
  key: string,
  [start, end]: readonly [number, number],
): Promise<Uint8Array | undefined> {
  try {
    const response = await client.getObjectRaw(key, false, start, end);
    return new Uint8Array(await response.arrayBuffer());
  } catch (error) {
    // The object ends before the range.
    if ((error as { status?: unknown }).status === 416) return new Uint8Array(0);
    if (!isMissing(error)) throw error;
    return undefined;
  }
}

/** Some services report an object as missing while its disks are offline, so this checks the listing too. */
async function confirmMissing(
  key: string,
  address: string,
  fetchPage: (query: PageQuery) => Promise<S3ListPage>,
): Promise<void> {
  const first = await listObjects(address, (from) =>
    fetchPage({ prefix: key, count: 1, from }),
  ).next();
  if (first.done || first.value.key !== key) return;
  const message = `it lists ${key}, but reports it as missing; if this persists, delete the object`;
  throw new CodedError("BUCKET_FAILED", message);
}

interface PageQuery {
  readonly prefix: string;
  readonly count: number;
  /** The continuation token of the previous page. */
  readonly from: string | undefined;
}

/**
 * Requests one page of a listing. The library follows continuation tokens by itself, without a bound, until it has `count`
 * objects. So its second request gets an empty last page, and the token of that request goes to the caller.
 */
async function requestPage(
  options: S3Options,
  send: typeof fetch,
  query: PageQuery,
): Promise<S3ListPage> {
  let sent = 0;
  let interceptedToken: string | undefined;
  const client = createClient(options, async (input, init) => {
    if (sent++ === 0) return send(input, init);
    interceptedToken = new URL(String(input)).searchParams.get("continuation-token") ?? undefined;
    return new Response("<ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>");
  });
  const page = await client.listObjectsPaged("/", query.prefix, query.count, query.from);
  if (page === null || page === undefined) throw new NoBucketError();
  return {
    objects: (page.objects ?? []).map(({ Key, Size }) => ({ key: Key, bytes: Number(Size) })),
    nextToken: interceptedToken ?? (page.nextContinuationToken || undefined),
  };
}

/** Normalises a prefix as object URLs do. They lose leading slashes and `./`; the query of a listing does not. */
function normalisePrefix(prefix: string): string {
  return prefix.replace(/^\/+/, "").replaceAll(/(?<=^|\/)\.\//g, "");
}

/**
 * Rejects a response that only looks successful. The login page of a proxy would count as an empty listing, and the
 * completion of a multipart upload may have an error in its body (Amazon S3, CompleteMultipartUpload).
 */
async function rejectFalseSuccess(
  response: Response,
  url: string,
  method = "GET",
): Promise<Response> {
  const isList = /[?&]list-type=2/.test(url);
  if (!response.ok || !(isList || isCompletion(method, url))) return response;
  const text = await readText(response);
  if (isList && !isValidListing(text))
    throw new CodedError("BUCKET_FAILED", "the response is not a valid object listing");
  if (!isList && !/<CompleteMultipartUploadResult[\s>]/.test(text))
    throw new CodedError(
      "BUCKET_FAILED",
      `it did not complete the multipart upload: ${parseErrorCode(text) ?? "no error code"}`,
    );
  return new Response(text, response);
}

async function readText({ body }: Response): Promise<string> {
  const pieces: Uint8Array[] = [];
  let bytes = 0;
  for await (const piece of body ?? []) {
    bytes += piece.length;
    if (bytes > documentBytesMax)
      throw new CodedError("BUCKET_FAILED", `a response is longer than ${documentBytesMax} bytes`);
    pieces.push(piece);
  }
  return new TextDecoder().decode(Buffer.concat(pieces));
}

function isValidListing(text: string): boolean {
  const isContinued = /<NextContinuationToken>[^<]/.test(text);
  return /<ListBucketResult[\s>]/.test(text) && /<IsTruncated>true/.test(text) === isContinued;
}

class NoBucketError extends Error {
  override toString(): string {
    return "the bucket does not exist; create it first";
  }
}

/**
 * Whether an object is missing. Any other 404, such as one for a bucket that is not mounted yet, does not prove that.
 */
function isMissing(error: unknown): boolean {
  if (!(error instanceof S3ServiceError)) return false;
  return parseErrorCode(error.body) === "NoSuchKey";
}

function parseErrorCode(body: string | undefined): string | undefined {
  return /<Code>(\w+)<\/Code>/.exec(body ?? "")?.[1];
}

/** Whether a later attempt may succeed. Amazon reports a stalled upload as a client error. */
function isTransient(error: unknown): boolean {
  if (!(error instanceof S3ServiceError)) return !(error instanceof NoBucketError);
  return (
    transientStatuses.includes(error.status) || parseErrorCode(error.body) === "RequestTimeout"
  );
}

/**
 * Retries transient errors with jittered exponential backoff, so that hosts that failed together spread out. Throws
 * BucketError.
 */
async function withRetries<T>(
  requests: Pick<S3Requests, "isClosed">,
  address: string,
  work: () => Promise<T>,
): Promise<T> {
  const backoff = new Backoff(retryDelay);
  for (let attempt = 1; ; attempt++) {
    try {
      return await work();
    } catch (error) {
      if (error instanceof EndlessListingError) throw error;
      if (!isTransient(error) || attempt === attemptsMax || requests.isClosed)
        throw new BucketError(address, String(error), error);
      await sleep(Math.random() * backoff.next());
    }
  }
}
