import { assert, defined } from "../base/index.ts";
import { compareRefs, refKey } from "./block.ts";
import type { GraphReader, Vertex } from "./graph.ts";

/** Returns the horizon that a commit sets for the next one, which orders nothing at or below it (`dag.md` §9). */
export function horizonAfter(lastLeaderRound: number, gcRounds: number): number {
  assert(gcRounds > 0, "a leader is above the horizon that it sets");
  return Math.max(0, lastLeaderRound - gcRounds);
}

/**
 * Returns the blocks that a committed leader newly orders: its causal history above `horizon` as far as it is not
 * ordered yet, sorted by (round, author, digest). The horizon comes from the previous commit, never from a cache
 * (pitfall 6). Without `blocksMax` and `bytesMax`, Byzantine writers could cause commits too large to send or read
 * back. These limits cut off the highest rounds, so no block is ordered before its parents. The next leader orders the
 * rest.
 */
export function linearize<V extends Vertex>(
  graph: GraphReader<V>,
  leader: V,
  limit: {
    readonly horizon: number;
    readonly isOrdered: (key: string) => boolean;
    readonly bytesOf: (vertex: V) => number;
    readonly blocksMax: number;
    readonly bytesMax: number;
  },
): V[] {
  assert(leader.ref.round > limit.horizon, "a leader is above the horizon");
  const seen = new Set([leader.key]);
  const stack: V[] = [leader];
  const history: V[] = [];
  for (let vertex = stack.pop(); vertex !== undefined; vertex = stack.pop()) {
    history.push(vertex);
    for (const parent of vertex.parents) {
      const key = refKey(parent);
      if (parent.round <= limit.horizon || seen.has(key) || limit.isOrdered(key)) continue;
      seen.add(key);
      stack.push(defined(graph.get(key), "every parent above the horizon is in the graph"));
    }
  }
  const sorted = history.sort((a, b) => compareRefs(a.ref, b.ref)).slice(0, limit.blocksMax);
  assert(
    sorted.at(-1) === leader || sorted.length === limit.blocksMax,
    "a leader comes after its history",
  );
  let bytes = 0;
  const firstExcess = sorted.findIndex((vertex) => {
    bytes += limit.bytesOf(vertex);
    return bytes > limit.bytesMax;
  });
  assert(firstExcess !== 0, "the first block fits a commit");
  return firstExcess < 0 ? sorted : sorted.slice(0, firstExcess);
}

/**
 * Returns the median clock of the leader's parents one round below, but at least `floorMs`. f Byzantine writers cannot
 * move it out of the range of honest clocks. For a leader of round 1, whose parents have no clocks, it is `floorMs`.
 */
export function medianTime(graph: GraphReader, leader: Vertex, floorMs: number): number {
  const clocks: number[] = [];
  for (const key of leader.votes) {
    const parent = graph.get(key);
    if (parent !== undefined) clocks.push(parent.tsMs);
  }
  assert(
    clocks.length === leader.votes.size || leader.ref.round === 1,
    "the clocks of all parents count",
  );
  clocks.sort((a, b) => a - b);
  return Math.max(floorMs, clocks[Math.floor((clocks.length - 1) / 2)] ?? floorMs);
}
