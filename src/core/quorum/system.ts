import { assert } from "../base/index.ts";

/**
 * What any two quorums have in common (Malkhi and Reiter 1997):
 * - `dissemination`: an honest member, which is enough for self-verifying data;
 * - `masking`: more honest members than Byzantine ones, so that unsigned responses can be counted;
 * - `opaque`: so many members that the most frequent response is correct, even if the client does not know f.
 */
export type QuorumKind = "dissemination" | "masking" | "opaque";

/** Members are numbered 0…n−1. */
export type Members = ReadonlySet<number>;

/** Sets of members, any two of which intersect sufficiently while at most `f` members are Byzantine. */
export interface QuorumSystem {
  readonly name: string;
  readonly kind: QuorumKind;
  readonly n: number;
  readonly f: number;
  /** Members in the smallest quorum. */
  readonly size: number;
  /** Share of all accesses that reaches the busiest member if quorums are chosen evenly, 0 to 1. */
  readonly load: number;
  isQuorum(members: Members): boolean;
  /**
   * Returns a quorum without the members in `avoid` and with as many of those in `prefer` as possible; `undefined` if
   * there is none. `order` lists all members, those to choose first at the front.
   */
  choose(options: {
    readonly order: readonly number[];
    readonly avoid: Members;
    readonly prefer: Members;
  }): readonly number[] | undefined;
  /** Probability that a quorum is up if each member is down with probability `p`, independently of the others. */
  availability(p: number): number;
}

/** Fewest members that two quorums must share. */
export function sharedNeeded(kind: QuorumKind, f: number): number {
  return kind === "dissemination" ? f + 1 : 2 * f + 1;
}

/** The smallest threshold system of a kind; `size` selects larger quorums. Invalid arguments fail an assertion. */
export function thresholdSystem({
  kind,
  n,
  f,
  size = smallestQuorumSize(kind, n, f),
}: {
  readonly kind: QuorumKind;
  readonly n: number;
  readonly f: number;
  readonly size?: number;
}): QuorumSystem {
  assert(n >= membersNeeded(kind, f), "there are enough members for f Byzantine ones");
  assert(size >= smallestQuorumSize(kind, n, f), "a quorum is large enough");
  assert(size <= n - f, "a quorum is left when all Byzantine members are silent");
  assert(2 * size - n >= sharedNeeded(kind, f), "two quorums share enough members");
  return {
    name: "threshold",
    kind,
    n,
    f,
    size,
    load: size / n,
    isQuorum: (members) => members.size >= size,
    choose: ({ order, avoid, prefer }) => {
      const usable = order.filter((member) => !avoid.has(member));
      const ranked = [
        ...usable.filter((member) => prefer.has(member)),
        ...usable.filter((member) => !prefer.has(member)),
      ];
      return ranked.length < size ? undefined : ranked.slice(0, size);
    },
    availability: (p) => atLeast(size, n, 1 - p),
  };
}

/** Fewest members that tolerate `f` Byzantine ones. */
export function membersNeeded(kind: QuorumKind, f: number): number {
  return { dissemination: 3 * f + 1, masking: 4 * f + 1, opaque: Math.max(1, 5 * f) }[kind];
}

function smallestQuorumSize(kind: QuorumKind, n: number, f: number): number {
  if (kind === "opaque") return Math.max(1, Math.ceil((2 * n + 2 * f) / 3));
  return Math.ceil((n + sharedNeeded(kind, f)) / 2);
}

/** Probability of at least `least` successes in `n` trials. Adds logarithms, since C(n, k) overflows from n = 1030 on. */
function atLeast(least: number, n: number, probability: number): number {
  assert(probability >= 0 && probability <= 1, "a probability lies between 0 and 1");
  if (probability === 0 || probability === 1) return least <= n * probability ? 1 : 0;
  const odds = Math.log(probability / (1 - probability));
  let log = n * Math.log(1 - probability);
  let sum = 0;
  for (let k = 0; k <= n; k++) {
    if (k >= least) sum += Math.exp(log);
    log += odds + Math.log((n - k) / (k + 1));
  }
  return Math.min(1, sum);
}

/** Binomial coefficient. */
export function choose(n: number, k: number): number {
  assert(k >= 0 && k <= n, "a subset is no larger than its set");
  let result = 1;
  for (let i = 1; i <= k; i++) result = (result * (n - k + i)) / i;
  return result;
}
