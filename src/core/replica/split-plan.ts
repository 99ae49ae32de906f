import { type Author, assert, fail, ok, type Result } from "../base/index.ts";
import type { Network } from "../committee/index.ts";
import type { Verifier } from "../crypto/index.ts";
import { divide, matrixKey, type SignedStatement, type Statement } from "../opinion/index.ts";
import { conflictRelation, encodePlan, type SplitParent, type SplitPlan } from "../split/index.ts";

/** The input of a plan: what this host knows, and what peers sent it. */
export interface PlanInput {
  readonly network: Network;
  readonly verifier: Verifier;
  readonly self: Author;
  /** The newest certified checkpoint, and the state there. */
  readonly parent: SplitParent;
  /** Opinions: this host's own, signed just now, and those that peers sent. */
  readonly statements: readonly SignedStatement[];
  /** Convicted writers, each with the proof. */
  readonly convicted: ReadonlyMap<Author, Uint8Array>;
  readonly reachable: ReadonlySet<Author>;
  readonly stalledMs: number;
  readonly splitAfterMs: number;
  /** A writer whose group this host wants to join. */
  readonly friend?: Author | undefined;
}

/**
 * Proposes a plan to split (`dag.md` §15). It does so only if ordering has stalled for `splitAfterMs` and neither side
 * would have a quorum. Error codes: NOT_STALLED, WRONG_SIDES if this host cannot join its friend, and those of {@link divide}.
 */
export function proposeSplit(input: PlanInput): Result<SplitPlan> {
  const { network, stalledMs, splitAfterMs, convicted } = input;
  if (stalledMs < splitAfterMs)
    return fail(
      "NOT_STALLED",
      stalledMs === 0
        ? "ordering makes progress, or nothing waits to be ordered: there is no reason to split"
        : `ordering has been stalled for ${Math.floor(stalledMs / 1000)} s; a split can be proposed after ${Math.ceil(splitAfterMs / 1000)} s`,
    );
  const newest = new Map<string, SignedStatement>();
  for (const signed of input.statements) {
    const key = matrixKey(signed.statement.by, signed.statement.about);
    if ((newest.get(key)?.statement.serial ?? -1) < signed.statement.serial)
      newest.set(key, signed);
  }
  const n = network.writers.length;
  assert(newest.size <= n * (n - 1), "an opinion is of one writer on another");
  const dead = [...newest.values()].filter(({ statement }) => statement.opinion === "dead");
  const members = network.writers
    .map(({ index }) => index)
    .filter((index) => !convicted.has(index));
  const hostile = conflictRelation(dead.map(({ statement }) => statement));
  const division = divide({
    members,
    hostile,
    reaches: reachability(
      input,
      [...newest.values()].map(({ statement }) => statement),
    ),
    // If the host chooses its group, the quorum is checked after that choice.
    quorum: input.friend === undefined ? network.quorum : members.length + 1,
  });
  if (division.kind === "refused") return fail(division.code, division.detail);
  const chosen = joinChosenSide(division.sides, { ...input, hostile });
  if (!chosen.ok) return chosen;
  const [first, second] = chosen.value;
  assert(first.length + second.length === members.length, "every member is on one side");
  assert(Math.max(first.length, second.length) < network.quorum, "no side has a quorum");
  return {
    ok: true,
    value: encodePlan({
      parent: input.parent,
      sides: chosen.value,
      statements: dead.map(({ wire }) => wire),
      evidence: [...convicted.values()],
    }),
  };
}

type Sides = readonly [readonly Author[], readonly Author[]];

/** Moves this host to the group of `friend`. A host without conflicts in either group may choose. */
function joinChosenSide(
  sides: Sides,
  {
    network,
    self,
    friend,
    hostile,
  }: Pick<PlanInput, "network" | "self" | "friend"> & {
    readonly hostile: (a: Author, b: Author) => boolean;
  },
): Result<Sides> {
  if (friend === undefined) return ok(sides);
  const name = network.writers[friend]?.name;
  const chosenSide = sides.find((side) => side.includes(friend));
  if (chosenSide === undefined)
    return fail("WRONG_SIDES", `${name} is in neither group: its misbehaviour is proven`);
  const conflicting = chosenSide.find((other) => hostile(self, other));
  if (conflicting !== undefined)
    return fail(
      "WRONG_SIDES",
      `this host cannot join ${name}: it or ${network.writers[conflicting]?.name} there considers the other dead`,
    );
  const adjust = (side: readonly Author[]): readonly Author[] => {
    const others = side.filter((member) => member !== self);
    return side === chosenSide ? [...others, self].sort((a, b) => a - b) : others;
  };
  const first = adjust(sides[0]);
  const second = adjust(sides[1]);
  const largest = Math.max(first.length, second.length);
  if (largest < network.quorum && Math.min(first.length, second.length) > 0)
    return ok([first, second]);
  return fail(
    "HAS_QUORUM",
    `a group of ${largest} hosts would have the quorum of ${network.quorum}: it continues as the current network, without the others`,
  );
}

/** Returns whether two writers can reach each other, by this host's links and by the opinions of others. */
function reachability(
  { self, reachable }: PlanInput,
  statements: readonly Statement[],
): (a: Author, b: Author) => boolean {
  const late = new Set(
    statements.filter(({ opinion }) => opinion !== "ok").map(({ by, about }) => `${by}/${about}`),
  );
  return (a, b) => {
    if (a === self) return reachable.has(b);
    if (b === self) return reachable.has(a);
    return !late.has(`${a}/${b}`) && !late.has(`${b}/${a}`);
  };
}
