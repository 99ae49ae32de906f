import { open } from "node:fs/promises";
import { type Digest, limits } from "../../../core/base/index.ts";
import type { SignedUpdate } from "../../../core/mirror/index.ts";
import {
  call,
  callStreaming,
  encodeCopies,
  rangesBetween,
  sumsEndpoint,
  type UploadPosition,
  uploadLargeRoute,
} from "../../shared/api/index.ts";
import { runInSlices } from "../../shared/async/index.ts";
import {
  fetchCuts,
  findCopies,
  findOverlap,
  mayShareMore,
  type ReadLocal,
  totalLength,
} from "../../shared/delta/index.ts";
import { type Attempt, discardBody, ServerError } from "../../shared/http/index.ts";

/** Milliseconds that a writer may take to assemble a blob and make it durable. */
const assembleTimeoutMs = 120_000;

/**
 * A blob of at least `bytes` is sent whole unless it shares this `fraction` with its base. Hosts relay a whole blob
 * while it arrives, whereas each of them fetches a delta afterwards.
 */
const relayable = { bytes: 4 * 1024 * 1024, fraction: 1 / 4 };

/** A blob of an open update, the local file with its content, and a stored blob that probably shares bytes with it. */
interface DeltaBlob {
  readonly id: SignedUpdate["id"];
  readonly digest: Digest;
  readonly size: number;
  readonly base: Digest;
  readonly file: string;
}

/**
 * Sends a blob as a delta against its base, and reports the bytes sent. Returns true if the writer has the blob now,
 * and false if the versions share too little or the writer rejects the result.
 */
export async function sendDelta(
  { writer, attempt }: { readonly writer: string; readonly attempt: Attempt },
  { id, digest, size, base, file }: DeltaBlob,
  report: (bytes: number) => void,
): Promise<boolean> {
  const server = new URL(writer).origin;
  const sums = await call(server, sumsEndpoint, { digest: base }, attempt).catch(
    (error: unknown) => {
      if (error instanceof ServerError) return undefined;
      throw error;
    },
  );
  if (sums === undefined) return false;
  const handle = await open(file);
  let buffer = Buffer.alloc(0);
  const read: ReadLocal = async (start, end) => {
    if (buffer.length < end - start) buffer = Buffer.allocUnsafe(end - start);
    const { bytesRead } = await handle.read(buffer, 0, end - start, start);
    return buffer.subarray(0, bytesRead);
  };
  const { prefix, suffix } = await findOverlap(sums, { size, read }).finally(() => handle.close());
  const send = async (
    position: UploadPosition,
    ranges: ReturnType<typeof rangesBetween>,
  ): Promise<boolean> => {
    const body = (async function* () {
      for (const range of ranges) yield* readRange(file, range, report);
    })();
    try {
      const options = { body, timeoutMs: assembleTimeoutMs, ...attempt };
      discardBody(
        (await callStreaming(writer, uploadLargeRoute, { id, digest, position }, options)).body,
      );
      return true;
    } catch (error) {
      if (error instanceof ServerError && error.status < 500) return false;
      throw error;
    }
  };
  const content = () => readRange(file, { start: 0, end: size }, () => undefined);
  // A busy writer may not list its chunks in time. Any lasting fault ends the next request too.
  const cuts = mayShareMore({ prefix, suffix }, [size, sums.size])
    ? await fetchCuts({ server, digest: base, size: sums.size }, content, attempt).catch(
        () => undefined,
      )
    : undefined;
  const copies = cuts === undefined ? [] : await runInSlices(findCopies(cuts.local, cuts.remote));
  const sharedMin = size < relayable.bytes ? 1 : relayable.fraction * size;
  if (Math.max(totalLength(copies), prefix + suffix) < sharedMin) return false;
  if (totalLength(copies) > prefix + suffix)
    return send(
      { base, prefix: 0, suffix: 0, copies: encodeCopies(copies) },
      rangesBetween(copies, size),
    );
  return send({ base, prefix, suffix }, [{ start: prefix, end: size - suffix }]);
}

/** Reads a range of a file in pieces that reuse one buffer. Reports each piece once the consumer has taken it. */
export async function* readRange(
  path: string,
  { start, end }: { readonly start: number; readonly end: number },
  report: (bytes: number) => void,
  buffer: Buffer = Buffer.allocUnsafe(Math.min(end - start, 4 * limits.blobChunkBytes)),
): AsyncGenerator<Uint8Array> {
  const file = await open(path);
  try {
    for (let offset = start; offset < end;) {
      const { bytesRead } = await file.read(
        buffer,
        0,
        Math.min(buffer.length, end - offset),
        offset,
      );
      if (bytesRead === 0) return;
      yield buffer.subarray(0, bytesRead);
      report(bytesRead);
      offset += bytesRead;
    }
  } finally {
    await file.close();
  }
}
