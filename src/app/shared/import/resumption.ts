import { transferClock } from "../http/index.ts";
import { type ArchiveResponse, discardBody, readBody } from "./archive-transport.ts";
import { isImplausiblySlow } from "./retries.ts";
import { TransientError } from "./source-error.ts";

/** Age in milliseconds from which a file's date distinguishes it from later versions. */
const settledMs = 2000;

/** How often the progress of a transfer counts anew, because it had to start over. */
const restartsMax = 3;

/** The end of a body that is examined, bytes. */
const tailBytes = 32;

/** What tells the versions of a resource apart. */
export interface Version {
  /** The value of `If-Range`. */
  readonly validator?: string | undefined;
  readonly totalBytes?: number | undefined;
}

/** Takes the bytes of a resource in order. */
export interface Sink {
  /** Number of bytes so far. */
  readonly length: number;
  readonly version?: Version | undefined;
  /** Whether a hash will expose bytes of two versions, so that resuming needs no validator. */
  readonly isVerified?: boolean;
  /** Whether the bytes so far have the hash that an index gives. */
  readonly isComplete?: boolean;
  /** The length that an index gives. */
  readonly expectedLength?: number | undefined;
  /** Discards all bytes. Those that follow belong to this version. */
  restart(version: Version): Promise<void> | void;
  append(piece: Buffer): Promise<void> | void;
}

/** Continues an interrupted transfer with a range request, where that cannot mix two versions (RFC 9110 §13.1.5). */
export class Resumption {
  readonly #sink: Sink;
  readonly #now = transferClock();
  readonly #startedMs = this.#now();
  #firstLength: number;
  #bestLength: number;
  #version: Version;
  #mayResume = true;
  #hasWrongRanges = false;
  #restarts = 0;
  /** The length of the last body that nothing but the end of its connection delimited. */
  #unframedLength: number | undefined;

  constructor(sink: Sink) {
    this.#sink = sink;
    this.#version = sink.version ?? {};
    this.#firstLength = sink.length;
    this.#bestLength = sink.length;
  }

