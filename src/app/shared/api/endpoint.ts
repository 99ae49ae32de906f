import { limits, type Result } from "../../../core/base/index.ts";
import type { HttpResponse } from "../http/index.ts";
import { getBytes, type RequestOptions, ServerError, sendRequest } from "../http/index.ts";

/** All paths of the public API begin with this. No tree can have that name. */
export const apiPrefix = "/.smalti/";

/** The address of a request. Routes that stream, or that no client here calls, declare only this. */
export interface Route<Params> {
  readonly method: "GET" | "POST" | "PUT";
  /** Set for a POST that may be repeated: it only reads, or its body has an id by which hosts apply it once. */
  readonly isIdempotent?: true;
  /** The pattern that servers register, such as `/.smalti/v1/updates/:id`. */
  readonly route: string;
  /** Returns the encoded path and query of a request. */
  url(params: Params): string;
  /** Media type of the request's body. Default: `application/octet-stream`. */
  readonly requestType?: string;
  /** Further fields of every request with a body. */
  readonly headers?: Readonly<Record<string, string>>;
}

/** A route whose reply clients read whole, and then parse. */
export interface Endpoint<Params, Reply> extends Route<Params> {
  /** Returns the size limit of the reply, bytes. */
  replyBytesMax(params: Params): number;
  /** Parses an untrusted reply. Never throws, and tolerates unknown fields. Error codes: NOT_JSON, MALFORMED. */
  parse(body: Uint8Array): Result<Reply>;
}

/** The parameters of a route that has none: `{}`. */
export type NoParams = Readonly<Record<string, never>>;

/** The body and the limits of a call. */
export interface CallOptions extends Omit<RequestOptions, "method"> {
  /** Replaces the endpoint's size limit, bytes. */
  readonly replyBytesMax?: number;
}

/**
 * Sends a request to an untrusted server, and returns the parsed reply. Throws `ServerError` for an error status, and
 * with status 200 for a reply that is too long (TOO_LONG) or does not parse (NOT_JSON, MALFORMED).
 */
export async function call<Params, Reply>(
  server: string,
  endpoint: Endpoint<Params, Reply>,
  params: NoInfer<Params>,
  options: CallOptions = {},
): Promise<Reply> {
  const url = urlAt(server, endpoint, params);
  const bytesMax = options.replyBytesMax ?? endpoint.replyBytesMax(params);
  const reply = endpoint.parse(await getBytes(url, bytesMax, requestOptions(endpoint, options)));
  if (reply.ok) return reply.value;
  throw new ServerError(url, 200, reply.error.code, reply.error.detail);
}

/** Like {@link call}, but returns the response unread. The caller must bound its body, and read or discard it. */
export function callStreaming<Params>(
  server: string,
  route: Route<Params>,
  params: NoInfer<Params>,
  options: RequestOptions = {},
): Promise<HttpResponse> {
  return sendRequest(urlAt(server, route, params), requestOptions(route, options));
}

/** Resolves if a server responds to a route with success, whatever the reply contains. */
export async function probe(
  server: string,
  route: Route<NoParams>,
  options: RequestOptions,
): Promise<void> {
  await getBytes(urlAt(server, route, {}), limits.requestBytesMax, options);
}

/** Returns the URL of a request. `server` is a base URL without a trailing slash. */
export function urlAt<Params>(
  server: string,
  route: Route<Params>,
  params: NoInfer<Params>,
): string {
  return server + route.url(params);
}

function requestOptions(
  { method, isIdempotent, headers, requestType = "application/octet-stream" }: Route<never>,
  options: RequestOptions,
): RequestOptions {
  if (options.body === undefined) return { method, isIdempotent, ...options };
  return {
    method,
    isIdempotent,
    ...options,
    headers: { "content-type": requestType, ...headers, ...options.headers },
  };
}

/** Whether {@link call} failed because the server sent a JSON object of the wrong shape. */
export function isMalformed(error: unknown): boolean {
  return error instanceof ServerError && error.status === 200 && error.code === "MALFORMED";
}

/** For `catch`: turns a reply of the wrong shape into `undefined`, and rethrows other errors. */
export function undefinedIfMalformed(error: unknown): undefined {
  if (!isMalformed(error)) throw error;
}

/** Encodes a query with its `?`, in the order of the fields. Omits those that are `undefined`. */
export function query(fields: Readonly<Record<string, string | number | undefined>>): string {
  const pairs = Object.entries(fields).flatMap(([name, value]) =>
    value === undefined ? [] : [`${name}=${encodeURIComponent(value)}`],
  );
  return pairs.length === 0 ? "" : `?${pairs.join("&")}`;
}
