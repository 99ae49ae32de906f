import { openAsBlob } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { S3mini, S3ServiceError } from "s3mini";
import { CodedError } from "../../core/base/index.ts";
import { type Bucket, BucketError } from "../ports/index.ts";
import { isCompletion, type S3Keys, S3Requests } from "./s3-requests.ts";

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
  const { endpoint, bucket, region } = options;
  const prefix = asInUrl(options.prefix);
  const requests = new S3Requests(options.keys, region);
  const clientOf = (minPartSize: number): S3mini =>
    new S3mini({
      endpoint: `${endpoint.replace(/\/+$/, "")}/${bucket}`,
      region,
      // Without keys, it leaves the signature to `fetch`.
      ...{ accessKeyId: "", secretAccessKey: "" },
      fetch: async (input, init) =>
        checked(await requests.fetch(input, init), String(input), init?.method),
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
      // A proxy may answer 200 with a login page. The local bytes are freed afterwards, so what counts is what is there.
      const stored = await again(requests, where, () => client.getContentLength(keyOf(name)));
      if (stored !== bytes) throw new BucketError(where, `it has ${stored} bytes of ${name}`);
    },
    get: (name, start, end) =>
      again(requests, where, () => read(client, keyOf(name), [start, end])),
    list: async function* () {
      let from: string | undefined;
      do {
        const page = await again(requests, where, () =>
          pageOf(client, { prefix, count: listedAtOnce, from }),
        );
        for (const { Key, Size } of page.objects ?? [])
          yield { name: Key.slice(prefix.length), bytes: Number(Size) };
        from = page.nextContinuationToken || undefined;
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

async function read(
  client: S3mini,
  key: string,
  [start, end]: readonly [number, number],
): Promise<Uint8Array | undefined> {
  try {
    const answer = await client.getObjectRaw(key, false, start, end);
    return new Uint8Array(await answer.arrayBuffer());
  } catch (error) {
    if (!isMissing(error)) throw error;
  }
  // Some services say so while the disks with the object are away. The list is a second witness.
  const { objects } = await pageOf(client, { prefix: key, count: 1 });
  if (objects?.[0]?.Key !== key) return undefined;
  const why = `it lists ${key}, but does not find it; if that lasts, delete the object`;
  throw new CodedError("BUCKET_FAILED", why);
}

async function pageOf(
  client: S3mini,
  {
    prefix,
    count,
    from,
  }: { readonly prefix: string; readonly count: number; readonly from?: string | undefined },
): Promise<NonNullable<Awaited<ReturnType<S3mini["listObjectsPaged"]>>>> {
  const page = await client.listObjectsPaged("/", prefix, count, from);
  if (page === null || page === undefined) throw new NoBucket();
  return page;
}

/** Returns a prefix as objects get it. Their URLs lose slashes at the start and `./`; the query of a list does not. */
function asInUrl(prefix: string): string {
  return prefix.replace(/^\/+/, "").replaceAll(/(?<=^|\/)\.\//g, "");
}

/**
 * Refuses a success that is none. The login page of a proxy would count as an empty list, and the end of an upload in parts
 * may have an error in its body (Amazon S3, CompleteMultipartUpload).
 */
async function checked(answer: Response, url: string, method = "GET"): Promise<Response> {
  const isList = /[?&]list-type=2/.test(url);
  if (!answer.ok || !(isList || isCompletion(method, url))) return answer;
  const text = await answer.text();
  if (isList && !isWholeList(text))
    throw new CodedError("BUCKET_FAILED", "the answer is no list of objects");
  if (!isList && !/<CompleteMultipartUploadResult[\s>]/.test(text))
    throw new CodedError(
      "BUCKET_FAILED",
      `it did not join the parts: ${codeIn(text) ?? "no answer"}`,
    );
  return new Response(text, answer);
}

function isWholeList(text: string): boolean {
  const isContinued = /<NextContinuationToken>[^<]/.test(text);
  return /<ListBucketResult[\s>]/.test(text) && /<IsTruncated>true/.test(text) === isContinued;
}

class NoBucket extends Error {
  override toString(): string {
    return "the bucket does not exist; create it first";
  }
}

/** Whether an object is missing. Any other 404, such as that of a bucket that is not mounted yet, does not say so. */
function isMissing(error: unknown): boolean {
  if (!(error instanceof S3ServiceError)) return false;
  return codeIn(error.body) === "NoSuchKey";
}

function codeIn(body: string | undefined): string | undefined {
  return /<Code>(\w+)<\/Code>/.exec(body ?? "")?.[1];
}

/** Whether a later attempt may succeed. Amazon reports an upload that stalled as a mistake of the client. */
function mayPass(error: unknown): boolean {
  if (!(error instanceof S3ServiceError)) return !(error instanceof NoBucket);
  return passing.includes(error.status) || codeIn(error.body) === "RequestTimeout";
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
