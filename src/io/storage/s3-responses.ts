import type { IncomingMessage } from "node:http";
import { CodedError } from "../../core/base/index.ts";

/** Longest page of a listing. A key has at most 1024 bytes, and XML may take six for each. */
const documentBytesMax = 16 * 1024 * 1024;
const messageLengthMax = 200;
/** Most bytes that are read and dropped if a service sends a whole object in place of a range. */
const skippedBytesMax = 64 * 1024 * 1024;

const advice: Readonly<Record<string, string>> = {
  NoSuchBucket: "the bucket does not exist; create it first",
  InvalidObjectState:
    "the object is archived; restore it, and let no lifecycle rule move this prefix to an archive class",
};

/** The service refused a request. */
export class S3Error extends CodedError {
  readonly status: number;
  /** The error code in the body; empty if it has none. */
  readonly serviceCode: string;

  constructor(status: number, body: string) {
    const code = /^[\w.]{1,64}$/.exec(textOf(body, "Code") ?? "")?.[0] ?? "";
    const message = textOf(body, "Message")?.slice(0, messageLengthMax);
    const detail = Object.hasOwn(advice, code) ? advice[code] : message && JSON.stringify(message);
    super("BUCKET_FAILED", `HTTP ${status} ${code}`.trim() + (detail ? `: ${detail}` : ""));
    this.status = status;
    this.serviceCode = code;
  }
}

/** The service cannot do what the host needs, or the file to upload is gone. Another attempt would fail too. */
export class UnsupportedError extends CodedError {
  constructor(message: string) {
    super("BUCKET_FAILED", message);
  }
}

/** Whether the service responded with this error code. */
export function isRefusal(error: unknown, serviceCode: string): boolean {
  return error instanceof S3Error && error.serviceCode === serviceCode;
}

/** Yields the markup inside each element of this name. The documents of S3 do not nest an element in itself. */
export function* elementsOf(xml: string, name: string): Generator<string, undefined> {
  const opening = new RegExp(`<${name}(?:\\s[^<>]*)?(?<!/)>`, "g");
  while (opening.test(xml)) {
    const end = xml.indexOf(`</${name}>`, opening.lastIndex);
    if (end < 0) return;
    yield xml.slice(opening.lastIndex, end);
    opening.lastIndex = end;
  }
}

const entities: Readonly<Record<string, string>> = {
  amp: "&",
  lt: "<",
  gt: ">",
  quot: '"',
  apos: "'",
};

/** Returns the text of the first element of this name. */
export function textOf(xml: string, name: string): string | undefined {
  return elementsOf(xml, name)
    .next()
    .value?.replace(
      /&(?:(amp|lt|gt|quot|apos)|#(\d{1,6}|x[\da-fA-F]{1,5}));/g,
      (_, named: string, number: string) =>
        entities[named] ?? String.fromCodePoint(Number(`0${number}`)),
    );
}

export async function readText(response: IncomingMessage): Promise<string> {
  const pieces: Buffer[] = [];
  let bytes = 0;
  for await (const piece of response as AsyncIterable<Buffer>) {
    bytes += piece.length;
    if (bytes > documentBytesMax)
      throw new CodedError("BUCKET_FAILED", `a response is longer than ${documentBytesMax} bytes`);
    pieces.push(piece);
  }
  return Buffer.concat(pieces).toString();
}

/** Reads the body of a response with a status of 2xx. A service may send its status before it knows the result. */
export async function readResult(response: IncomingMessage): Promise<string> {
  const text = await readText(response);
  if (/<Error[\s>]/.test(text)) throw new S3Error(200, text);
  return text;
}

/** Reads bytes `start` to `end` of an object, also if the service ignored `Range` (RFC 9110 §14.2). */
export async function readRange(
  response: IncomingMessage,
  start: number,
  end: number,
): Promise<Uint8Array> {
  const [, stated = response.statusCode === 206 ? start : 0] =
    /^bytes (\d+)-/.exec(response.headers["content-range"] ?? "") ?? [];
  let offset = Number(stated);
  if (offset > start || start - offset > skippedBytesMax) {
    response.destroy();
    throw new UnsupportedError(
      "the service, or a proxy before it, ignores the header Range; use one that supports it",
    );
  }
  const bytes = Buffer.allocUnsafeSlow(end - start);
  for await (const piece of response as AsyncIterable<Buffer>) {
    if (offset < end && offset + piece.length > start)
      piece.copy(bytes, Math.max(0, offset - start), Math.max(0, start - offset));
    offset += piece.length;
    // Leaving the loop closes the connection, so a response of the right length is read to its end.
    if (offset > end) break;
  }
  return bytes.subarray(0, Math.max(0, offset - start));
}
