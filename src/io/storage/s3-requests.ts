import { createHash } from "node:crypto";
import { AwsV4Signer } from "aws4fetch";
import { CodedError } from "../../core/base/index.ts";

/** Credentials of a bucket. Temporary ones have a session token. */
export interface S3Credentials {
  readonly accessKey: string;
  readonly secretKey: string;
  readonly sessionToken?: string | undefined;
}

/** Timeout of one request, excluding the time to transfer its content, milliseconds. */
const timeoutMs = 60_000;
/**
 * Time within which the response to a read must begin, milliseconds. It is short because a client of the host is
 * waiting.
 */
const readTimeoutMs = 15_000;
/** Timeout for completing a multipart upload, milliseconds. It may take minutes (Amazon S3). */
const completionMs = 20 * 60_000;
/** Minimum transfer rate, bytes per millisecond. It is low because several parts share the link. */
const bytesPerMsMin = 8;

/** A new bucket may redirect to the endpoint of its region (Amazon S3, "Making requests", redirects). */
const redirectsMax = 3;

/** Signs and sends requests to a bucket. Aborts those that take too long, and all of them when it is closed. */
export class S3Requests {
  /** Bound: the requests of the last minutes. Each stays until its timeout, which grows with its content. */
  readonly #running = new Set<AbortController>();
  readonly #keys: () => Promise<S3Credentials>;
  readonly #region: string;
  isClosed = false;

  constructor(keys: () => Promise<S3Credentials>, region: string) {
    this.#keys = keys;
    this.#region = region;
  }

  /**
   * Sends a request. The signature covers the SHA-256 of the content, so the service rejects bytes that were damaged in
   * transit (Amazon S3, "Authenticating Requests: Using the Authorization Header").
   */
  readonly fetch: typeof fetch = async (input, init = {}) => {
    const { method = "GET" } = init;
    const headers = new Headers(init.headers);
    const content = await readBody(init.body);
    headers.set("x-amz-content-sha256", createHash("sha256").update(content).digest("hex"));
    const body = content.length === 0 ? null : content;
    let url = String(input);
    const transferMs = Math.ceil((content.length + rangeBytes(headers)) / bytesPerMsMin);
    const controller = this.#createController(
      isCompletion(method, url) ? completionMs : timeoutMs + transferMs,
    );
    for (let redirects = 0; ; redirects++) {
      const signed = await this.#signed({ method, url, headers });
      // Compressing proxies omit the content length. They also change this header, so it is not signed.
      if (method === "HEAD") signed.headers.set("accept-encoding", "identity");
      const options = { ...init, method, headers: signed.headers, signal: controller.signal, body };
      const firstByteTimer = headers.has("range")
        ? abortAfter(controller, readTimeoutMs)
        : undefined;
      const response = await fetch(signed.url, { ...options, redirect: "manual" }).finally(() =>
        clearTimeout(firstByteTimer),
      );
      const location = response.headers.get("location");
      // A signature is for one host, so each request needs its own.
      if (response.status !== 307 || location === null || redirects === redirectsMax)
        return response;
      await response.body?.cancel();
      url = new URL(location, url).href;
    }
  };

  async #signed(request: {
    readonly method: string;
    readonly url: string;
    readonly headers: Headers;
  }): Promise<{ readonly url: URL; readonly headers: Headers }> {
    const { accessKey, secretKey, sessionToken } = await this.#keys();
    return new AwsV4Signer({
      ...request,
      service: "s3",
      region: this.#region,
      accessKeyId: accessKey,
      secretAccessKey: secretKey,
      ...(sessionToken === undefined ? {} : { sessionToken }),
    }).sign();
  }

  #createController(ms: number): AbortController {
    const controller = new AbortController();
    if (this.isClosed) controller.abort();
    this.#running.add(controller);
    controller.signal.addEventListener("abort", () => this.#running.delete(controller));
    abortAfter(controller, ms);
    return controller;
  }

  close(): void {
    this.isClosed = true;
    for (const controller of this.#running) controller.abort();
  }
}

/** Whether a request completes a multipart upload. */
export function isCompletion(method: string, url: string): boolean {
  return method === "POST" && /[?&]uploadId=/.test(url);
}

function abortAfter(controller: AbortController, ms: number): NodeJS.Timeout {
  const abort = (): void =>
    controller.abort(new CodedError("TOO_SLOW", `no response within ${ms / 1000} s`));
  return setTimeout(abort, ms).unref();
}

async function readBody(body: RequestInit["body"]): Promise<Uint8Array<ArrayBuffer>> {
  return new Uint8Array(await new Response(body ?? null).arrayBuffer());
}

/** Returns the length of a request's byte range. */
function rangeBytes(headers: Headers): number {
  const [, start, end] = /^bytes=(\d+)-(\d+)$/.exec(headers.get("range") ?? "") ?? [];
  return start === undefined || end === undefined ? 0 : Number(end) - Number(start) + 1;
}
