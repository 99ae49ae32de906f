/** Timeout of a request, milliseconds. */
const timeoutMs = 5000;
/** Size limits of a binary response and of a text response, bytes. */
const bytesMax = 8 * 1024 * 1024;
const textMax = 2 * 1024 * 1024;

/** A host responded with an error, or with something other than what was requested. */
export class ResponseError extends Error {
  override readonly name = "ResponseError";
  readonly status: number;

  constructor(url: string, status: number) {
    super(`${url}: ${status}`);
    this.status = status;
  }
}

/** Requests a URL. An untrusted host may have supplied it, so the request carries no credentials and no referrer. */
export async function getBytes(
  url: string,
  waitMs: number = timeoutMs,
  sizeMax: number = bytesMax,
): Promise<Uint8Array> {
  const response = await fetch(url, {
    credentials: "omit",
    referrerPolicy: "no-referrer",
    redirect: "error",
    cache: "no-store",
    signal: AbortSignal.timeout(waitMs),
  });
  if (!response.ok) throw new ResponseError(url, response.status);
  const pieces: Uint8Array[] = [];
  let length = 0;
  const reader = response.body?.getReader();
  for (let next = await reader?.read(); next?.value !== undefined; next = await reader?.read()) {
    length += next.value.length;
    if (length > sizeMax) {
      await reader?.cancel();
      throw new ResponseError(url, 413);
    }
    pieces.push(next.value);
  }
  const body = new Uint8Array(length);
  let offset = 0;
  for (const piece of pieces) {
    body.set(piece, offset);
    offset += piece.length;
  }
  return body;
}

export async function getText(url: string, waitMs?: number): Promise<string> {
  return new TextDecoder().decode(await getBytes(url, waitMs, textMax));
}

/** Untrusted JSON: every field may have any type. */
export type Json = Readonly<Record<string, unknown>>;

export const isJson = (value: unknown): value is Json =>
  typeof value === "object" && value !== null;

export async function askJson(url: string, waitMs?: number): Promise<Json> {
  const value: unknown = JSON.parse(await getText(url, waitMs));
  return isJson(value) ? value : {};
}

/** The number of rows that are read from one list. */
const rowsMax = 4096;

/** Returns the rows of a list in untrusted JSON. */
export function rowsIn(json: Json, field: string): readonly Json[] {
  const value = json[field];
  return Array.isArray(value) ? value.slice(0, rowsMax).filter(isJson) : [];
}

export const textIn = (json: Json, field: string): string | undefined => {
  const value = json[field];
  return typeof value === "string" ? value : undefined;
};

/** Time that the other requests still get after the first response, milliseconds. */
const graceMs = 700;

/** Returns the responses that arrive soon after the first one, so that a hanging request causes no delay. */
export async function collectPromptResponses<T>(
  requests: readonly Promise<T>[],
): Promise<readonly T[]> {
  const responses: T[] = [];
  const collected = requests.map((request) =>
    request.then((response) => void responses.push(response)),
  );
  const first = Promise.any(requests).then(() => new Promise((done) => setTimeout(done, graceMs)));
  await Promise.race([Promise.allSettled(collected), first]).catch(() => undefined);
  return [...responses];
}

/** Runs `work` for every item, at most `limit` at a time. `work` must catch its own errors. */
export async function runConcurrently<T>(
  items: readonly T[],
  limit: number,
  work: (item: T) => Promise<void>,
): Promise<void> {
  const waiting = [...items];
  const worker = async (): Promise<void> => {
    for (let item = waiting.shift(); item !== undefined; item = waiting.shift()) await work(item);
  };
  await Promise.all(Array.from({ length: limit }, worker));
}
