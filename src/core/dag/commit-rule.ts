import { assert, fail, limits, ok, type Result } from "../base/index.ts";
import { type FaultBudget, faultsTolerated } from "../consensus/index.ts";

/** Which variant of the commit rule a committee uses. */
export type RuleName = "three" | "two" | "dual";

/**
 * One variant of the commit rule: a row of the table in `dag.md` §1. Every quorum counts distinct authors; one that the
 * variant does not use is `undefined`. Sources: Mysticeti-C (THREE), Odontoceti (TWO), Hydrangea on a DAG (DUAL).
 */
export interface CommitRule extends FaultBudget {
  readonly name: RuleName;
  /** Parents at r−1 of a valid block. Blocks of as many authors also complete a round. */
  readonly parentQuorum: number;
  /** Votes at r+1 that a block at r+2 must reference to be a certificate. */
  readonly certificateQuorum: number | undefined;
  /** Certificates at r+2 for the slow direct commit. */
  readonly commitQuorum: number | undefined;
  /** Votes at r+1 for the fast direct commit. */
  readonly fastQuorum: number | undefined;
  /** Non-votes at r+1 for the direct skip. */
  readonly skipQuorum: number;
  /** Votes in the anchor's history for an indirect commit without a certificate. */
  readonly weakQuorum: number | undefined;
  /** Smallest distance between a slot and its anchor, in rounds. */
  readonly depth: number;
}

type RuleBuilder = (budget: FaultBudget) => CommitRule;

const variants: Readonly<Record<RuleName, RuleBuilder>> = {
  three: (budget) => {
    const quorum = budget.n - budget.f - budget.c;
    return {
      ...budget,
      name: "three",
      parentQuorum: quorum,
      certificateQuorum: quorum,
      commitQuorum: quorum,
      fastQuorum: undefined,
      skipQuorum: quorum,
      weakQuorum: undefined,
      depth: 3,
    };
  },
  two: (budget) => {
    const quorum = budget.n - budget.f - budget.c;
    return {
      ...budget,
      name: "two",
      parentQuorum: quorum,
      certificateQuorum: undefined,
      commitQuorum: undefined,
      fastQuorum: quorum,
      skipQuorum: quorum,
      weakQuorum: 2 * budget.f + budget.c + 1,
      depth: 2,
    };
  },
  dual: (budget) => {
    const slack = Math.floor((budget.c + budget.k) / 2);
    return {
      ...budget,
      name: "dual",
      parentQuorum: budget.n - budget.f - budget.c,
      certificateQuorum: Math.floor((budget.n + budget.f + 2) / 2),
      commitQuorum: 2 * budget.f + budget.c + 1,
      fastQuorum: budget.n - slack,
      skipQuorum: budget.n - slack,
      weakQuorum: budget.f + slack + 1,
      depth: 3,
    };
  },
};

const fewestWriters: Readonly<Record<RuleName, (b: FaultBudget) => number>> = {
  three: ({ f }) => 3 * f + 1,
  two: ({ f, c }) => 5 * f + 3 * c + 1,
  dual: ({ f, c, k }) => 3 * f + 2 * c + k + 1,
};

/** Returns the commit rule for a fault budget. Error codes: RULE_BUDGET. */
export function commitRule(name: RuleName, budget: FaultBudget): Result<CommitRule> {
  const fault = isCrashOnly(name, budget)
    ? undefined
    : (sizeFault(budget) ?? slackFault(name, budget));
  if (fault !== undefined) return fail("RULE_BUDGET", fault);
  const rule = checkRule(variants[name](budget));
  assert(rule.ok, "every variant is sound for enough writers");
  return rule;
}

/**
 * Three writers are too few to tolerate a Byzantine one, but one of them may crash: quorums of two are majorities. DUAL
 * could not skip the slots of the crashed one: with three writers, the first slot of each possible anchor round would
 * be its own, too.
 */
function isCrashOnly(name: RuleName, { n, f, c, k }: FaultBudget): boolean {
  return name === "three" && n === 3 && f === 0 && c === 1 && k === 0;
}

function sizeFault({ n, f, c, k }: FaultBudget): string | undefined {
  const isNatural = (count: number): boolean => Number.isInteger(count) && count >= 0;
  if (![n, f, c, k].every(isNatural)) return "n, f, c and k are natural numbers";
  if (n < 1 || n > limits.committeeWritersMax) return "a committee has 1…64 writers";
  return n > 1 && f < 1
    ? "a committee of several writers must tolerate at least one Byzantine writer; only three may have f=0 c=1, with the rule three"
    : undefined;
}

function slackFault(name: RuleName, budget: FaultBudget): string | undefined {
  const { n, f, c, k } = budget;
  if (name === "three" && c + k > 0)
    return "three has no crash-only budget and no slack: c = k = 0";
  if (name === "two" && k > 0) return "two has no slack: k = 0";
  const fewest = fewestWriters[name](budget);
  return n < fewest
    ? `${name} with f=${f} c=${c} k=${k} needs ${fewest} writers, not ${n}`
    : undefined;
}

