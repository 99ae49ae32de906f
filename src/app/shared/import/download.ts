import { createHash, type Hash } from "node:crypto";
import { constants, createReadStream } from "node:fs";
import { type FileHandle, lstat, open, readFile, rename, rm, writeFile } from "node:fs/promises";
import { pipeline } from "node:stream/promises";
import { limits } from "../../../core/base/index.ts";
import type { PublishedFile } from "./published-files.ts";
import type { Sink, Version } from "./resumption.ts";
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

/** How often a download without a hash records how far it has come, milliseconds. */
const recordedEveryMs = 3000;

/** A download into a file. It continues what an interrupted run has left there. */
export class Download implements Sink {
  length = 0;
  version: Version = {};
  readonly isVerified: boolean;
  readonly expectedLength: number | undefined;
  readonly #options: DownloadOptions;
  readonly #file: string;
  /** For bytes without a hash: the file that says how many of them are durable, their hash, and their version. */
  readonly #record: string;
  readonly #handle: FileHandle;
  #hash: Hash;
  #recordedLength = 0;
  #recordedAtMs = performance.now();

  private constructor(file: string, handle: FileHandle, options: DownloadOptions) {
    this.#file = file;
    this.#record = `${file}.validator`;
    this.#handle = handle;
    this.#options = options;
    this.#hash = this.#newHash();
    this.expectedLength = options.expected.size;
    this.isVerified = strongestHash(options.expected) !== undefined;
  }

  static async open(file: string, options: DownloadOptions): Promise<Download> {
    refuseTooLarge(options.url, options.expected.size ?? 0);
    const handle = await open(file, constants.O_RDWR | constants.O_CREAT);
    const download = new Download(file, handle, options);
    try {
      await download.#readEarlierBytes();
      return download;
    } catch (error) {
      await handle.close();
      throw error;
    }
  }

  async #readEarlierBytes(): Promise<void> {
    const { size } = await this.#handle.stat();
    if (size === 0) return;
    if (this.isVerified) return this.#hashEarlierBytes(size);
    const record = await readFile(this.#record, "utf8").catch(() => "");
    const [, length = 0, total, digest, validator] =
      /^(\d+) (\d*) (\w{64}) ([ -~]+)\n$/.exec(record) ?? [];
    this.#recordedLength = Number(length);
    await this.#handle.truncate(Math.min(Number(length), size));
    await this.#hashEarlierBytes(Math.min(Number(length), size));
    if (this.digest !== digest) return this.restart({});
    this.version = { validator, totalBytes: total ? Number(total) : undefined };
  }

  async #hashEarlierBytes(length: number): Promise<void> {
    for await (const piece of createReadStream(this.#file)) this.#hash.update(piece);
    this.length = length;
  }

  /** The hash of the bytes so far: SHA-256, unless the index gives another one. */
  get digest(): string {
    return this.#hash.copy().digest("hex");
  }

  get isComplete(): boolean {
    return this.digest === strongestHash(this.#options.expected)?.hex;
  }

  async restart(version: Version): Promise<void> {
    refuseTooLarge(this.#options.url, version.totalBytes ?? 0);
    await this.#removeRecord();
    if (this.length > 0) await this.#handle.truncate(0);
    this.length = 0;
    this.version = version;
    this.#hash = this.#newHash();
  }

  async append(piece: Buffer): Promise<void> {
    const max = this.#options.expected.size ?? this.#options.expected.max ?? limits.blobBytesMax;
    if (this.length + piece.length > max)
      throw new OtherBytesError(`${this.#options.url} is longer than ${max} bytes`);
    // A full disk shortens one write, and fails only the next one.
    for (let done = 0; done < piece.length;) {
      const written = await this.#handle.write(
        piece,
        done,
        piece.length - done,
        this.length + done,
      );
      done += written.bytesWritten;
    }
    this.#hash.update(piece);
    this.length += piece.length;
    this.#options.onBytes(piece.length);
    if (performance.now() >= this.#recordedAtMs + recordedEveryMs) await this.keep();
  }

  /** Gives the file its name. Throws {@link OtherBytesError} if its content is not as expected. */
  async finish(destination: string): Promise<void> {
    const { size } = this.#options.expected;
    if (size !== undefined && this.length !== size)
      throw new OtherBytesError(`${this.#options.url} has ${this.length} bytes, not ${size}`);
    if (this.isVerified && !this.isComplete)
      throw new OtherBytesError(
        `${this.#options.url} does not match the hash in its index; the archive may be updating`,
      );
    await this.#removeRecord();
    await rename(this.#file, destination);
  }

  /** Lets the next run continue with the bytes so far. */
  async keep(): Promise<void> {
    const { validator, totalBytes = "" } = this.version;
    if (this.isVerified || validator === undefined) return;
    await this.#handle.sync();
    this.#recordedLength = this.length;
    this.#recordedAtMs = performance.now();
    await writeFile(this.#record, `${this.length} ${totalBytes} ${this.digest} ${validator}\n`);
  }

  async discard(): Promise<void> {
    await this.#removeRecord();
    await rm(this.#file, { force: true });
  }

  async #removeRecord(): Promise<void> {
    if (this.#recordedLength > 0) await rm(this.#record, { force: true });
    this.#recordedLength = 0;
  }

  close(): Promise<void> {
    return this.#handle.close();
  }

  #newHash(): Hash {
    return createHash(strongestHash(this.#options.expected)?.algorithm ?? "sha256");
  }
}
