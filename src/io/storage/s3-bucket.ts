import { openAsBlob } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { S3mini, S3ServiceError } from "s3mini";
import { CodedError } from "../../core/base/index.ts";
import { type Bucket, BucketError } from "../ports/index.ts";
import { type S3Keys, S3Requests } from "./s3-requests.ts";

/** Address of a bucket, and credentials for it. */
interface S3Options {
  /** Base URL of the service, without the bucket. */
  readonly endpoint: string;
  readonly bucket: string;
  readonly region: string;
  /** Start of all names, so that several hosts can share a bucket. */
  readonly prefix: string;
  /** Returns the credentials of the moment. Temporary ones change. */
  readonly keys: () => Promise<S3Keys>;
}

/** Longer files are uploaded in parts of this size, bytes. */
const partBytes = 8 * 1024 * 1024;
/** S3 allows 10,000 parts (Amazon S3, multipart upload limits). Longer files have larger parts. */
const partsMax = 9000;
/** Attempts per request. */
const attempts = 5;
/** Half of the longest pause after the first attempt, milliseconds. It doubles with every attempt. */
const pauseMs = 200;
const listedAtOnce = 1000;
/** HTTP status codes of transient errors. */
const passing: readonly number[] = [408, 425, 429, 500, 502, 503, 504];

/** Opens a bucket of any service that is compatible with S3. */
export function openS3Bucket(options: S3Options): Bucket {
  const { endpoint, bucket, region, prefix } = options;
  const requests = new S3Requests(options.keys, region);
  const clientOf = (minPartSize: number): S3mini =>
    new S3mini({
      endpoint: `${endpoint.replace(/\/+$/, "")}/${bucket}`,
      region,
      // Without keys, it leaves the signature to `fetch`.
      ...{ accessKeyId: "", secretAccessKey: "" },
      fetch: async (input, init) => checkedList(await requests.fetch(input, init), String(input)),
      minPartSize,
    });
  const client = clientOf(partBytes);
  const keyOf = (name: string): string => `${prefix}${name}`;
  const where = `${endpoint}/${bucket}`;
  return {
    where,
    close: () => requests.close(),
    put: async (name, { path, bytes }) => {
      await again(requests, where, async () => {
        const isLong = bytes > partBytes * partsMax;
        const by = isLong ? clientOf(Math.ceil(bytes / partsMax)) : client;
        const { status } = await by.putAnyObject(
          keyOf(name),
          await openAsBlob(path),
          "application/octet-stream",
        );
        if (status !== 200) throw new BucketError(where, `HTTP ${status}`);
      });
      // A proxy may answer 200 with a login page, and so may the end of an upload in parts, with an error in the body
      // (Amazon S3, CompleteMultipartUpload). The local bytes are freed afterwards, so what counts is what is there.
      const stored = await again(requests, where, () => client.getContentLength(keyOf(name)));
      if (stored !== bytes) throw new BucketError(where, `it has ${stored} bytes of ${name}`);
    },
    get: (name, start, end) =>
      again(requests, where, async () => {
        try {
          const answer = await client.getObjectRaw(keyOf(name), false, start, end);
          return new Uint8Array(await answer.arrayBuffer());
        } catch (error) {
          if (isMissing(error)) return undefined;
          throw error;
        }
      }),
    list: async function* () {
      let from: string | undefined;
      do {
        const page = await again(requests, where, () =>
          client.listObjectsPaged("/", prefix, listedAtOnce, from),
        );
        if (page === null || page === undefined)
          throw new BucketError(where, "the bucket does not exist; create it first");
        for (const { Key, Size } of page.objects ?? [])
          yield { name: Key.slice(prefix.length), bytes: Number(Size) };
        from = page.nextContinuationToken;
      } while (from !== undefined);
    },
    remove: (name) =>
      again(requests, where, async () => {
        await client.deleteObject(keyOf(name)).catch((error: unknown) => {
          // Some services say so of an object that is gone, as after a lost answer (Google, "DELETE Object").
          if (!isMissing(error)) throw error;
        });
      }),
  };
}

/** Refuses an answer that is no listing, such as the login page of a proxy: it would count as an empty bucket. */
async function checkedList(answer: Response, url: string): Promise<Response> {
  if (!answer.ok || !/[?&]list-type=2/.test(url)) return answer;
  const text = await answer.text();
  const isWhole =
    /<IsTruncated>true/.test(text) === /<NextContinuationToken>/.test(text) &&
    /<ListBucketResult[\s>]/.test(text);
  if (!isWhole) throw new CodedError("BUCKET_FAILED", "the answer is no list of objects");
  return new Response(text, answer);
}

/** Whether an object is missing. Any other 404, such as that of a bucket that is not mounted yet, does not say so. */
function isMissing(error: unknown): boolean {
  if (!(error instanceof S3ServiceError)) return false;
  return codeIn(error) === "NoSuchKey";
}

function codeIn({ body }: S3ServiceError): string | undefined {
  return /<Code>(\w+)<\/Code>/.exec(body ?? "")?.[1];
}

/** Whether a later attempt may succeed. Amazon reports an upload that stalled as a mistake of the client. */
function mayPass(error: unknown): boolean {
  if (!(error instanceof S3ServiceError)) return true;
  return passing.includes(error.status) || codeIn(error) === "RequestTimeout";
}

/** Retries transient errors after random pauses, so that hosts that failed together spread out. Throws BucketError. */
async function again<T>(
  requests: Pick<S3Requests, "isClosed">,
  where: string,
  work: () => Promise<T>,
): Promise<T> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await work();
    } catch (error) {
      if (!mayPass(error) || attempt === attempts || requests.isClosed)
        throw new BucketError(where, String(error), error);
      await sleep(Math.random() * pauseMs * 2 ** attempt);
    }
  }
}
