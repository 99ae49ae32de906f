import type { Algorithm, FaultBudget } from "../../../core/consensus/index.ts";
import { dag, dagGenesisSettings, type RuleName } from "../../../core/dag/index.ts";
import { collector, pbft, votingGenesisSettings } from "../../../core/pbft/index.ts";
import { ConfigError } from "./config-error.ts";
import type { LoadedNetwork } from "./dag-names.ts";
import { readGenesis } from "./genesis-file.ts";

/** The consensus algorithms that this program implements. A genesis refers to them by name. */
export const algorithms: readonly Algorithm[] = [dag, pbft, collector];

/** Consensus algorithm and parameters for a new network. */
export interface ConsensusChoice {
  /** Name of the algorithm. Default: the DAG. */
  readonly consensus?: string;
  /** Rule of the DAG. */
  readonly rule?: RuleName;
  /** Byzantine writers to tolerate. Default: as many as `n` allows. */
  readonly f?: number;
  readonly k?: number;
}

/** Returns the algorithm and the fault budget for the genesis of a committee of `n`. Throws USAGE. */
export function consensusOf(
  n: number,
  { consensus = dag.name, ...choice }: ConsensusChoice,
): {
  readonly faults: FaultBudget;
  readonly consensus: { readonly algorithm: string; readonly parameters: unknown };
} {
  if (consensus === dag.name) return dagGenesisSettings(n, choice);
  if (consensus !== "pbft" && consensus !== "collector") {
    const known = algorithms.map(({ name }) => name).join(", ");
    throw new ConfigError("USAGE", `--consensus must be one of ${known}, not ${consensus}`);
  }
  if (choice.rule !== undefined)
    throw new ConfigError("USAGE", `--rule applies only to the dag; ${consensus} has one rule`);
  return votingGenesisSettings(consensus, n, choice.f);
}

/**
 * Parses and validates the text of a genesis, for any consensus algorithm of this release. `source` names the text in
 * errors, for example by its file name. Throws {@link ConfigError} with GENESIS_* or RULE_*.
 */
export function parseGenesis(text: string, source: string): LoadedNetwork {
  return readGenesis(text, source, algorithms);
}
