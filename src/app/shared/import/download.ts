import { createHash, type Hash } from "node:crypto";
import { createReadStream } from "node:fs";
import { type FileHandle, lstat, open } from "node:fs/promises";
import { pipeline } from "node:stream/promises";
import { type Answer, type Asked, PassingError, piecesOf } from "./requests.ts";
import { SourceError } from "./source.ts";

/** Expected properties of a download. */
export interface Expected {
  readonly size?: number;
  /** Maximum size in bytes, if the exact size is unknown. */
  readonly max?: number;
  readonly sha512?: string;
  readonly sha384?: string;
  readonly sha256?: string;
  readonly sha224?: string;
  /** Old indices have no other hash than these. Forgers can make two files with the same one, but none to a given file. */
  readonly sha1?: string;
  readonly md5?: string;
}

/** Hash functions by which indices name files, strongest first. */
export const algorithms = ["sha512", "sha384", "sha256", "sha224", "sha1", "md5"] as const;

/** Returns the strongest hash that an index gives, with its function. */
export function hashIn(
  expected: Expected,
): { readonly algorithm: string; readonly hex: string } | undefined {
  for (const algorithm of algorithms) {
    const hex = expected[algorithm];
    if (hex !== undefined) return { algorithm, hex: hex.toLowerCase() };
  }
  return undefined;
}

/** Whether a local file has the size and hash that an index gives. False if it gives no hash. */
export async function isAs(file: string, expected: Expected): Promise<boolean> {
  const wanted = hashIn(expected);
  if (wanted === undefined) return false;
  const found = await lstat(file).catch(() => undefined);
  if (found?.isFile() !== true || found.size !== (expected.size ?? found.size)) return false;
  const hash = createHash(wanted.algorithm);
  await pipeline(createReadStream(file), hash);
  return hash.digest("hex") === wanted.hex;
}

interface DownloadOptions {
  readonly url: string;
  readonly expected: Expected;
  readonly onBytes: (bytes: number) => void;
}

/** A file that is being written, and may take several answers: a broken transfer goes on where it ended. */
export class Download {
  readonly #use: DownloadOptions;
  readonly #handle: FileHandle;
  #hash: Hash;
  #length = 0;
  /** Strong entity tag of the bytes so far. Only a part with the same one belongs to them (RFC 9110 §15.3.7.3). */
  #tag: string | undefined;

  private constructor(handle: FileHandle, use: DownloadOptions) {
    this.#handle = handle;
    this.#use = use;
    this.#hash = this.#newHash();
  }

  static async open(file: string, use: DownloadOptions): Promise<Download> {
    return new Download(await open(file, "w"), use);
  }

  /** Number of bytes that are there. */
  get length(): number {
    return this.#length;
  }

  /** Drops the tag, so that the next answer is the whole file. */
  forget(): void {
    this.#tag = undefined;
  }

  /** What to ask for: the rest, if the server can tell whether the file is still the same. */
  get asked(): Asked {
    if (this.#tag === undefined || this.#length === 0) return {};
    return { headers: { range: `bytes=${this.#length}-`, "if-range": this.#tag } };
  }

  /** Adds the body of an answer. Throws {@link PassingError} if it breaks off. */
  async take(answer: Answer): Promise<void> {
    const { statusCode, headers, body } = answer;
    const tag = typeof headers["etag"] === "string" ? headers["etag"] : undefined;
    if (statusCode === 206 && !this.#continues(headers["content-range"], tag)) {
      this.#tag = undefined;
      await body.dump();
      throw new PassingError(`${this.#use.url} answers with another part than requested`);
    }
    if (statusCode !== 206) await this.#restart(tag, headers["content-encoding"] !== undefined);
    for await (const piece of piecesOf(answer)) await this.#add(piece);
  }

  #continues(range: string | string[] | undefined, tag: string | undefined): boolean {
    return tag === this.#tag && String(range).startsWith(`bytes ${this.#length}-`);
  }

  async #restart(tag: string | undefined, isCoded: boolean): Promise<void> {
    await this.#handle.truncate(0);
    this.#length = 0;
    this.#hash = this.#newHash();
    const isRange = !isCoded && tag?.startsWith("W/") === false;
    this.#tag = isRange ? tag : undefined;
  }

  async #add(piece: Buffer): Promise<void> {
    const max = this.#use.expected.size ?? this.#use.expected.max ?? Number.POSITIVE_INFINITY;
    if (this.#length + piece.length > max)
      throw new SourceError(`${this.#use.url} is longer than ${max} bytes`);
    await this.#handle.write(piece, 0, piece.length, this.#length);
    this.#hash.update(piece);
    this.#length += piece.length;
    this.#use.onBytes(piece.length);
  }

  /** Throws {@link SourceError} if its content is not as expected. */
  check(): void {
    const { size } = this.#use.expected;
    if (size !== undefined && this.#length !== size)
      throw new SourceError(`${this.#use.url} has ${this.#length} bytes, not ${size}`);
    const wanted = hashIn(this.#use.expected);
    if (wanted !== undefined && this.#hash.digest("hex") !== wanted.hex)
      throw new SourceError(
        `${this.#use.url} is not what its index says; the archive may be updating`,
      );
  }

  close(): Promise<void> {
    return this.#handle.close();
  }

  #newHash(): Hash {
    return createHash(hashIn(this.#use.expected)?.algorithm ?? "sha256");
  }
}
