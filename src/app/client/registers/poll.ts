import { CodedError } from "../../../core/base/index.ts";
import { mGridSystem, type QuorumSystem, thresholdSystem } from "../../../core/quorum/index.ts";
import { call, statusEndpoint } from "../../shared/api/index.ts";
import { later } from "./http-transport.ts";
import { callQuorum } from "./quorum-call.ts";

/**
 * From this number of mirrors on, a quorum is some rows and columns of a square grid, not a majority of all mirrors.
 */
const gridMirrorsMin = 49;
const timeoutMs = 15_000;
const hedgeMs = 2000;

/** Result of polling mirrors. Their responses are unsigned, so a claim counts only if more than `f` mirrors make it. */
export interface PolledMirrors {
  readonly system: QuorumSystem;
  /** Base URLs in the order in which the system numbers them. */
  readonly mirrors: readonly string[];
  readonly answers: ReadonlyMap<number, number>;
  /** Newest height that more than `f` mirrors claim to serve. At least one honest mirror does. */
  readonly height: number;
}

/**
 * Returns a masking quorum system for `count` mirrors, of which a quarter may be Byzantine. From {@link gridMirrorsMin}
 * mirrors on, it tolerates a quarter of the grid's side length.
 */
function pollingSystem(count: number): QuorumSystem {
  const side = Math.floor(Math.sqrt(count));
  if (count >= gridMirrorsMin)
    return mGridSystem({ kind: "masking", n: side * side, f: Math.floor((side - 1) / 4) });
  return thresholdSystem({ kind: "masking", n: count, f: Math.floor((count - 1) / 4) });
}

/** Polls a quorum of mirrors for the height that they serve. Throws NO_QUORUM. */
export async function pollMirrors(
  urls: readonly string[],
  fetchHeight: (url: string, signal: AbortSignal) => Promise<number> = fetchServedHeight,
): Promise<PolledMirrors> {
  const shuffled = urls
    .map((url) => ({ url, rank: Math.random() }))
    .sort((a, b) => a.rank - b.rank)
    .map(({ url }) => url);
  const system = pollingSystem(shuffled.length);
  const mirrors = shuffled.slice(0, system.n);
  const answers = await callQuorum<number>({
    system,
    order: mirrors.map((_, i) => i),
    timeoutMs,
    hedgeMs,
    request: (member, { signal }) => fetchHeight(mirrors[member] ?? "", signal),
    schedule: later,
  });
  const heights = [...answers.values()].sort((a, b) => b - a);
  return { system, mirrors, answers, height: heights[system.f] ?? 0 };
}

async function fetchServedHeight(url: string, signal: AbortSignal): Promise<number> {
  const { height } = await call(url, statusEndpoint, {}, { signal });
  if (height === undefined)
    throw new CodedError("UNEXPECTED_ANSWER", `the status of ${url} has no height`);
  return height;
}
