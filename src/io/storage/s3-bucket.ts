import { CodedError } from "../../core/base/index.ts";
import { type Bucket, BucketError } from "../ports/index.ts";
import { listObjects, parseListPage, type S3ListPage } from "./s3-listing.ts";
import { type S3Credentials, S3Requests } from "./s3-requests.ts";
import { isRefusal, readRange, readResult, S3Error } from "./s3-responses.ts";
import { retrying } from "./s3-retries.ts";
import { upload } from "./s3-uploads.ts";
import { S3Versions } from "./s3-versions.ts";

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

const pageSize = 1000;
/** Longest silence during a read, milliseconds. It is short because a client of the host is waiting. */
const readIdleMs = 15_000;

/** Opens a bucket of any service that is compatible with S3. */
export function openS3Bucket(options: S3Options): Bucket {
  const prefix = normalisePrefix(options.prefix);
  const address = `${options.endpoint.replace(/\/+$/, "")}/${options.bucket}`;
  const requests = new S3Requests(address, options.region, options.keys);
  const retry = retrying(address, requests.closed);
  const versions = new S3Versions({ requests, retry }, { address, prefix });
  return {
    where: address,
    versions,
    close: () => requests.close(),
    put: async (name, file) => {
      const key = `${prefix}${name}`;
      await upload({ requests, retry }, key, file);
      if (file.unlessPresent === true) return;
      // A proxy may respond with 200 and a login page.
      const { headers } = (await retry(() => requests.send({ method: "HEAD", key }))).resume();
      versions.observe(headers);
      const stored = Number(headers["content-length"] ?? 0);
      if (stored !== file.bytes)
        throw new BucketError(
          address,
          `it has ${stored} bytes of ${name} after an upload of ${file.bytes}`,
        );
    },
    get: (name, start, end) =>
      retry(async () => {
        const bytes = await getRange(requests, `${prefix}${name}`, [start, end]);
        if (bytes === undefined) await confirmMissing(requests, `${prefix}${name}`, address);
        return bytes;
      }),
    list: async function* (start = "") {
      const fetchPage = (from: string | undefined): Promise<S3ListPage> =>
        retry(() => requestPage(requests, { prefix: prefix + start, count: pageSize, from }));
      for await (const { key, bytes } of listObjects(address, fetchPage))
        yield { name: key.slice(prefix.length), bytes };
    },
    remove: (name) =>
      retry(async () => {
        try {
          const response = await requests.send({ method: "DELETE", key: `${prefix}${name}` });
          versions.observe(response.headers);
          await readResult(response);
        } catch (error) {
          // Some services return this error if the object is already deleted, as after a lost response (Google, "DELETE
          // Object").
          if (!isMissing(error)) throw error;
        }
        await confirmDeletion(requests, `${prefix}${name}`);
      }),
  };
}

/** A proxy may respond with 200 and a login page. Credentials that may not read get 403. */
async function confirmDeletion(requests: S3Requests, key: string): Promise<void> {
  try {
    (await requests.send({ method: "HEAD", key })).resume();
  } catch (error) {
    if (error instanceof S3Error && [403, 404].includes(error.status)) return;
    throw error;
  }
  throw new CodedError("BUCKET_FAILED", `it still has ${key} after its deletion`);
}

async function getRange(
  requests: S3Requests,
  key: string,
  [start, end]: readonly [number, number],
): Promise<Uint8Array | undefined> {
  try {
    const response = await requests.send({
      method: "GET",
      key,
      headers: { range: `bytes=${start}-${end - 1}` },
      idleMs: readIdleMs,
      responseBytes: end - start,
    });
    return await readRange(response, start, end);
  } catch (error) {
    // The object ends before the range.
    if (error instanceof S3Error && error.status === 416) return new Uint8Array(0);
    if (!isMissing(error)) throw error;
    return undefined;
  }
}

/** Some services report an object as missing while its disks are offline, so this checks the listing too. */
async function confirmMissing(requests: S3Requests, key: string, address: string): Promise<void> {
  const first = await listObjects(address, (from) =>
    requestPage(requests, { prefix: key, count: 1, from }),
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

async function requestPage(
  requests: S3Requests,
  { prefix, count, from }: PageQuery,
): Promise<S3ListPage> {
  const query = { "continuation-token": from, "list-type": "2", "max-keys": `${count}`, prefix };
  return parseListPage(await requests.text({ method: "GET", query }));
}

/** Normalises a prefix as object URLs do. They lose leading slashes and `./`; the query of a listing does not. */
function normalisePrefix(prefix: string): string {
  return prefix.replace(/^\/+/, "").replaceAll(/(?<=^|\/)\.\//g, "");
}

/**
 * Whether an object is missing. Any other 404, such as one for a bucket that is not mounted yet, does not prove that.
 */
function isMissing(error: unknown): boolean {
  return isRefusal(error, "NoSuchKey");
}
