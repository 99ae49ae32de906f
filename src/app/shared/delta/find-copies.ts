import type { Digest, Steps } from "../../../core/base/index.ts";
import {
  type Copy,
  call,
  copiesMax,
  copiesTextMax,
  cutsEndpoint,
  encodeCopies,
} from "../api/index.ts";
import { type Cut, cutBitsFor, cutContent, shortestCut } from "../chunk-sums/index.ts";
import { defaultTimeoutMs, ServerError } from "../http/index.ts";

/** The least rate at which a server must cut a blob before it responds, bytes per millisecond. */
const cutBytesPerMs = 20_000;

/** Total length of copies or chunks, bytes. */
export const totalLength = (parts: readonly { readonly length: number }[]): number =>
  parts.reduce((sum, { length }) => sum + length, 0);

/**
 * Returns the content-defined chunks of a server's blob, and of local content that is cut alike. Returns `undefined` if
 * the server has no valid list, as hosts before 0.3.0.
 */
export async function fetchCuts(
  remote: { readonly server: string; readonly digest: Digest; readonly size: number },
  local: () => AsyncIterable<Uint8Array>,
  options: NonNullable<Parameters<typeof call>[3]>,
): Promise<{ readonly remote: readonly Cut[]; readonly local: readonly Cut[] } | undefined> {
  const { server, digest, size } = remote;
  const timeoutMs = (options.timeoutMs ?? defaultTimeoutMs) + Math.ceil(size / cutBytesPerMs);
  const list = await call(server, cutsEndpoint, { digest }, { ...options, timeoutMs }).catch(
    (error: unknown) => {
      if (error instanceof ServerError) return undefined;
      throw error;
    },
  );
  const bits = cutBitsFor(size);
  if (list === undefined || list.length > 8 * Math.ceil(size / shortestCut(bits))) return undefined;
  const view = new DataView(list.buffer, list.byteOffset, list.byteLength);
  const cuts = Array.from({ length: Math.floor(list.length / 8) }, (_, i) => ({
    length: view.getUint32(8 * i),
    sum: view.getUint32(8 * i + 4),
  }));
  if (totalLength(cuts) !== size) return undefined;
  return { remote: cuts, local: await cutContent(local(), bits) };
}

const keyOf = ({ length, sum }: Cut): string => `${length} ${sum}`;

/**
 * Returns the longest runs of chunks that a blob shares with its base, in the blob's order. Together they are no longer
 * than the base.
 */
export function* findCopies(blob: readonly Cut[], base: readonly Cut[]): Steps<readonly Copy[]> {
  const { keyAt, offsetOf } = yield* indexCuts(base);
  const runs: Copy[] = [];
  let at = 0;
  for (const cut of blob) {
    yield 1;
    const key = keyOf(cut);
    const last = runs.at(-1) ?? { at: 0, baseAt: 0, length: 0 };
    // Among equal chunks, prefer the one that keeps the shift of the last run.
    const aligned = last.baseAt + at - last.at;
    const baseAt = keyAt.get(aligned) === key ? aligned : offsetOf.get(key);
    if (baseAt === aligned && last.at + last.length === at)
      runs.splice(-1, 1, { ...last, length: last.length + cut.length });
    else if (baseAt !== undefined) runs.push({ at, baseAt, length: cut.length });
    at += cut.length;
  }
  return longestRuns(runs, totalLength(base));
}

/** Returns as many of the longest runs as fit into a URL, shortened to `bytesMax` in total. */
function longestRuns(runs: readonly Copy[], bytesMax: number): readonly Copy[] {
  let left = bytesMax;
  const longest: Copy[] = [];
  for (const run of runs.toSorted((a, b) => b.length - a.length).slice(0, copiesMax)) {
    const length = Math.min(left, run.length);
    if (length > 0) longest.push({ ...run, length });
    left -= length;
  }
  for (let count = longest.length; ; count = Math.floor(0.9 * count)) {
    const copies = longest.slice(0, count).toSorted((a, b) => a.at - b.at);
    if (encodeCopies(copies).length <= copiesTextMax) return copies;
  }
}

/** Indexes chunks. A repeated chunk, such as one of zeros, is found at the start of its longest repetition. */
function* indexCuts(cuts: readonly Cut[]): Steps<{
  readonly keyAt: ReadonlyMap<number, string>;
  readonly offsetOf: ReadonlyMap<string, number>;
}> {
  const keyAt = new Map<number, string>();
  const offsetOf = new Map<string, number>();
  const longest = new Map<string, number>();
  let at = 0;
  let start = 0;
  for (const cut of cuts) {
    yield 1;
    const key = keyOf(cut);
    if (keyAt.get(start) !== key) start = at;
    keyAt.set(at, key);
    at += cut.length;
    if (at - start <= (longest.get(key) ?? 0)) continue;
    longest.set(key, at - start);
    offsetOf.set(key, start);
  }
  return { keyAt, offsetOf };
}
