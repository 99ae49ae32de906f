import { createHash } from "node:crypto";
import { createReadStream } from "node:fs";
import { request as httpRequest, type IncomingMessage } from "node:http";
import { request as httpsRequest } from "node:https";
import { pipeline, Readable } from "node:stream";
import { AwsV4Signer } from "aws4fetch";
import { CodedError } from "../../core/base/index.ts";
import { trustedAuthorities } from "../dial/index.ts";
import { readResult, readText, S3Error, UnsupportedError } from "./s3-responses.ts";

/** Credentials of a bucket. Temporary ones have a session token. */
export interface S3Credentials {
  readonly accessKey: string;
  readonly secretKey: string;
  readonly sessionToken?: string | undefined;
}

/** A part of a file, `end` exclusive. It is streamed, since a part of a huge file may not fit into memory. */
interface FileRange {
  readonly path: string;
  readonly start: number;
  readonly end: number;
}

export interface S3Request {
  readonly method: "GET" | "HEAD" | "PUT" | "POST" | "DELETE";
  /** The object's key; absent in a request for the bucket. */
  readonly key?: string;
  readonly query?: Readonly<Record<string, string | undefined>>;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string | FileRange;
  /** Longest time without traffic, milliseconds. */
  readonly idleMs?: number;
  /** Bytes that the caller will read. They extend the timeout. */
  readonly responseBytes?: number;
}

const defaultIdleMs = 60_000;
/** Minimum transfer rate, bytes per millisecond. It is low because several parts share the link. */
const bytesPerMsMin = 8;
const timerMsMax = 2 ** 31 - 1;
/** A new bucket may redirect to the endpoint of its region (Amazon S3, "Making requests", redirects). */
const redirectsMax = 3;
/** Services refuse a signature whose time is off by 5 or 15 minutes. */
const skewMsMax = 120_000;
const offsetMsMax = 100 * 365 * 86_400_000;

/** Signs and sends requests to a bucket. Aborts those that take too long, and all of them when it is closed. */
export class S3Requests {
  readonly #address: string;
  readonly #keys: () => Promise<S3Credentials>;
  readonly #region: string;
  readonly #stop = new AbortController();
  /** Bound: the requests in flight. */
  readonly #running = new Set<{ destroy(error: Error): void }>();
  /** The service's clock minus this host's. */
  #clockOffsetMs = 0;

  constructor(address: string, region: string, keys: () => Promise<S3Credentials>) {
    this.#address = address;
    this.#region = region;
    this.#keys = keys;
  }

  get closed(): AbortSignal {
    return this.#stop.signal;
  }

  /** Returns a response with a status of 2xx, which the caller must read or destroy. Throws {@link S3Error} for others. */
  async send(request: S3Request): Promise<IncomingMessage> {
    const headers = { ...request.headers, ...(await contentHeaders(request.body)) };
    let url = this.#urlOf(request);
    for (let repeats = 0; ; repeats++) {
      const usedOffsetMs = this.#clockOffsetMs;
      const response = await this.#exchange(
        await this.#sign(request.method, url, headers),
        request,
      );
      const { statusCode = 0, headers: received } = response;
      if (statusCode >= 200 && statusCode < 300) return response;
      const error = new S3Error(statusCode, await readText(response));
      if (repeats === redirectsMax) throw error;
      // A signature is for one host, so each request needs its own.
      if (statusCode === 307 && received.location) url = redirected(url, received.location);
      else if (!this.#adoptClock(response, usedOffsetMs)) throw error;
    }
  }

  /** Returns the body of the response. */
  async text(request: S3Request): Promise<string> {
    return readResult(await this.send(request));
  }

