// Parsed JSON takes up to thirty times its size, and blocks the event loop. So a packument is only scanned.
import type { Steps } from "../../../../core/base/index.ts";

/** The JSON string from `start` to `end` (exclusive), with its quotes. */
export interface Span {
  readonly start: number;
  readonly end: number;
}

/** The keys that lead to a tarball's URL. Any version may stand in the second place. */
const wanted = ["versions", undefined, "dist", "tarball"] as const;
/** npm's largest packages have some ten thousand versions. */
const urlsMax = 200_000;
/** Longer strings are no wanted key or URL, bytes. */
const stringBytesMax = 16_384;
const bytesPerWork = 2048;
const workPerStep = 32;

const [quote, backslash, comma, colon, openObject, closeObject, openList, closeList] =
  Buffer.from('"\\,:{}[]');

/** Returns the text of a JSON string; `undefined` if it is long or invalid. */
export function stringAt(json: Buffer, { start, end }: Span): string | undefined {
  try {
    return end - start > stringBytesMax ? undefined : JSON.parse(json.toString("utf8", start, end));
  } catch {
    return undefined;
  }
}

function endOfString(json: Buffer, start: number): number {
  let at = start + 1;
  while (at < json.length && json[at] !== quote) at += json[at] === backslash ? 2 : 1;
  return at + 1;
}

/** Follows the nesting of a JSON text, without validating it. */
class Scanner {
  /** Bound: the caller stops beyond {@link urlsMax}. */
  readonly urls: Span[] = [];
  hasVersions = false;
  readonly #json: Buffer;
  #depth = 0;
  /** The number of open objects that lie on the way to a URL. */
  #matched = 0;
  #lastString: Span | undefined;
  /** Whether the next value lies on that way. */
  #isWanted = true;

  constructor(json: Buffer) {
    this.#json = json;
  }

  /** Reads the token at a position, and returns the next position. */
  read(at: number): number {
    const byte = this.#json[at];
    if (byte === quote) return this.#readString(at);
    if (byte === colon) this.#isWanted = this.#isWantedKey();
    else if (byte === comma) this.#isWanted = false;
    else if (byte === openObject || byte === openList) this.#open(byte === openObject);
    else if (byte === closeObject || byte === closeList) this.#close();
    return at + 1;
  }

  #readString(start: number): number {
    const span = { start, end: endOfString(this.#json, start) };
    if (this.#isWanted && this.#depth === wanted.length) this.urls.push(span);
    this.#lastString = span;
    this.#isWanted = false;
    return span.end;
  }

  #isWantedKey(): boolean {
    if (this.#matched !== this.#depth || this.#lastString === undefined) return false;
    const key = wanted[this.#depth - 1];
    return key === undefined || key === stringAt(this.#json, this.#lastString);
  }

  #open(isObject: boolean): void {
    if (this.#isWanted && isObject && this.#depth < wanted.length) this.#matched++;
    this.hasVersions ||= this.#matched === 2;
    this.#depth++;
    this.#isWanted = false;
  }

  #close(): void {
    this.#depth--;
    this.#matched = Math.min(this.#matched, this.#depth);
    this.#isWanted = false;
  }
}

/** Finds each `versions.*.dist.tarball`. Returns `undefined` if the text is no packument, or has too many. */
export function* findingTarballUrls(json: Buffer): Steps<readonly Span[] | undefined> {
  const scanner = new Scanner(json);
  for (let at = 0; at < json.length; yield workPerStep) {
    const end = Math.min(json.length, at + workPerStep * bytesPerWork);
    while (at < end) at = scanner.read(at);
    if (scanner.urls.length > urlsMax) return undefined;
  }
  return scanner.hasVersions ? scanner.urls : undefined;
}
