// GET requests to web servers that know nothing of smalti.

import { pipeline } from "node:stream";
import { CodedError, limits } from "../../../../core/base/index.ts";
import { type Endpoint, headEndpoint } from "../../../shared/api/index.ts";
import {
  defaultTimeoutMs,
  enforceMinimumRate,
  type HttpResponse,
  type JsonObject,
  linkedAbort,
  type RequestOptions,
  readAll,
  ServerError,
  sendRequest,
  setTransferTimeout,
} from "../../../shared/http/index.ts";
import { metadataNames, PackReader, packBytesMax } from "../../../shared/static-layout/index.ts";

/** A response of a plain web server. The caller must call `close`. */
export interface PlainResponse {
  readonly isPartial: boolean;
  /** The size of the whole file, if the server states it. */
  readonly size: number | undefined;
  readonly lastModified: string | undefined;
  readonly pieces: AsyncIterable<Uint8Array>;
  close(): void;
}

/** Whether a server refused a request without the error code that a host would send. */
export function isPlainRefusal(error: unknown): error is ServerError {
  return (
    error instanceof ServerError &&
    error.code === "HTTP" &&
    (error.status < 500 || error.status === 501)
  );
}

/** Whether a file or a range is not there. S3 responds with 403 to those who may not list the bucket. */
export function isMissing(error: unknown): boolean {
  return error instanceof ServerError && [403, 404, 410, 416].includes(error.status);
}

/** Requests the bytes of a file as they are on the server's disk. */
export async function openPlain(
  url: string,
  options: RequestOptions,
  range?: string,
): Promise<PlainResponse> {
  const headers = { "accept-encoding": "identity", ...(range && { range }) };
  const response = await sendRequest(url, { ...options, headers });
  const { body } = response;
  const isPartial = range !== undefined && response.statusCode === 206;
  // Some servers label a stored gzip file as encoded. Others compress although they were asked not to.
  const isCompressed =
    /gzip$/.test(response.headers["content-encoding"] ?? "") &&
    !/\.(t?gz|svgz)(\.[^/]*)?$/i.test(url);
  if (isCompressed && isPartial) {
    body.destroy();
    return openPlain(url, options);
  }
  options.onProgress?.(0);
  const size = isCompressed ? undefined : statedSize(response, isPartial);
  const pieces = isCompressed ? gunzip(body, options.timeoutMs ?? defaultTimeoutMs) : body;
  return {
    isPartial,
    size,
    lastModified: response.headers["last-modified"],
    pieces: options.minimumRate ? enforceMinimumRate(pieces, options.minimumRate) : pieces,
    close: () => void body.destroy(),
  };
}

function statedSize({ headers }: HttpResponse, isPartial: boolean): number | undefined {
  const digits = /(?:^|\/)(\d+)$/.exec(
    headers[isPartial ? "content-range" : "content-length"] ?? "",
  )?.[1];
  return digits === undefined ? undefined : Number(digits);
}

/** It has its own idle timeout, because endless input may decompress to nothing. */
async function* gunzip(
  body: AsyncIterable<Uint8Array>,
  timeoutMs: number,
): AsyncGenerator<Uint8Array> {
  const output = pipeline(body, (await import("node:zlib")).createGunzip(), () => undefined);
  const watch = () =>
    setTransferTimeout(
      () => output.destroy(new CodedError("SILENT", `no data for ${timeoutMs} ms`)),
      timeoutMs,
    );
  let cancel = watch();
  try {
    for await (const piece of output) {
      cancel();
      yield piece;
      cancel = watch();
    }
  } finally {
    cancel();
  }
}

/** Reads a whole response within a deadline. */
async function getPlain(
  url: string,
  { bytesMax, range }: { readonly bytesMax: number; readonly range?: string },
  options: RequestOptions,
): Promise<{ readonly bytes: Uint8Array; readonly isWhole: boolean }> {
  const ms = options.deadlineMs ?? 2 * (options.timeoutMs ?? defaultTimeoutMs);
  const stop = linkedAbort(options.signal);
  const cancel = setTransferTimeout(
    () => stop.abort(new CodedError("TOO_SLOW", `no complete response within ${ms} ms`)),
    ms,
  );
  try {
    const response = await openPlain(url, { ...options, signal: stop.signal }, range);
    return { bytes: await readAll(response.pieces, bytesMax, url), isWhole: !response.isPartial };
  } catch (error) {
    throw stop.signal.reason instanceof CodedError ? stop.signal.reason : error;
  } finally {
    cancel();
    stop.end();
  }
}

/**
 * Requests a file that hosts and static mirrors both have, under each name of the metadata directory, `likely` first.
 * Returns the URL of that directory too.
 */
export async function getMetadata<Params, Reply>(
  server: string,
  {
    endpoint,
    params,
    likely,
  }: {
    readonly endpoint: Endpoint<Params, Reply>;
    readonly params: Params;
    readonly likely?: string | undefined;
  },
  options: RequestOptions = {},
): Promise<{ readonly reply: Reply; readonly directory: string }> {
  let refusal: unknown;
  for (const directory of new Set(
    [likely ?? [], metadataNames.map((name) => `${server}/${name}`)].flat(),
  )) {
    const url = directory + endpoint.url(params).slice(`/${metadataNames[0]}`.length);
    try {
      const reply = endpoint.parse(
        (await getPlain(url, { bytesMax: endpoint.replyBytesMax(params) }, options)).bytes,
      );
      if (reply.ok) return { reply: reply.value, directory };
      throw new ServerError(url, 200, reply.error.code, reply.error.detail);
    } catch (error) {
      refusal ??= error;
      if (!isPlainRefusal(error)) break;
    }
  }
  throw refusal;
}

/** Returns the unverified head that an exporter has prepared last; `undefined` if there is none. */
export async function fetchNextHead(
  url: string,
  options: RequestOptions,
): Promise<JsonObject | undefined> {
  const file = await getPlain(url, { bytesMax: limits.proofBytesMax }, options).catch(
    () => undefined,
  );
  const json = file && headEndpoint.parse(file.bytes);
  return json?.ok ? json.value : undefined;
}

/** Returns a reader for the packs in a metadata directory. */
export function openPacks(directory: string, options: () => RequestOptions): PackReader {
  return new PackReader((path, range) =>
    getPlain(`${directory}/${path}`, { bytesMax: packBytesMax, range }, options()).catch(
      (error: unknown) => {
        if (!isMissing(error)) throw error;
        return { bytes: new Uint8Array(0), isWhole: false };
      },
    ),
  );
}
