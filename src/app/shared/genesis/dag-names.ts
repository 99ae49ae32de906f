import { assert } from "../../../core/base/index.ts";
import type { Genesis, Network } from "../../../core/committee/index.ts";
import type { FaultBudget } from "../../../core/consensus/index.ts";
import {
  commitRule,
  type DagParameters,
  type DagSetting,
  dagSettingOf,
  parseDagParameters,
  splitGroupRule,
} from "../../../core/dag/index.ts";
import type { Trust } from "../../../core/proof/index.ts";

/** What a genesis of version 1 has instead of `faults` and `consensus`. */
export interface DagGenesis {
  /** @deprecated Use `faults`, and `consensus.parameters` for the name of the rule. */
  readonly rule: { readonly name: DagParameters["rule"]; readonly budget: FaultBudget };
  /** @deprecated Use `consensus.parameters`. */
  readonly leadersPerRound: number;
}

/**
 * A network, as parsed from its genesis. The deprecated properties date from when the DAG was the only consensus
 * algorithm. With another one, they describe the rule THREE, which has the same quorums, and one leader.
 */
export interface LoadedNetwork extends Network {
  readonly genesis: Genesis & DagGenesis;
  /** @deprecated Use `faults` and `quorum`, which every algorithm has. */
  readonly rule: DagSetting["rule"];
  /** @deprecated Use `configuration.consensus.parameters`. */
  readonly leadersPerRound: number;
}

/** The root of trust against which responses are verified: a network from its genesis, and a signature verifier. */
export interface LoadedTrust extends Trust {
  readonly network: LoadedNetwork;
}

/**
 * Adds the deprecated properties to a network and its genesis. They are not enumerable, so copies and JSON omit them.
 */
export function withDagNames(network: Network): LoadedNetwork {
  const { genesis, consensus } = network;
  defineGetters(genesis, {
    rule: () => ({ name: parametersOf(genesis).rule, budget: genesis.faults }),
    leadersPerRound: () => parametersOf(genesis).leadersPerRound,
  });
  const setting = (): DagSetting =>
    dagSettingOf(consensus.configured) ?? { rule: ruleLike(network.faults), leadersPerRound: 1 };
  defineGetters(network, {
    rule: () => setting().rule,
    leadersPerRound: () => setting().leadersPerRound,
  });
  return network as LoadedNetwork;
}

function defineGetters(target: object, getters: Readonly<Record<string, () => unknown>>): void {
  // Networks of several epochs share one genesis, which then gets its properties again.
  for (const [name, get] of Object.entries(getters))
    Object.defineProperty(target, name, { get, enumerable: false, configurable: true });
}

function parametersOf({ consensus }: Genesis): DagParameters {
  const parameters = parseDagParameters(consensus.parameters);
  return parameters.ok ? parameters.value : { rule: "three", leadersPerRound: 1 };
}

function ruleLike(budget: FaultBudget): DagSetting["rule"] {
  const exact = commitRule("three", budget);
  const rule = exact.ok ? exact : splitGroupRule(budget.n);
  assert(rule.ok, "THREE is sound for any number of writers");
  return rule.value;
}
