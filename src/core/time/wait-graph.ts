/**
 * A node of a wait-for graph. It waits until `needs` of the nodes in `on` are done: all of them in the AND model, one
 * in the OR model.
 */
export interface WaitNode {
  readonly needs: number;
  readonly on: readonly string[];
}

/**
 * Returns the nodes that can never finish: they wait for one another, or for too few nodes. A node without an entry can
 * finish at any time. In the AND model this finds cycles; in the OR model, knots.
 */
export function findDeadlocked(waits: ReadonlyMap<string, WaitNode>): ReadonlySet<string> {
  const stuck = new Map(waits);
  for (let before = -1; before !== stuck.size;) {
    before = stuck.size;
    for (const [name, { needs, on }] of stuck) {
      const done = on.filter((node) => !stuck.has(node));
      if (new Set(done).size >= needs) stuck.delete(name);
    }
  }
  return new Set(stuck.keys());
}
