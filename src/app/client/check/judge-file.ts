// Judges the response for a file as the client would that requests it.

import { limits, toHex } from "../../../core/base/index.ts";
import { sha256 } from "../../../core/crypto/index.ts";
import { getAsUser, type UserResponse } from "../audit/index.ts";
import { type Failure, judgeStatus, statusFailure } from "./failure.ts";
import type { FileTarget } from "./targets.ts";
import { headersFor, large } from "./user-request.ts";

/** The clocks of a publisher and a server may differ by this much, milliseconds. */
const clockErrorMs = 60_000;

/** Compares a response with the published file, or with one that was deleted. */
export function judgeFile(response: UserResponse, target: FileTarget): Failure | undefined {
  const { kind, file } = target;
  const isServed = response.status === 200 && response.digest === file.digest;
  // npm undoes an encoding that it has not asked for, and then finds another hash.
  if (isServed && response.headers["content-encoding"] && /\/-\/[^/]+\.tgz$/.test(target.path))
    return {
      kind: "altered",
      detail: "it has a Content-Encoding, so npm unpacks it and refuses its hash",
    };
  if (kind === "file")
    return isServed ? undefined : (judgeStatus(response) ?? judgeBody(response, target));
  return isServed && !/immutable/.test(response.headers["cache-control"] ?? "")
    ? { kind: "stale", detail: "it was deleted, and is still served" }
    : undefined;
}

/** apt sends `Last-Modified` back, so a server whose file times do not advance tells it that nothing has changed. */
export async function judgeFileTime(
  { url, headers, start }: UserResponse,
  target: FileTarget,
): Promise<Failure | undefined> {
  if (!/\/(In)?Release$/.test(target.path)) return undefined;
  const [, date = ""] = /^Date: *(.+)$/m.exec(start.toString("latin1", 0, 4096)) ?? [];
  const [dateMs, modified] = [Date.parse(date), headers["last-modified"] ?? ""];
  // The probe of indices reports a date in the future.
  if (!(dateMs < Date.now() && Date.parse(modified) < dateMs - clockErrorMs)) return undefined;
  const again = { ...headersFor(target), "if-modified-since": modified };
  const { status } = await getAsUser(url, { bytesMax: 0, headers: again });
  const detail = `its Last-Modified, ${modified}, is before its Date, so apt may keep an earlier copy`;
  return status === 304 ? { kind: "doubtful", detail } : undefined;
}

/** Judges a body that is wrong, or was not read to its end. */
function judgeBody(
  { digest, length, headers, start }: UserResponse,
  { file, chunks }: FileTarget,
): Failure | undefined {
  const stated = Number(headers["content-length"] ?? file.size);
  if (
    digest !== undefined ||
    length > file.size ||
    stated !== file.size ||
    hasWrongChunk(start, chunks)
  ) {
    const size = digest ? length : stated;
    const sizes = size === file.size ? "" : ` (${size} instead of ${file.size})`;
    return { kind: "altered", detail: `its bytes are not the published ones${sizes}` };
  }
  return length < Math.min(file.size, large.budgetMs * large.bytesPerMsMin) ||
    file.size <= limits.packedBlobBytesMax
    ? { kind: "slow", detail: `it arrives at ${Math.round(length / large.budgetMs)} kB/s` }
    : undefined;
}

function hasWrongChunk(start: Buffer, chunks: Uint8Array = new Uint8Array(0)): boolean {
  const size = limits.blobChunkBytes;
  const count = Math.min(chunks.length / 32, Math.floor(start.length / size));
  return Array.from({ length: count }).some(
    (_, i) =>
      sha256(start.subarray(i * size, (i + 1) * size)) !==
      toHex(chunks.subarray(32 * i, 32 * i + 32)),
  );
}

/** apt goes on to the next name only after a 404. */
export function judgeAbsence(response: UserResponse): Failure | undefined {
  if (response.status === 404) return undefined;
  const { detail, hostCode } = statusFailure(response);
  return response.status === 200
    ? { kind: "altered", detail: "it is not published, but something is served in its place" }
    : {
        kind: "status",
        detail: `${detail}, but a file that is not published must get 404`,
        hostCode,
      };
}
