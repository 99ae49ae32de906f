// The histories that releases record. A history is generated once: a stored recording never changes.

import {
  type Digest,
  defined,
  flagDays,
  hasRule,
  protocolVersions,
} from "../../../src/core/base/index.ts";
import type { CommitteeChange } from "../../../src/core/committee/index.ts";
import {
  type Executed,
  messageKinds,
  type OrderedMessage,
  readChange,
} from "../../../src/core/mirror/index.ts";
import { fuzzWorld } from "../mirror/execution-fuzz/run.ts";
import {
  FuzzWorld,
  faultsOf,
  flagDayMs,
  type GenesisChoice,
} from "../mirror/execution-fuzz/world.ts";
import type { History } from "./history.ts";
import { administrationFeatures } from "./scenarios/administration.ts";
import { admissionFeatures, evictionScenario } from "./scenarios/admission.ts";
import { embargoScenarios } from "./scenarios/embargoes.ts";
import { evidenceScenarios } from "./scenarios/evidence.ts";
import { governanceScenarios } from "./scenarios/governance.ts";
import { keyFaultFeatures } from "./scenarios/key-faults.ts";
import { publishingFeatures } from "./scenarios/publishing.ts";
import {
  type FeatureScenario,
  type Scenario,
  ScriptedWorld,
  withShares,
} from "./scenarios/scripted-world.ts";
import { takedownFeatures } from "./scenarios/takedowns.ts";
import { thresholdKeyScenarios } from "./scenarios/threshold-keys.ts";
import { treeFeatures } from "./scenarios/trees.ts";
import { updateScenarios } from "./scenarios/updates.ts";
import { upgradeScenario } from "./scenarios/upgrades.ts";

/** A history that is to be recorded. */
export interface NamedHistory {
  /** `VERSION/NAME`, with the newest protocol version in the history. */
  readonly name: string;
  /** Whether it needs what 0.2.0 added to version 1: the dated rules, embargoes and threshold keys. */
  readonly needs020: boolean;
  generate(): History;
}

/** By the name of the rule that each distinguishes. A further scenario of a rule adds a hyphen and a word. */
const scenarios = {
  ...updateScenarios,
  ...governanceScenarios,
  ...evidenceScenarios,
  ...embargoScenarios,
  ...thresholdKeyScenarios,
};

const features = {
  ...treeFeatures,
  ...publishingFeatures,
  ...admissionFeatures,
  ...takedownFeatures,
  ...administrationFeatures,
  ...keyFaultFeatures,
};

const versions = Array.from({ length: protocolVersions.newest }, (_, i) => i + 1);

const beforeFlagDayMs = flagDayMs - 1e10;

/** A genesis that enables nothing early. */
const genesisAt = (protocol: number, timeMs = beforeFlagDayMs): GenesisChoice => ({
  protocol: protocol === protocolVersions.oldest ? undefined : protocol,
  timeMs,
  embargoes: undefined,
  jointKeys: undefined,
});

function historyOf({ network, lists, steps }: FuzzWorld): History {
  const encoded = [...lists].map(([digest, { bytes }]): [Digest, Uint8Array] => [digest, bytes]);
  return { genesis: network.genesis, lists: Object.fromEntries(encoded), steps };
}

const hasDatedRules = ({ timeMs = 0, jointKeys }: GenesisChoice): boolean =>
  timeMs > beforeFlagDayMs || jointKeys === true;

function scripted(name: string, scenario: Scenario, start: GenesisChoice): NamedHistory {
  const genesis = { faults: faultsOf(4), ...start, ...scenario.genesis };
  return {
    name,
    needs020: scenario.needs020 ?? hasDatedRules(genesis),
    generate() {
      const world = new ScriptedWorld(1, genesis);
      scenario.play(world);
      return historyOf(world);
    },
  };
}

/** The histories of a rule: in the version before it and in its own, or on both sides of its date. */
function ruleHistories([name, scenario]: readonly [string, Scenario]): readonly NamedHistory[] {
  const at = (protocol: number) => scripted(`${protocol}/${name}`, scenario, genesisAt(protocol));
  if (name in flagDays)
    return [at(1), scripted(`1/${name}-later`, scenario, genesisAt(1, flagDayMs)), at(2)];
  const rule = name.split("-")[0] as Parameters<typeof hasRule>[0];
  let protocol: number = protocolVersions.newest;
  while (hasRule(rule, { protocol: protocol - 1 })) protocol--;
  return [at(protocol - 1), at(protocol)];
}

