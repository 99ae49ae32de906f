import { CodedError, encodePath, limits, PieceList } from "../../../core/base/index.ts";
import { isPlainTreeName, releasedTreeName } from "../../../core/mirror/index.ts";
import { type Trust, type VerifiedHead, verifyHead } from "../../../core/proof/index.ts";
import { getMetadata } from "../../client/verify/index.ts";
import { headEndpoint } from "../../shared/api/index.ts";
import { enforceMinimumRate, minBytesPerMs, sendRequest } from "../../shared/http/index.ts";
import { type Layout, layoutOf } from "../../shared/static-layout/index.ts";
import type { PublishedFile } from "../content/index.ts";

export const timeoutMs = 3000;
export const minimumRate: { readonly bytesPerMs: number; readonly lagMs: number } = {
  bytesPerMs: minBytesPerMs,
  lagMs: timeoutMs,
};
const treesMax = 1000;

/** The certified state of a static mirror, and its unsigned claims. */
export interface StaticHead extends VerifiedHead {
  readonly exported: readonly string[];
  readonly layout: Layout;
  /** URL of its metadata directory. */
  readonly metadata: string;
}

export function fileUrl(mirror: string, { tree, path }: PublishedFile): string {
  return `${mirror}/${encodePath(`${releasedTreeName(tree)}/${path}`)}`;
}

/** Fetches and verifies the head of a static mirror. Throws if it has none. */
export async function fetchStaticHead(
  mirror: string,
  trust: Trust,
  signal: AbortSignal,
): Promise<StaticHead> {
  const file = { endpoint: headEndpoint, params: {} };
  const { reply: json, directory: metadata } = await getMetadata(mirror, file, {
    timeoutMs,
    signal,
  });
  const head = verifyHead(trust, json);
  const layout = layoutOf(json);
  if (!head.ok)
    throw new CodedError(head.error.code, `its head does not verify: ${head.error.detail}`);
  if (layout === undefined)
    throw new CodedError("MALFORMED", "it is a host; list it in [http] mirrors");
  return { ...head.value, exported: exportedTrees(json["static"]), layout, metadata };
}

function exportedTrees(field: unknown): readonly string[] {
  const { trees } = field as { trees?: unknown };
  const names = Array.isArray(trees) ? trees.slice(0, treesMax) : [];
  return names.filter((name) => typeof name === "string" && isPlainTreeName(name));
}

/** Bytes of a file from `start` on, and the size of the file if the server states it. */
interface Sample {
  readonly start: number;
  readonly bytes: Buffer;
  readonly size: number | undefined;
}

/** Requests a range. If the server ignores `Range` and the range is far from the start, returns the first bytes. */
export async function fetchSample(
  url: string,
  { start, length }: { readonly start: number; readonly length: number },
  signal: AbortSignal,
): Promise<Sample> {
  const range = `bytes=${start}-${start + length - 1}`;
  const { body, statusCode, headers } = await sendRequest(url, {
    headers: { range },
    timeoutMs,
    signal,
  });
  const isRange = statusCode === 206;
  const skipped = isRange || start > 4 * limits.blobChunkBytes ? 0 : start;
  const received = new PieceList();
  try {
    for await (const piece of enforceMinimumRate(body, minimumRate)) {
      received.push(Buffer.from(piece));
      if (received.length > skipped + length) break;
    }
  } finally {
    body.destroy();
  }
  const size = /\d+$/.exec(String(headers[isRange ? "content-range" : "content-length"]));
  return {
    start: isRange ? start : skipped,
    bytes: Buffer.concat(received.pieces).subarray(skipped, skipped + length),
    size: size === null ? undefined : Number(size[0]),
  };
}
