import { hasRule, type RuleContext } from "../base/index.ts";
import type { Algorithm } from "../consensus/index.ts";
import type { EpochConfiguration, NamedConsensus } from "./configuration.ts";

type Ordering = Pick<EpochConfiguration, "consensus" | "faults">;

interface ResizeContext extends RuleContext {
  /** The epoch that ends. */
  readonly configuration: Ordering;
  readonly algorithms: readonly Algorithm[];
}

const dagOfThree: NamedConsensus = {
  algorithm: "dag",
  parameters: { rule: "three", leadersPerRound: 3 },
};

/**
 * Returns the algorithm and the fault budget of the next epoch. Three writers tolerate no Byzantine fault, but one crash
 * if the algorithm permits it. Released clients accept a crash budget only with the DAG, so it stands in for `pbft` while
 * the committee has that size.
 */
export function withCrashTolerance(
  { consensus, faults }: Ordering,
  context: ResizeContext,
): Ordering {
  const maySwitch = hasRule("threeRunDag", context);
  const hasOutgrownDag =
    consensus.algorithm === "dag" && context.configuration.faults.n === 3 && faults.n > 3;
  if (maySwitch && hasOutgrownDag)
    return { consensus: { algorithm: "pbft", parameters: {} }, faults };
  if (faults.n !== 3) return { consensus, faults };
  const chosen = maySwitch && consensus.algorithm === "pbft" ? dagOfThree : consensus;
  const tolerant = { ...faults, c: 1 };
  const algorithm = context.algorithms.find(({ name }) => name === chosen.algorithm);
  return algorithm?.configure(chosen.parameters, tolerant).ok === true
    ? { consensus: chosen, faults: tolerant }
    : { consensus, faults };
}