/**
 * Checks those of the inequalities A1–A8 (`dag.md` §1) that the rule's quorums use. Error codes: RULE_A1 to RULE_A8, for the
 * first one that is broken, and RULE_DEPTH.
 */
// biome-ignore lint/complexity/noExcessiveCognitiveComplexity: one line per inequality, as in the paper
export function checkRule(rule: CommitRule): Result<CommitRule> {
  const {
    n,
    f,
    certificateQuorum: cert,
    commitQuorum: commit,
    fastQuorum: fast,
    weakQuorum: weak,
  } = rule;
  const bound = n + f;
  const survivors = Math.min(weak ?? Infinity, cert ?? Infinity);
  const inequalities: readonly (readonly [name: string, holds: boolean, why: string])[] = [
    ["A1", cert === undefined || 2 * cert > bound, "a slot has one certificate"],
    [
      "A2",
      cert === undefined || fast === undefined || cert + fast > bound,
      "a fast commit excludes a rival certificate",
    ],
    [
      "A3",
      fast === undefined || (weak !== undefined && fast + weak > bound),
      "a fast commit starves rivals",
    ],
    [
      "A4",
      fast === undefined || weak === undefined || fast + rule.parentQuorum - bound >= weak,
      "a fast commit survives in any anchor",
    ],
    [
      "A5",
      commit === undefined || commit + rule.parentQuorum > bound,
      "a slow commit leaves a certificate in any anchor",
    ],
    ["A6", n - rule.skipQuorum + f < survivors, "a direct skip is never overturned"],
    [
      "A7",
      fast === undefined || fast + rule.skipQuorum > bound,
      "fast commit and skip exclude one another",
    ],
    ["A8", rule.parentQuorum >= f + 1, "parents include a correct writer"],
  ];
  const broken = inequalities.find(([, holds]) => !holds);
  if (broken !== undefined)
    return fail(
      `RULE_${broken[0]}`,
      `the commit rule ${rule.name} breaks ${broken[0]}: ${broken[2]}`,
    );
  if (rule.depth < (cert === undefined ? 2 : 3))
    return fail("RULE_DEPTH", "an anchor is above the votes that it counts");
  return ok(rule);
}

/**
 * Whether f+c writers that are down can stop the order forever. DUAL then decides their slots by anchors, whose rounds
 * are three apart. If 3 divides n, the same third of the writers leads all of these rounds first.
 */
export function mayStall({ name, n, f, c, skipQuorum }: CommitRule): boolean {
  return name === "dual" && n % 3 === 0 && f + c >= n / 3 && skipQuorum > n - f - c;
}

/**
 * Returns the default rule, THREE: it tolerates the most Byzantine writers, f of 3f+1, for every n. Of three writers,
 * none may be Byzantine, and one may crash.
 */
export function defaultRule(n: number): { readonly name: RuleName; readonly budget: FaultBudget } {
  if (n === 3) return { name: "three", budget: { n, f: 0, c: 1, k: 0 } };
  return { name: "three", budget: { n, f: faultsTolerated(n), c: 0, k: 0 } };
}

/**
 * Returns the rule of a group that split off. Unlike {@link commitRule}, it allows two or three writers, which tolerate
 * no fault: they stop when one fails, and stay safe while all are honest.
 */
export function splitGroupRule(n: number): Result<CommitRule> {
  const rule = checkRule(variants.three({ n, f: faultsTolerated(n), c: 0, k: 0 }));
  assert(rule.ok, "THREE is sound for any number of writers");
  return rule;
}

/** Returns the budget of a rule for `n` writers: the same number of crash faults, and as many Byzantine ones as fit. */
export function budgetFor({ name, c }: Pick<CommitRule, "name" | "c">, n: number): FaultBudget {
  if (name === "three") return { n, f: faultsTolerated(n), c: 0, k: 0 };
  if (name === "two") return { n, f: Math.max(0, Math.floor((n - 1 - 3 * c) / 5)), c, k: 0 };
  const f = Math.max(0, Math.floor((n - 1 - 2 * c) / 3));
  return { n, f, c, k: Math.max(0, n - 1 - 2 * c - 3 * f) };
}

/** Like {@link budgetFor}, with fewer crash faults if that many {@link mayStall | could stop the order}. */
export function liveBudgetFor({ name, c }: Pick<CommitRule, "name" | "c">, n: number): FaultBudget {
  const budget = budgetFor({ name, c }, n);
  const rule = commitRule(name, budget);
  return rule.ok && mayStall(rule.value) ? liveBudgetFor({ name, c: c - 1 }, n) : budget;
}

/** Returns the leader slots per round for a committee of `n`: one per writer up to four writers, else three. */
export function defaultLeaders(n: number): number {
  assert(n > 0, "a committee has writers");
  return n <= 4 ? n : 3;
}
