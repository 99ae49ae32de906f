import { sha256 } from "@noble/hashes/sha2.js";
import { CodedError, equalBytes, fromHex, limits, toHex } from "../../core/base/index.ts";
import type { PublishedFile } from "./find-file.ts";
import { faultText, noMirror } from "./mirrors.ts";
import { SourceRace } from "./race-sources.ts";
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
  const chunks = file.size <= limits.blobChunkBytes ? fromHex(file.digest) : file.chunks;
  let staging = chunks && (await stage({ ...options, errors, file: { ...file, chunks } }));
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
  const { file, errors, signal, open, onProgress } = attempt;
  const race = new SourceRace({
    ...file,
    signal,
    check: (offset, chunk) => checkChunk(file, offset, chunk),
    onError: (mirror, error) => errors.set(mirror, error),
  });
  const staging = await open(file.size);
  const hash = sha256.create();
  let bytes = 0;
  let isRight = false;
  try {
    for await (const chunk of race.chunks()) {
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
