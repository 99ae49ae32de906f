import { assert, fail, limits, ok, type Result } from "../base/index.ts";
import type { Value } from "../codec/index.ts";
import {
  type Algorithm,
  type Configuration,
  type Configured,
  type FaultBudget,
  type MisbehaviourKind,
  type Protocol,
  verifyOnlyProtocol,
} from "../consensus/index.ts";
import type { DagConfig } from "./block.ts";
import {
  budgetFor,
  type CommitRule,
  commitRule,
  defaultLeaders,
  defaultRule,
  type RuleName,
  splitGroupRule,
} from "./commit-rule.ts";

const dagName = "dag";

/** The parameters of the DAG in a genesis. */
export interface DagParameters {
  /** The variant of the commit rule. */
  readonly rule: RuleName;
  /** Leader slots of each round, 1 … n. */
  readonly leadersPerRound: number;
}

/** What only hosts need, so that verifiers can leave it out. */
type HostParts = readonly [
  makeProtocol: (configured: Configured, config: DagConfig) => Protocol,
  liveBudgetFor: typeof budgetFor,
];

/** Builds the DAG algorithm from the kinds of misbehaviour that it can judge and the constructor of its protocol. */
export function createDagAlgorithm(
  misbehaviours: readonly MisbehaviourKind[],
  ...parts: HostParts
): Algorithm {
  assert(
    new Set(misbehaviours.map(({ code }) => code)).size === misbehaviours.length,
    "every kind of misbehaviour has a code of its own",
  );
  const algorithm: Algorithm = {
    name: dagName,
    misbehaviours,
    configure(parameters, budget) {
      const parsed = parseDagParameters(parameters);
      if (!parsed.ok) return parsed;
      const rule = commitRule(parsed.value.rule, budget);
      if (!rule.ok) return rule;
      const { leadersPerRound } = parsed.value;
      if (leadersPerRound < 1 || leadersPerRound > budget.n)
        return fail(
          "GENESIS_LEADERS",
          "leadersPerRound must be between 1 and the number of writers",
        );
      return ok(new ConfiguredDag(algorithm, { rule: rule.value, leadersPerRound }, parts));
    },
    configureFraction({ n }) {
      const rule = splitGroupRule(n);
      if (!rule.ok) return rule;
      const setting = { rule: rule.value, leadersPerRound: defaultLeaders(n) };
      return ok(new ConfiguredDag(algorithm, setting, parts));
    },
  };
  return algorithm;
}

/**
 * The DAG for clients that only verify what its writers certified. It can check a genesis that names the DAG, but
 * cannot run the algorithm or judge misbehaviour, which keeps it small.
 */
export const dagForVerifiers: Algorithm = createDagAlgorithm([], verifyOnlyProtocol, budgetFor);

/**
 * Returns the entries of a genesis for `n` writers that run the DAG. By default f is the largest with n ≥ 3f+1; the
 * number of leaders follows from `n`.
 */
export function dagGenesisSettings(
  n: number,
  options: { readonly rule?: RuleName; readonly f?: number; readonly k?: number } = {},
): {
  readonly faults: FaultBudget;
  readonly consensus: { readonly algorithm: string; readonly parameters: DagParameters };
} {
  const { name, budget } = defaultRule(n);
  const { rule = name, f = budget.f, k = budget.k } = options;
  const c = rule === name && f === budget.f ? budget.c : 0;
  const parameters = { rule, leadersPerRound: defaultLeaders(n) };
  return { faults: { n, f, c, k }, consensus: { algorithm: dagName, parameters } };
}

/** Checks the parameters in a genesis. Error codes: GENESIS_CONSENSUS. */
export function parseDagParameters(value: unknown): Result<DagParameters> {
  const { rule, leadersPerRound, ...others } = Object(value) as Record<string, unknown>;
  const isRule = rule === "three" || rule === "two" || rule === "dual";
  if (!isRule) return fail("GENESIS_CONSENSUS", "the rule of a dag must be three, two or dual");
  if (typeof leadersPerRound !== "number" || !Number.isInteger(leadersPerRound))
    return fail("GENESIS_CONSENSUS", "leadersPerRound of a dag must be an integer");
  const [unknown] = Object.keys(others);
  if (unknown !== undefined)
    return fail("GENESIS_CONSENSUS", `a dag has no parameter ${JSON.stringify(unknown)}`);
  return ok({ rule, leadersPerRound });
}

/** The commit rule of a committee, and the leader slots of each round. */
export interface DagSetting {
  readonly rule: CommitRule;
  readonly leadersPerRound: number;
}

/** Returns the setting of a committee that runs the DAG; `undefined` for any other algorithm. */
export function dagSettingOf(configured: Configured): DagSetting | undefined {
  return configured instanceof ConfiguredDag ? configured.setting : undefined;
}

class ConfiguredDag implements Configured {
  readonly algorithm: Algorithm;
  readonly setting: DagSetting;
  readonly #parts: HostParts;

  constructor(algorithm: Algorithm, setting: DagSetting, parts: HostParts) {
    assert(setting.leadersPerRound >= 1, "every round has a leader");
    assert(setting.leadersPerRound <= setting.rule.n, "no writer leads a round twice");
    this.algorithm = algorithm;
    this.setting = setting;
    this.#parts = parts;
  }

  get parameters(): DagParameters {
    const { rule, leadersPerRound } = this.setting;
    return { rule: rule.name, leadersPerRound };
  }

  resize(
    n: number,
    options?: { readonly mustStayLive: boolean },
  ): ReturnType<Configured["resize"]> {
    const { name } = this.setting.rule;
    const [, liveBudgetFor] = this.#parts;
    const budget = (options?.mustStayLive ? liveBudgetFor : budgetFor)(this.setting.rule, n);
    const rule = commitRule(name, budget);
    if (!rule.ok) return rule;
    return ok({ budget, parameters: { rule: name, leadersPerRound: defaultLeaders(n) } });
  }

  get identity(): readonly Value[] {
    const { rule, leadersPerRound } = this.setting;
    return [[rule.name, rule.n, rule.f, rule.c, rule.k], leadersPerRound, limits.gcRounds];
  }

  protocolOf({ group, epoch, keys, startMs, batchesBefore }: Configuration): Protocol {
    assert(keys.length === this.setting.rule.n, "the rule is for this committee");
    assert(new Set(keys).size === keys.length, "no key votes for two writers");
    const [makeProtocol] = this.#parts;
    return makeProtocol(this, {
      group,
      epoch,
      keys,
      ...this.setting,
      genesisTimeMs: startMs,
      commitsBefore: batchesBefore,
      gcRounds: limits.gcRounds,
    });
  }
}