/** The histories of a feature: one in each version that has it. */
function featureHistories([name, scenario]: readonly [
  string,
  FeatureScenario,
]): readonly NamedHistory[] {
  return versions
    .filter((protocol) => scenario.since === undefined || hasRule(scenario.since, { protocol }))
    .map((protocol) => scripted(`${protocol}/${name}`, scenario, genesisAt(protocol)));
}

/** An eviction takes thousands of signed updates. So versions 2 to 4, which one release added, share a history. */
function evictionHistories(): readonly NamedHistory[] {
  const upgrading = (first: number, last: number) =>
    scripted(`${last}/eviction-long`, evictionScenario(last), genesisAt(first));
  const later = versions.filter((protocol) => protocol > 4);
  return [
    upgrading(1, 1),
    upgrading(2, 4),
    ...later.map((protocol) => upgrading(protocol, protocol)),
  ];
}

/** Orders no change of the kinds in `omitted`, for which the releases of its protocol version compute different logs. */
class FilteringWorld extends FuzzWorld {
  omitted: readonly CommitteeChange["kind"][] = [];

  override order(messages: readonly OrderedMessage[], applications?: number): Executed {
    const isOrdered = ({ kind, bytes }: OrderedMessage): boolean => {
      const read = kind === messageKinds.change ? readChange(bytes, this.network.group) : undefined;
      return read?.ok !== true || !this.omitted.includes(read.value.record.change.kind);
    };
    return super.order(messages.filter(isOrdered), applications);
  }
}

/**
 * A history of the execution fuzzer that stays at one protocol version. In version 1, the seeds take turns: as 0.1.0
 * knows it, with embargoes and threshold keys from the genesis on, and across the date of the dated rules.
 */
export function fuzzed(protocol: number, seed: number, length: "short" | "long"): NamedHistory {
  const variants = [{}, withShares, { timeMs: flagDayMs - 200 }];
  const isOldest = protocol === protocolVersions.oldest;
  const genesis = { ...genesisAt(protocol), ...(isOldest && variants[seed % variants.length]) };
  const needs020 = !isOldest || hasDatedRules(genesis);
  return {
    name: `${protocol}/fuzz-${seed}${length === "long" ? "-long" : ""}`,
    needs020,
    generate() {
      const world = new FilteringWorld(seed, genesis);
      world.omitted = needs020 ? ["upgrade"] : ["upgrade", "joint-key"];
      fuzzWorld(world, seed, length === "long" ? 70 : 20);
      return historyOf(world);
    },
  };
}

/**
 * The seeds of the fuzzer's histories, by protocol version. A version without a row takes the last one. They reach many
 * outcomes in little time, and none of them makes a release throw.
 */
const seeds: readonly Readonly<Record<"short" | "long", readonly number[]>>[] = [
  { short: [25, 33, 35], long: [102, 103, 104] },
  { short: [47], long: [201, 202] },
  { short: [61], long: [301, 302] },
  { short: [88], long: [403, 404] },
  { short: [105], long: [501, 502, 503] },
];

function versionHistories(protocol: number): readonly NamedHistory[] {
  const { short, long } = defined(seeds[protocol - 1] ?? seeds.at(-1), "seeds");
  return [
    ...short.map((seed) => fuzzed(protocol, seed, "short")),
    ...long.map((seed) => fuzzed(protocol, seed, "long")),
    ...(protocol === protocolVersions.oldest
      ? []
      : [scripted(`${protocol}/upgrade-long`, upgradeScenario, genesisAt(protocol - 1))]),
  ];
}

/** All histories, also those of protocol versions that no release has yet. */
export const histories: readonly NamedHistory[] = [
  ...Object.entries(scenarios).flatMap(ruleHistories),
  ...Object.entries(features).flatMap(featureHistories),
  ...evictionHistories(),
  ...versions.flatMap(versionHistories),
];
