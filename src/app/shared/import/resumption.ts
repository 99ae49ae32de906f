import { transferClock } from "../http/index.ts";
import {
  type ArchiveResponse,
  isImplausiblySlow,
  readBody,
  TransientError,
} from "./archive-transport.ts";

/** Age in milliseconds from which a file's date distinguishes it from later versions. */
const settledMs = 2000;

/** Takes the bytes of a resource in order. */
export interface Sink {
  /** Number of bytes so far. */
  readonly length: number;
  /** The value of `If-Range` that names the version of those bytes. */
  readonly validator?: string | undefined;
  /** Whether a hash will expose bytes of two versions, so that resuming needs no validator. */
  readonly isVerified?: boolean;
  /** Discards all bytes. Those that follow belong to this version, and to a response of this length. */
  restart(validator: string | undefined, announcedBytes: number): Promise<void> | void;
  append(piece: Buffer): Promise<void> | void;
}

/** Continues an interrupted transfer with a range request, where that cannot mix two versions (RFC 9110 §13.1.5). */
export class Resumption {
  readonly #sink: Sink;
  readonly #now = transferClock();
  readonly #startedMs = this.#now();
  readonly #firstLength: number;
  #bestLength: number;
  #validator: string | undefined;
  #mayResume = true;

  constructor(sink: Sink) {
    this.#sink = sink;
    this.#validator = sink.validator;
    this.#firstLength = sink.length;
    this.#bestLength = sink.length;
  }

  /** The headers of the next request. */
  get headers(): Readonly<Record<string, string>> {
    const { length, isVerified } = this.#sink;
    if (!this.#mayResume || length === 0) return {};
    const range = `bytes=${length}-`;
    if (isVerified) return { range };
    return this.#validator === undefined ? {} : { range, "if-range": this.#validator };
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
    const { statusCode, headers, body, url } = response;
    try {
      if (statusCode !== 206) {
        // The offsets of an encoded body are not those of the resource.
        this.#mayResume = headers["content-encoding"] === undefined;
        this.#validator = this.#mayResume ? validatorOf(response) : undefined;
        await this.#sink.restart(this.#validator, Number(headers["content-length"]));
      } else if (!this.#continues(response)) {
        this.startOver();
        throw new TransientError(`${url} returned a range other than the requested one`);
      }
    } catch (error) {
      body.on("error", () => undefined).destroy();
      throw error;
    }
    for await (const piece of readBody(response)) await this.#sink.append(piece);
  }

  #continues({ headers }: ArchiveResponse): boolean {
    const [, first, last, total] =
      /^bytes (\d+)-(\d+)\/(\d+|\*)$/.exec(String(headers["content-range"])) ?? [];
    const isRest = Number(first) === this.#sink.length && !(Number(last) + 1 < Number(total));
    const isSameVersion =
      this.#sink.isVerified === true ||
      [headers["etag"], headers["last-modified"]].includes(this.#validator ?? "");
    return isRest && isSameVersion && headers["content-encoding"] === undefined;
  }
}

/**
 * Whether the date of a response names one version. Within the same second, a file may change once more under the same
 * date (RFC 9110 §8.8.2.2).
 */
export function isSettled({ headers }: ArchiveResponse): boolean {
  const dateOf = (name: string): number => Date.parse(String(headers[name]));
  return !(dateOf("date") - dateOf("last-modified") < settledMs);
}

/** A date may stand in `If-Range` only if there is no entity tag. */
function validatorOf(response: ArchiveResponse): string | undefined {
  const { etag, date, "last-modified": modified } = response.headers;
  if (typeof etag === "string") return etag.startsWith("W/") ? undefined : etag;
  return typeof modified === "string" && date !== undefined && isSettled(response)
    ? modified
    : undefined;
}
