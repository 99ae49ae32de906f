import { createHash } from "node:crypto";
import { AwsV4Signer } from "aws4fetch";
import { CodedError } from "../../core/base/index.ts";

/** Credentials of a bucket. Temporary ones have a session token. */
export interface S3Keys {
  readonly accessKey: string;
  readonly secretKey: string;
  readonly sessionToken?: string | undefined;
}

/** Time-out of one request without its content, milliseconds. */
const timeoutMs = 60_000;
/** Time within which the answer to a read must begin, milliseconds. A client of the host is waiting. */
const readTimeoutMs = 15_000;
/** Time that a service has to join the parts of a file, milliseconds. It may take minutes (Amazon S3). */
const completionMs = 20 * 60_000;
/** Slowest rate at which content may travel, bytes per millisecond. Several parts share a line. */
const leastBytesPerMs = 8;

/** A new bucket may answer with the address of its region (Amazon S3, "Making requests", redirects). */
const redirectsMax = 3;

/** Signs and sends requests to a bucket. Aborts those that take too long, and all of them when it is closed. */
export class S3Requests {
  /** Bound: the requests of the last minutes: each until its time-out, which grows with its content. */
  readonly #running = new Set<AbortController>();
  readonly #keys: () => Promise<S3Keys>;
  readonly #region: string;
  isClosed = false;

  constructor(keys: () => Promise<S3Keys>, region: string) {
    this.#keys = keys;
    this.#region = region;
  }

  /**
   * Sends a request. The signature covers the SHA-256 of the content, so the service refuses bytes that were damaged on
   * the way (Amazon S3, "Authenticating Requests: Using the Authorization Header").
   */
  readonly fetch: typeof fetch = async (input, init = {}) => {
    const { method = "GET" } = init;
    const headers = new Headers(init.headers);
    const content = await bytesOf(init.body);
    headers.set("x-amz-content-sha256", createHash("sha256").update(content).digest("hex"));
    const body = content.length === 0 ? null : content;
    let url = String(input);
    const travelMs = Math.ceil((content.length + askedBytes(headers)) / leastBytesPerMs);
    const running = this.#controller(
      isCompletion(method, url) ? completionMs : timeoutMs + travelMs,
    );
    for (let redirects = 0; ; redirects++) {
      const signed = await this.#signed({ method, url, headers });
      // Proxies that would compress leave the length out. They also change this header, so it is not signed.
      if (method === "HEAD") signed.headers.set("accept-encoding", "identity");
      const how = { ...init, method, headers: signed.headers, signal: running.signal, body };
      const silent = headers.has("range") ? abortAfter(running, readTimeoutMs) : undefined;
      const answer = await fetch(signed.url, { ...how, redirect: "manual" }).finally(() =>
        clearTimeout(silent),
      );
      const next = answer.headers.get("location");
      // A signature is for one host, so each request needs its own.
      if (answer.status !== 307 || next === null || redirects === redirectsMax) return answer;
      await answer.body?.cancel();
      url = new URL(next, url).href;
    }
  };

  async #signed(request: {
    readonly method: string;
    readonly url: string;
    readonly headers: Headers;
  }): Promise<{ readonly url: URL; readonly headers: Headers }> {
    const { accessKey, secretKey, sessionToken } = await this.#keys();
    return new AwsV4Signer({
      ...{ ...request, service: "s3", region: this.#region },
      ...{ accessKeyId: accessKey, secretAccessKey: secretKey },
      ...(sessionToken === undefined ? {} : { sessionToken }),
    }).sign();
  }

  #controller(ms: number): AbortController {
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

/** Whether a request ends an upload in parts. */
export function isCompletion(method: string, url: string): boolean {
  return method === "POST" && /[?&]uploadId=/.test(url);
}

function abortAfter(controller: AbortController, ms: number): NodeJS.Timeout {
  const end = (): void =>
    controller.abort(new CodedError("TOO_SLOW", `no answer within ${ms / 1000} s`));
  return setTimeout(end, ms).unref();
}

async function bytesOf(body: RequestInit["body"]): Promise<Uint8Array<ArrayBuffer>> {
  return new Uint8Array(await new Response(body ?? null).arrayBuffer());
}

/** Returns the length of the range that a request asks for. */
function askedBytes(headers: Headers): number {
  const [, start, end] = /^bytes=(\d+)-(\d+)$/.exec(headers.get("range") ?? "") ?? [];
  return start === undefined || end === undefined ? 0 : Number(end) - Number(start) + 1;
}