  /** The headers of the next request. */
  get headers(): Readonly<Record<string, string>> {
    const { length, isVerified } = this.#sink;
    if (!this.#mayResume || length === 0) return {};
    const range = `bytes=${length}-`;
    if (isVerified) return { range };
    const { validator } = this.#version;
    return validator === undefined ? {} : { range, "if-range": validator };
  }

  /** Makes the next request one for the whole resource. */
  startOver(): void {
    this.#mayResume = false;
  }

  /** Whether the transfer is further than at any earlier call. A source cannot prolong it with a trickle. */
  hasProgressed(): boolean {
    const { length } = this.#sink;
    if (length <= this.#bestLength) return false;
    this.#bestLength = length;
    return !isImplausiblySlow(length - this.#firstLength, this.#now() - this.#startedMs);
  }

  /** Passes the body of a response on. Throws {@link TransientError} if it is interrupted. */
  async receive(response: ArchiveResponse): Promise<void> {
    const { statusCode, url } = response;
    const isPart = statusCode === 206;
    try {
      if (!isPart) await this.#begin(response);
      else if (!this.#continues(response)) throw this.#wrongRange(url);
    } catch (error) {
      discardBody(response);
      throw error;
    }
    const { end = Infinity } = isPart ? rangeOf(response) : {};
    let tail = "";
    for await (const piece of readBody(response)) {
      if (this.#sink.length + piece.length > end) {
        await this.#sink.restart({});
        throw this.#wrongRange(url);
      }
      await this.#sink.append(piece);
      tail = (tail + piece.subarray(-tailBytes).toString("latin1")).slice(-tailBytes);
    }
    // A range may be shorter than the rest, and a body without a length ends with its connection.
    const { totalBytes } = isPart ? rangeOf(response) : this.#version;
    if (totalBytes === undefined) return this.#confirmEnd(response, tail);
    if (this.#sink.length < totalBytes)
      throw new TransientError(
        `${url}: the response ends at byte ${this.#sink.length} of ${totalBytes}`,
      );
  }

  /** Discards the bytes so far for a response that has the whole resource. */
  async #begin(response: ArchiveResponse): Promise<void> {
    const isEncoded = response.createDecoder !== undefined;
    const { first = 0, totalBytes } = rangeOf(response);
    if (first > 0) throw this.#wrongRange(response.url);
    const version = {
      ...this.#versionOf(response),
      ...(totalBytes !== undefined && { totalBytes }),
    };
    if (!this.#mayResume && this.#restarts++ < restartsMax)
      [this.#firstLength, this.#bestLength] = [0, 0];
    // The offsets of an encoded body are not those of the resource.
    this.#mayResume = !isEncoded && !this.#hasWrongRanges;
    this.#version = isEncoded ? {} : version;
    await this.#sink.restart(this.#version);
  }

  #wrongRange(url: string): TransientError {
    this.#hasWrongRanges = true;
    this.startOver();
    return new TransientError(`${url} returned a range other than the requested one`);
  }

  /** An earlier response may have stated the length of the same version. */
  #versionOf(response: ArchiveResponse): Version {
    const validator = validatorOf(response);
    const isSame = validator !== undefined && validator === this.#version.validator;
    const known = isSame ? this.#version.totalBytes : undefined;
    return { validator, totalBytes: lengthIn(response.headers["content-length"]) ?? known };
  }

  /** A connection that breaks looks like the end of a body without framing, so such a body must end twice at one length. */
  #confirmEnd({ headers, url }: ArchiveResponse, tail: string): void {
    const { length, isComplete, expectedLength = length } = this.#sink;
    const isFramed = (headers["content-length"] ?? headers["transfer-encoding"]) !== undefined;
    if (!isFramed && length < expectedLength)
      throw new TransientError(`${url}: the response ends at byte ${length} of ${expectedLength}`);
    // A generated listing may differ in length each time.
    if (isFramed || isComplete || /<\/html>\s*$/i.test(tail) || length === this.#unframedLength)
      return;
    this.#unframedLength = length;
    this.startOver();
    throw new TransientError(
      `${url}: its responses state no length, and end at different bytes`,
      0,
    );
  }

  #continues(response: ArchiveResponse): boolean {
    const [{ headers }, { first = 0, end = 0, totalBytes }] = [response, rangeOf(response)];
    const { validator = "", totalBytes: known = totalBytes } = this.#version;
    const isSameVersion =
      this.#sink.isVerified === true ||
      (totalBytes === known && [headers["etag"], headers["last-modified"]].includes(validator));
    const isRest = first === this.#sink.length && totalBytes !== undefined;
    const isAsLong =
      end <= (totalBytes ?? 0) &&
      (lengthIn(headers["content-length"]) ?? end - first) === end - first;
    return isRest && isAsLong && isSameVersion && response.createDecoder === undefined;
  }
}

const lengthIn = (text: unknown): number | undefined =>
  /^\d{1,15}$/.test(String(text)) ? Number(text) : undefined;

function rangeOf({
  headers,
}: ArchiveResponse): Partial<Record<"first" | "end" | "totalBytes", number | undefined>> {
  const [, first, last, total] =
    /^bytes (\d+)-(\d+)\/(\d+)$/.exec(String(headers["content-range"])) ?? [];
  return { first: lengthIn(first), end: (lengthIn(last) ?? -1) + 1, totalBytes: lengthIn(total) };
}

/**
 * Whether the date of a response names one version. Within the same second, a file may change once more under the same
 * date (RFC 9110 §8.8.2.2).
 */
export function isSettled({ headers }: ArchiveResponse): boolean {
  const dateOf = (name: string): number => Date.parse(String(headers[name]));
  return !(dateOf("date") - dateOf("last-modified") < settledMs);
}

/** Many servers make the entity tag from the date. That may stand in `If-Range` only if there is no tag. */
function validatorOf(response: ArchiveResponse): string | undefined {
  if (!isSettled(response)) return undefined;
  const { etag, date, "last-modified": modified } = response.headers;
  if (typeof etag === "string") return etag.startsWith("W/") ? undefined : etag;
  return typeof modified === "string" && date !== undefined ? modified : undefined;
}