  #urlOf({ key, query = {} }: S3Request): string {
    const path = key === undefined ? "" : `/${key.split("/").map(encodeStrictly).join("/")}`;
    const pairs = Object.entries(query).flatMap(([name, value]) =>
      value === undefined ? [] : `${name}=${encodeStrictly(value)}`,
    );
    return `${this.#address}${path}${pairs.length === 0 ? "" : `?${pairs.join("&")}`}`;
  }

  /** Returns whether a refusal may be due to this host's clock. Later signatures then use the time of the service. */
  #adoptClock({ statusCode, headers }: IncomingMessage, usedOffsetMs: number): boolean {
    const offsetMs = Date.parse(headers.date ?? "") - Date.now();
    const isSkewed =
      Math.abs(offsetMs - usedOffsetMs) > skewMsMax && Math.abs(offsetMs) < offsetMsMax;
    if (!isSkewed || (statusCode !== 400 && statusCode !== 403)) return false;
    this.#clockOffsetMs = offsetMs;
    return true;
  }

  async #sign(method: string, url: string, headers: Record<string, string>): Promise<Signed> {
    const { accessKey, secretKey, sessionToken } = await this.#keys();
    return new AwsV4Signer({
      method,
      url,
      headers,
      service: "s3",
      region: this.#region,
      datetime: new Date(Date.now() + this.#clockOffsetMs).toISOString().replace(/[:-]|\.\d+/g, ""),
      accessKeyId: accessKey,
      secretAccessKey: secretKey,
      ...(sessionToken === undefined ? {} : { sessionToken }),
    }).sign();
  }

  #exchange({ url, headers }: Signed, request: S3Request): Promise<IncomingMessage> {
    this.closed.throwIfAborted();
    const { method, body, idleMs = defaultIdleMs, responseBytes = 0 } = request;
    const outgoing = (url.protocol === "https:" ? httpsRequest : httpRequest)(url, {
      method,
      // Proxies change this header, so it is not signed.
      headers: { ...Object.fromEntries(headers), "accept-encoding": "identity" },
      timeout: idleMs,
      ...(url.protocol === "https:" && { secureContext: trustedAuthorities() }),
    });
    const abortAfter = (ms: number): void =>
      void outgoing.destroy(new CodedError("TOO_SLOW", `no response within ${ms / 1000} s`));
    const bytes = Number(headers.get("content-length")) + responseBytes;
    const totalMs = Math.min(timerMsMax, idleMs + Math.ceil(bytes / bytesPerMsMin));
    const timer = setTimeout(abortAfter, totalMs, totalMs).unref();
    this.#running.add(outgoing);
    outgoing.on("timeout", () => abortAfter(idleMs));
    outgoing.on("close", () => {
      clearTimeout(timer);
      this.#running.delete(outgoing);
    });
    return new Promise((resolve, reject) => {
      outgoing.on("response", resolve).on("error", reject);
      outgoing.on("close", () => reject(new CodedError("BUCKET_FAILED", "it sent no response")));
      if (typeof body === "object") pipeline(contentOf(body), outgoing, () => undefined);
      else outgoing.end(body);
    });
  }

  close(): void {
    const reason = new CodedError("BUCKET_FAILED", "the host is stopping");
    this.#stop.abort(reason);
    for (const request of this.#running) request.destroy(reason);
  }
}

/** A redirect cannot turn TLS off. */
function redirected(from: string, location: string): string {
  const url = new URL(location, from);
  url.protocol = new URL(from).protocol === "https:" ? "https:" : url.protocol;
  return url.href;
}

interface Signed {
  readonly url: URL;
  readonly headers: Headers;
}

function contentOf(body: string | FileRange): Readable {
  if (typeof body === "string") return Readable.from([Buffer.from(body)]);
  const { path, start, end } = body;
  if (end === start) return Readable.from([]);
  return createReadStream(path, { start, end: end - 1, highWaterMark: 1024 * 1024 });
}

/**
 * With these checksums, the service rejects bytes that were damaged in transit. Not every service checks the SHA-256,
 * some refuse `x-amz-checksum-*`, and a bucket with Object Lock requires the MD5.
 */
async function contentHeaders(body: S3Request["body"]): Promise<Record<string, string>> {
  const sha256 = createHash("sha256");
  if (body === undefined) return { "x-amz-content-sha256": sha256.digest("hex") };
  const md5 = createHash("md5");
  let bytes = 0;
  for await (const piece of contentOf(body) as AsyncIterable<Buffer>) {
    sha256.update(piece);
    md5.update(piece);
    bytes += piece.length;
  }
  if (typeof body !== "string" && bytes !== body.end - body.start)
    throw new UnsupportedError(`${body.path} was emptied during its upload`);
  return {
    "content-length": String(bytes),
    "content-md5": md5.digest("base64"),
    "x-amz-content-sha256": sha256.digest("hex"),
  };
}

/** Percent-encodes all but the unreserved characters of RFC 3986, as the signature does. */
function encodeStrictly(text: string): string {
  return encodeURIComponent(text).replace(
    /[!'()*]/g,
    (one) => `%${one.charCodeAt(0).toString(16).toUpperCase()}`,
  );
}
