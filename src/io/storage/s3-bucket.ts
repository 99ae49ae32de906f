import { openAsBlob } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { S3mini, S3ServiceError } from "s3mini";
import { CodedError } from "../../core/base/index.ts";
import { type Bucket, BucketError } from "../ports/index.ts";
import { EndlessListingError, listObjects, type Page } from "./s3-listing.ts";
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
/** Longest page of a listing. A key has at most 1024 bytes, and XML may take six for each. */
const documentBytesMax = 16 * 1024 * 1024;
/** HTTP status codes of transient errors. */
const passing: readonly number[] = [408, 425, 429, 500, 502, 503, 504];

/** Opens a bucket of any service that is compatible with S3. */
export function openS3Bucket(options: S3Options): Bucket {
  const { endpoint, bucket, region } = options;
  const prefix = asInUrl(options.prefix);
  const requests = new S3Requests(options.keys, region);
  const send: typeof fetch = async (input, init) =>
    checked(await requests.fetch(input, init), String(input), init?.method);
  const client = clientOf(options, send);
  const keyOf = (name: string): string => `${prefix}${name}`;
  const where = `${endpoint}/${bucket}`;
  const pageOf = (query: PageQuery): Promise<Page> => onePage(options, send, query);
  return {
    where,
    close: () => requests.close(),
    put: async (name, { path, bytes }) => {
      await again(requests, where, async () => {
        const isLong = bytes > partBytes * partsMax;
        const by = isLong ? clientOf(options, send, Math.ceil(bytes / partsMax)) : client;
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
      again(requests, where, async () => {
        const bytes = await read(client, keyOf(name), [start, end]);
        if (bytes === undefined) await confirmMissing(keyOf(name), where, pageOf);
        return bytes;
      }),
    list: async function* () {
      const pageFrom = (from: string | undefined): Promise<Page> =>
        again(requests, where, () => pageOf({ prefix, count: listedAtOnce, from }));
      for await (const { key, bytes } of listObjects(where, pageFrom))
        yield { name: key.slice(prefix.length), bytes };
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

function clientOf(
  { endpoint, bucket, region }: S3Options,
  send: typeof fetch,
  minPartSize = partBytes,
): S3mini {
  return new S3mini({
    endpoint: `${endpoint.replace(/\/+$/, "")}/${bucket}`,
    region,
    // Without keys, it leaves the signature to `fetch`.
    accessKeyId: "",
    secretAccessKey: "",
    fetch: send,
    minPartSize,
  });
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
    return undefined;
  }
}

/** Some services report an object as missing while its disks are away. The listing is a second witness. */
async function confirmMissing(
  key: string,
  where: string,
  pageOf: (query: PageQuery) => Promise<Page>,
): Promise<void> {
  const first = await listObjects(where, (from) => pageOf({ prefix: key, count: 1, from })).next();
  if (first.done || first.value.key !== key) return;
  const why = `it lists ${key}, but does not find it; if that lasts, delete the object`;
  throw new CodedError("BUCKET_FAILED", why);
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
async function onePage(options: S3Options, send: typeof fetch, query: PageQuery): Promise<Page> {
  let sent = 0;
  let heldToken: string | undefined;
  const client = clientOf(options, async (input, init) => {
    if (sent++ === 0) return send(input, init);
    heldToken = new URL(String(input)).searchParams.get("continuation-token") ?? undefined;
    return new Response("<ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>");
  });
  const page = await client.listObjectsPaged("/", query.prefix, query.count, query.from);
  if (page === null || page === undefined) throw new NoBucket();
  return {
    objects: (page.objects ?? []).map(({ Key, Size }) => ({ key: Key, bytes: Number(Size) })),
    nextToken: heldToken ?? (page.nextContinuationToken || undefined),
  };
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
  const text = await textOf(answer);
  if (isList && !isWholeList(text))
    throw new CodedError("BUCKET_FAILED", "the answer is no list of objects");
  if (!isList && !/<CompleteMultipartUploadResult[\s>]/.test(text))
    throw new CodedError(
      "BUCKET_FAILED",
      `it did not join the parts: ${codeIn(text) ?? "no answer"}`,
    );
  return new Response(text, answer);
}

async function textOf({ body }: Response): Promise<string> {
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
      if (error instanceof EndlessListingError) throw error;
      if (!mayPass(error) || attempt === attempts || requests.isClosed)
        throw new BucketError(where, String(error), error);
      await sleep(Math.random() * pauseMs * 2 ** attempt);
    }
  }
}
