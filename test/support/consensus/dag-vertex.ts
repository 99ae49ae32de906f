import { type Ref, refKey } from "../../../src/core/dag/block.ts";
import { type Vertex, votesOf } from "../../../src/core/dag/graph.ts";

/** A vertex without a block: it has all that the commit rule reads. */
export function vertexOf(ref: Ref, parents: readonly Ref[], tsMs: number): Vertex {
  return { ref, key: refKey(ref), parents, votes: votesOf(ref, parents), tsMs };
}
