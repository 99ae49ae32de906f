import { createHash } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { CodedError, Digest, hasCode } from "../../../core/base/index.ts";
import {
  discardBody,
  enforceMinimumRate,
  exchange,
  type HttpResponse,
  hostOf,
  lowestRate,
} from "../../shared/http/index.ts";

/** Milliseconds without a byte until a request fails. */
const timeoutMs = 15_000;
const redirectsMax = 5;
/** The beginning of an error page that is read, bytes. */
const errorBytesMax = 4096;

/** What a plain client has received. */
export interface UserResponse {
  /** After redirects. */
  readonly url: string;
  readonly status: number;
  readonly headers: HttpResponse["headers"];
  /** The bytes that were read. */
  readonly length: number;
  /** SHA-256 of the body; `undefined` unless it was read to its end. */
  readonly digest: Digest | undefined;
  /** The first `keptBytes` of the body. */
  readonly start: Buffer;
}

/** How much of a response is read. */
export interface UserRequest {
  readonly bytesMax: number;
  readonly keptBytes?: number;
  /** Reading stops after this many milliseconds. */
  readonly budgetMs?: number;
  /** A pause before the body is read, as on a slow link. A proxy then has to buffer. */
  readonly pauseMs?: number;
  readonly headers?: Record<string, string>;
  /** The URL of the server that named this one. Only its own address may be a private one then. */
  readonly chosenBy?: string;
}

/**
 * Requests a URL as curl or apt would: without any header of smalti's, so that it takes their path through proxies and
 * caches. It follows redirects, but to no other private address. Throws if the transfer fails.
 */
export async function getAsUser(first: string, request: UserRequest): Promise<UserResponse> {
  for (let [url, redirects] = [first, 0]; redirects <= redirectsMax; redirects++) {
    const response = await exchange(url, {
      method: "GET",
      headers: { accept: "*/*", "user-agent": "smalti", ...request.headers },
      body: undefined,
      timeoutMs,
      signal: undefined,
      allowPrivate: hostOf(url) === hostOf(request.chosenBy ?? first),
      isIdempotent: true,
    }).catch((error: unknown) => {
      throw url === first ? error : new RedirectError(url, error);
    });
    const { statusCode: status, headers } = response;
    const next = status >= 300 && status < 400 ? URL.parse(headers.location ?? "x:", url) : null;
    if (next === null || !/^https?:$/.test(next.protocol))
      return { url, status, headers, ...(await readBody(response, request)) };
    discardBody(response.body);
    if (url.startsWith("https:") && next.protocol === "http:")
      throw new CodedError(
        "REDIRECTED",
        `it redirects from HTTPS to ${next.origin}, which apt refuses`,
      );
    url = next.href;
  }
  throw new CodedError("REDIRECTED", "it redirects in a loop");
}

class RedirectError extends CodedError {
  constructor(url: string, cause: unknown) {
    const why = hasCode(cause, "WITHIN_NETWORK")
      ? "another private address, to which it was not followed"
      : "which does not respond";
    super("REDIRECTED", `it redirects to ${new URL(url).origin}, ${why}`, { cause });
  }
}

async function readBody(
  { statusCode, body }: HttpResponse,
  { bytesMax, keptBytes = errorBytesMax, budgetMs = Infinity, pauseMs = 0 }: UserRequest,
): Promise<Pick<UserResponse, "length" | "digest" | "start">> {
  const [hash, kept] = [createHash("sha256"), [] as Buffer[]];
  const limit = statusCode < 300 ? bytesMax : errorBytesMax;
  // The error is thrown when the body is read.
  body.on("error", () => undefined);
  if (pauseMs > 0) await sleep(pauseMs);
  const endMs = performance.now() + budgetMs;
  let length = 0;
  for await (const piece of enforceMinimumRate(body, lowestRate)) {
    if (length < keptBytes) kept.push(Buffer.from(piece));
    length += piece.length;
    hash.update(piece);
    if (length > limit || performance.now() > endMs) {
      body.destroy();
      return { length, digest: undefined, start: Buffer.concat(kept) };
    }
  }
  return { length, digest: Digest(hash.digest("hex")), start: Buffer.concat(kept) };
}
