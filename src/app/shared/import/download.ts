import { createHash, type Hash } from "node:crypto";
import { createReadStream } from "node:fs";
import { type FileHandle, lstat, open } from "node:fs/promises";
import { pipeline } from "node:stream/promises";
import { limits } from "../../../core/base/index.ts";
import {
  type ArchiveRequestOptions,
  type ArchiveResponse,
  readBody,
  TransientError,
} from "./archive-transport.ts";
import type { PublishedFile } from "./published-files.ts";
import { OtherBytesError, SourceError } from "./source-error.ts";

/** Expected properties of a download. */
export interface ExpectedContent {
  readonly size?: number;
  /** Maximum size in bytes, if the exact size is unknown. */
  readonly max?: number;
  readonly sha512?: string;
  readonly sha384?: string;
  readonly sha256?: string;
  readonly sha224?: string;
  /** Old indices have only these hashes. They are broken for collisions, but not for second preimages. */
  readonly sha1?: string;
  readonly md5?: string;
}

/** Hash functions by which indices name files, strongest first. */
export const hashAlgorithms = ["sha512", "sha384", "sha256", "sha224", "sha1", "md5"] as const;

/** Returns the strongest hash that an index gives, with its algorithm. */
export function strongestHash(
  expected: ExpectedContent,
): { readonly algorithm: string; readonly hex: string } | undefined {
  for (const algorithm of hashAlgorithms) {
    const hex = expected[algorithm];
    if (hex !== undefined) return { algorithm, hex: hex.toLowerCase() };
  }
  return undefined;
}

/** Returns the strongest hash that an index gives, in the form of {@link PublishedFile.hashes}. */
export function checkedHashes(expected: ExpectedContent): readonly string[] {
  const strongest = strongestHash(expected);
  return strongest === undefined ? [] : [`${strongest.algorithm}:${strongest.hex}`];
}

/** Whether a published file has the size and hash that an index gives. False if it gives no hash that is known. */
export function publishedMatches(
  { leaf, hashes }: PublishedFile,
  expected: ExpectedContent,
): boolean {
  if (leaf.size !== (expected.size ?? leaf.size)) return false;
  const known = [...hashes, `sha256:${leaf.digest}`];
  // An archive that adds a stronger hash to its indices is not fetched again.
  for (const algorithm of hashAlgorithms) {
    const hex = expected[algorithm]?.toLowerCase();
    if (hex !== undefined && known.some((hash) => hash.startsWith(`${algorithm}:`)))
      return known.includes(`${algorithm}:${hex}`);
  }
  return false;
}

/** Whether a local file has the size and hash that an index gives. False if it gives no hash. */
export async function fileMatches(file: string, expected: ExpectedContent): Promise<boolean> {
  const expectedHash = strongestHash(expected);
  if (expectedHash === undefined) return false;
  const stats = await lstat(file).catch(() => undefined);
  if (stats?.isFile() !== true || stats.size !== (expected.size ?? stats.size)) return false;
  const hash = createHash(expectedHash.algorithm);
  await pipeline(createReadStream(file), hash);
  return hash.digest("hex") === expectedHash.hex;
}

function refuseTooLarge(url: string, bytes: number): void {
  if (bytes > limits.blobBytesMax)
    throw new SourceError(
      `${url} is larger than ${limits.blobBytesMax / 2 ** 40} TiB, the limit for one file`,
    );
}

interface DownloadOptions {
  readonly url: string;
  readonly expected: ExpectedContent;
  readonly onBytes: (bytes: number) => void;
}

/** A download in progress. It may span several responses: an interrupted transfer resumes where it stopped. */
export class Download {
  readonly #options: DownloadOptions;
  readonly #handle: FileHandle;
  #hash: Hash;
  #length = 0;
  /** Strong entity tag of the bytes so far. Only a range with the same tag continues them (RFC 9110 §15.3.7.3). */
  #etag: string | undefined;

  private constructor(handle: FileHandle, options: DownloadOptions) {
    this.#handle = handle;
    this.#options = options;
    this.#hash = this.#newHash();
  }

  static async open(file: string, options: DownloadOptions): Promise<Download> {
    refuseTooLarge(options.url, options.expected.size ?? 0);
    return new Download(await open(file, "w"), options);
  }

  /** Number of bytes written so far. */
  get length(): number {
    return this.#length;
  }

  /** Drops the entity tag, so that the next request is for the whole file. */
  disableResume(): void {
    this.#etag = undefined;
  }

  /** Options for the next request: only the remaining range, if the server can tell whether the file is unchanged. */
  get requestOptions(): ArchiveRequestOptions {
    if (this.#etag === undefined || this.#length === 0) return {};
    return { headers: { range: `bytes=${this.#length}-`, "if-range": this.#etag } };
  }

  /** Writes the body of a response. Throws {@link TransientError} if it is interrupted. */
  async receive(response: ArchiveResponse): Promise<void> {
    const { statusCode, headers, body } = response;
    const etag = typeof headers["etag"] === "string" ? headers["etag"] : undefined;
    if (statusCode === 206 && !this.#continues(headers["content-range"], etag)) {
      this.#etag = undefined;
      await body.dump();
      throw new TransientError(
        `${this.#options.url} returned a range other than the requested one`,
      );
    }
    if (statusCode !== 206) await this.#restart(etag, headers["content-encoding"] !== undefined);
    for await (const piece of readBody(response)) {
      // Inside the loop, so that the error also ends the response.
      refuseTooLarge(this.#options.url, Number(headers["content-length"]));
      await this.#append(piece);
    }
  }

  #continues(range: string | string[] | undefined, etag: string | undefined): boolean {
    return etag === this.#etag && String(range).startsWith(`bytes ${this.#length}-`);
  }

  async #restart(etag: string | undefined, isEncoded: boolean): Promise<void> {
    await this.#handle.truncate(0);
    this.#length = 0;
    this.#hash = this.#newHash();
    const isResumable = !isEncoded && etag?.startsWith("W/") === false;
    this.#etag = isResumable ? etag : undefined;
  }

  async #append(piece: Buffer): Promise<void> {
    const max = this.#options.expected.size ?? this.#options.expected.max ?? limits.blobBytesMax;
    if (this.#length + piece.length > max)
      throw new OtherBytesError(`${this.#options.url} is longer than ${max} bytes`);
    await this.#handle.write(piece, 0, piece.length, this.#length);
    this.#hash.update(piece);
    this.#length += piece.length;
    this.#options.onBytes(piece.length);
  }

  /** Throws {@link SourceError} if its content is not as expected. */
  check(): void {
    const { size } = this.#options.expected;
    if (size !== undefined && this.#length !== size)
      throw new OtherBytesError(`${this.#options.url} has ${this.#length} bytes, not ${size}`);
    const expectedHash = strongestHash(this.#options.expected);
    if (expectedHash !== undefined && this.#hash.digest("hex") !== expectedHash.hex)
      throw new OtherBytesError(
        `${this.#options.url} does not match the hash in its index; the archive may be updating`,
      );
  }

  close(): Promise<void> {
    return this.#handle.close();
  }

  #newHash(): Hash {
    return createHash(strongestHash(this.#options.expected)?.algorithm ?? "sha256");
  }
}
