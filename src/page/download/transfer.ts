import { sha256 } from "@noble/hashes/sha2.js";
import { CodedError, equalBytes, limits, toHex } from "../../core/base/index.ts";
import type { PublishedFile, Source } from "./find-file.ts";
import { faultText, noMirror } from "./mirrors.ts";
import { fetchChunks } from "./requests.ts";
import type { Staging } from "./staging.ts";

interface TransferOptions {
  readonly signal: AbortSignal;
  onProgress(bytes: number, size: number): void;
  open(size: number): Promise<Staging>;
}

interface Attempt extends TransferOptions {
  readonly file: PublishedFile;
  /** The last failure of each mirror. Bound: the mirrors that the page names. */
  readonly errors: Map<string, unknown>;
}

const wrongBytes = new CodedError("WRONG_BYTES", "sent bytes that differ from the published file");

/** Stages content that matches the file's digest, and describes the mirrors that failed. Throws NO_SERVER. */
export async function transfer(
  file: PublishedFile,
  options: TransferOptions,
): Promise<{ readonly staging: Staging; readonly faults: readonly string[] }> {
  const errors = new Map<string, unknown>();
  let staging = file.chunks && (await stage({ ...options, errors, file }));
  // The chunk list may be false, so a mirror that contradicts it is still tried against the digest alone.
  for (const source of file.sources) {
    if (staging || (errors.get(source.mirror) ?? wrongBytes) !== wrongBytes) continue;
    errors.delete(source.mirror);
    staging = await stage({
      ...options,
      errors,
      file: { ...file, chunks: undefined, sources: [source] },
    });
    if (!staging && !errors.has(source.mirror)) errors.set(source.mirror, wrongBytes);
  }
  const faults = [...errors].map(([mirror, error]) => faultText(mirror, error));
  if (!staging) throw noMirror("sent the published file", faults);
  return { staging, faults };
}

async function stage(attempt: Attempt): Promise<Staging | undefined> {
  const { file, open, onProgress } = attempt;
  const staging = await open(file.size);
  const hash = sha256.create();
  let bytes = 0;
  let isRight = false;
  try {
    for await (const chunk of fromAnySource(attempt)) {
      hash.update(chunk);
      await staging.write(chunk);
      bytes += chunk.length;
      onProgress(bytes, file.size);
    }
    isRight = toHex(hash.digest()) === file.digest;
    return isRight ? staging : undefined;
  } finally {
    if (!isRight) await staging.discard();
  }
}

/** Yields the chunks in order. The next source continues where one fails, until all have failed at the same chunk. */
async function* fromAnySource(attempt: Attempt): AsyncGenerator<Uint8Array<ArrayBuffer>> {
  const { file, errors, signal } = attempt;
  const { sources, size } = file;
  for (let turn = 0, offset = 0, failures = 0; offset < size && failures < sources.length; turn++) {
    signal.throwIfAborted();
    const { mirror, url } = sources[turn % sources.length] as Source;
    try {
      for await (const chunk of fetchChunks(url, offset, signal)) {
        await checkChunk(file, offset, chunk);
        yield chunk;
        offset += chunk.length;
        // A source that made progress gets another turn: its connection may only have broken.
        failures = -1;
        if (offset === size) return;
      }
      errors.set(mirror, wrongBytes);
    } catch (error) {
      errors.set(mirror, error);
    }
    failures++;
  }
}

async function checkChunk(
  { size, chunks }: PublishedFile,
  offset: number,
  chunk: Uint8Array<ArrayBuffer>,
): Promise<void> {
  if (chunk.length !== Math.min(limits.blobChunkBytes, size - offset)) throw wrongBytes;
  if (chunks === undefined) return;
  const at = (32 * offset) / limits.blobChunkBytes;
  const digest = new Uint8Array(await crypto.subtle.digest("SHA-256", chunk));
  if (!equalBytes(digest, chunks.subarray(at, at + 32))) throw wrongBytes;
}
