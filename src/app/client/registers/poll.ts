import { CodedError } from "../../../core/base/index.ts";
import { mGridSystem, type QuorumSystem, thresholdSystem } from "../../../core/quorum/index.ts";
import { askFields, isNatural } from "../../shared/http/index.ts";
import { later } from "./http-way.ts";
import { askQuorum } from "./quorum-call.ts";

/** From this number of mirrors on, a quorum is some rows and columns of a square, not most of all mirrors. */
const gridFrom = 49;
const timeoutMs = 15_000;
const hedgeMs = 2000;

/** Result of a poll among mirrors. Their answers are not signed, so more of them must say the same than may lie. */
export interface PolledMirrors {
  readonly system: QuorumSystem;
  /** Base URLs in the order in which the system numbers them. */
  readonly mirrors: readonly string[];
  readonly answers: ReadonlyMap<number, number>;
  /** Newest height that more than `f` mirrors claim to serve. At least one honest mirror does. */
  readonly height: number;
}

/**
 * Returns a masking quorum system for `count` mirrors. It tolerates that a quarter of them lie. From {@link gridFrom}
 * mirrors on, it tolerates a quarter of one side of the square.
 */
function pollingSystem(count: number): QuorumSystem {
  const side = Math.floor(Math.sqrt(count));
  if (count >= gridFrom)
    return mGridSystem({ kind: "masking", n: side * side, f: Math.floor((side - 1) / 4) });
  return thresholdSystem({ kind: "masking", n: count, f: Math.floor((count - 1) / 4) });
}

/** Asks a quorum of mirrors which height they serve. Throws NO_QUORUM. */
export async function pollMirrors(
  urls: readonly string[],
  heightOf: (url: string, signal: AbortSignal) => Promise<number> = servedHeight,
): Promise<PolledMirrors> {
  const shuffled = urls
    .map((url) => ({ url, place: Math.random() }))
    .sort((a, b) => a.place - b.place)
    .map(({ url }) => url);
  const system = pollingSystem(shuffled.length);
  const mirrors = shuffled.slice(0, system.n);
  const answers = await askQuorum<number>({
    system,
    order: mirrors.map((_, i) => i),
    timeoutMs,
    hedgeMs,
    ask: (member, { signal }) => heightOf(mirrors[member] ?? "", signal),
    later,
  });
  const heights = [...answers.values()].sort((a, b) => b - a);
  return { system, mirrors, answers, height: heights[system.f] ?? 0 };
}

async function servedHeight(url: string, signal: AbortSignal): Promise<number> {
  const { height } = await askFields(`${url}/.smalti/status.json`, { signal });
  if (!isNatural(height)) throw new CodedError("UNEXPECTED_ANSWER", `${url} names no height`);
  return height;
}
