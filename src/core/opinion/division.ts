import { type Author, assert, defined } from "../base/index.ts";

/** Two disjoint groups of mutually compatible hosts, or why there are none. */
export type Division =
  | { readonly kind: "split"; readonly sides: readonly [readonly Author[], readonly Author[]] }
  | {
      readonly kind: "refused";
      readonly code: "NOBODY_HOSTILE" | "NOT_BIPARTITE" | "HAS_QUORUM";
      readonly detail: string;
    };

/** Input of a division. Both relations are symmetric. */
export interface Relations {
  /** Hosts that may join a group: all but the convicted. */
  readonly members: readonly Author[];
  /** Whether one of the two considers the other dead. */
  readonly hostile: (a: Author, b: Author) => boolean;
  /** Whether the two can communicate. */
  readonly reaches: (a: Author, b: Author) => boolean;
  /** A group of this size does not split off: it continues as the current network. */
  readonly quorum: number;
}

/**
 * Divides a group in strong disagreement (`dag.md` §15) by two-colouring its conflict graph, in which an edge means
 * that one host considers the other dead. Every host gets a side, and no edge lies within a side. Isolated hosts, and
 * separate components of the graph, join the side of the lowest member that they can reach. Deterministic.
 */
export function divide(relations: Relations): Division {
  const { members, quorum, hostile } = relations;
  assert(quorum > 0, "a quorum has members");
  const sorted = [...members].sort((a, b) => a - b);
  const components = connectedComponents(sorted, hostile);
  assert(components.flat().length === sorted.length, "every member is in one component");
  const conflicted = components.filter((component) => component.length > 1);
  if (conflicted.length === 0)
    return {
      kind: "refused",
      code: "NOBODY_HOSTILE",
      detail: "no host considers another one dead: there is no reason to split",
    };
  const side = new Map<Author, 0 | 1>();
  // Components with conflicts come first: they form the sides among which the isolated hosts choose.
  for (const component of [...conflicted, ...components.filter(({ length }) => length === 1)]) {
    const first = defined(component[0], "a component's lowest host");
    const conflict = colour(first, sideFor(component, side, relations), {
      side,
      relations,
      sorted,
    });
    if (conflict !== undefined)
      return {
        kind: "refused",
        code: "NOT_BIPARTITE",
        detail: `one of the hosts ${conflict.join(" and ")} considers the other dead, but both would be in one group: no two groups are possible`,
      };
  }
  assert(side.size === sorted.length, "every member has a side");
  const sides = [0, 1].map((index) => sorted.filter((member) => side.get(member) === index));
  const [first = [], second = []] = sides;
  assert(first.length > 0 && second.length > 0, "a conflict puts hosts on both sides");
  const isConflictFree = sides.every(
    (group) => !group.some((a) => group.some((b) => hostile(a, b))),
  );
  assert(isConflictFree, "no conflict lies within a side");
  const largest = Math.max(first.length, second.length);
  if (largest >= quorum)
    return {
      kind: "refused",
      code: "HAS_QUORUM",
      detail: `a group of ${largest} hosts has the quorum of ${quorum}: it continues as the current network, without the others`,
    };
  return { kind: "split", sides: [first, second] };
}

/** Connected components of the conflict graph, ordered by their lowest members. */
function connectedComponents(
  members: readonly Author[],
  hostile: Relations["hostile"],
): readonly (readonly Author[])[] {
  const isSorted = members.every((member, i) => i === 0 || (members[i - 1] ?? member) < member);
  assert(isSorted, "members are in order, each once");
  const seen = new Set<Author>();
  const componentFrom = (start: Author): readonly Author[] => {
    const component = [start];
    seen.add(start);
    for (const host of component) {
      const neighbours = members.filter((other) => !seen.has(other) && hostile(host, other));
      for (const neighbour of neighbours) seen.add(neighbour);
      component.push(...neighbours);
    }
    return component;
  };
  return members.flatMap((start) => (seen.has(start) ? [] : [componentFrom(start)]));
}

/** The side of the lowest member with a side that this component's lowest member can reach. */
function sideFor(
  component: readonly Author[],
  side: ReadonlyMap<Author, 0 | 1>,
  { reaches }: Relations,
): 0 | 1 {
  const first = defined(component[0], "a component's lowest host");
  const assigned = [...side.keys()].sort((a, b) => a - b);
  const reachable = assigned.find((other) => reaches(first, other));
  return (reachable === undefined ? undefined : side.get(reachable)) ?? 0;
}

/**
 * Colours a component from one of its hosts. Returns two conflicting hosts that would share a side, if there are any.
 */
function colour(
  first: Author,
  firstSide: 0 | 1,
  graph: {
    readonly side: Map<Author, 0 | 1>;
    readonly relations: Relations;
    readonly sorted: readonly Author[];
  },
): readonly [Author, Author] | undefined {
  const { side, relations, sorted } = graph;
  assert(!side.has(first), "a component is coloured once");
  side.set(first, firstSide);
  const queue = [first];
  for (const host of queue) {
    const hostSide = defined(side.get(host), "the side of a queued host");
    const neighbours = sorted.filter((other) => relations.hostile(host, other));
    const clash = neighbours.find((neighbour) => side.get(neighbour) === hostSide);
    if (clash !== undefined) return [host, clash];
    const unassigned = neighbours.filter((neighbour) => !side.has(neighbour));
    for (const neighbour of unassigned) side.set(neighbour, hostSide === 0 ? 1 : 0);
    queue.push(...unassigned);
  }
  return undefined;
}
