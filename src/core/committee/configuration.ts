import {
  assert,
  fail,
  fromHex,
  hasRule,
  limits,
  ok,
  type PublicKey,
  type Result,
} from "../base/index.ts";
import {
  encode,
  fields,
  list,
  natural,
  publicKey,
  read,
  require,
  type Shape,
  text,
  type Value,
} from "../codec/index.ts";
import {
  type Algorithm,
  type Configured,
  type FaultBudget,
  faultsTolerated,
} from "../consensus/index.ts";
import { isSoundKey, taggedDigest } from "../crypto/index.ts";
import { type Member, memberShape, membersFault, memberValue } from "./member.ts";

/** The consensus algorithm as a genesis or a configuration names it. */
export interface NamedConsensus {
  readonly algorithm: string;
  /** Parameters that only the algorithm understands; a JSON value. */
  readonly parameters: unknown;
}

/** What defines an epoch: a committee with its keys, fault budget and administrators (`docs/spec/epochs.md`). */
export interface EpochConfiguration {
  /** 0 for the epoch of the genesis. */
  readonly epoch: number;
  readonly faults: FaultBudget;
  readonly consensus: NamedConsensus;
  readonly members: readonly Member[];
  readonly administrators: readonly PublicKey[];
  /** Number of administrators that must sign a change together. */
  readonly threshold: number;
  /** Milliseconds of order time after which the epoch ends by itself; 0 if only administrators end it. */
  readonly lengthMs: number;
}

/** The bytes of a configuration, over which its digest is computed. */
export function encodeConfiguration(configuration: EpochConfiguration): Uint8Array {
  return encode(configurationValue(configuration));
}

/** The form in which a configuration is hashed, stored and served. */
export function configurationValue(configuration: EpochConfiguration): Value {
  const { epoch, faults, consensus, members, administrators, threshold, lengthMs } = configuration;
  return [
    epoch,
    [faults.n, faults.f, faults.c, faults.k],
    consensusValue(consensus),
    members.map(memberValue),
    administrators.map(fromHex),
    threshold,
    lengthMs,
  ];
}

export function consensusValue({ algorithm, parameters }: NamedConsensus): Value {
  return [algorithm, JSON.stringify(parameters)];
}

/** Longest parameters of an algorithm, in characters of JSON. */
const parametersMax = 4096;

function boundedConsensusShape(max: number): Shape<NamedConsensus> {
  return (value, what) => {
    const [algorithm, parameters] = fields(2)(value, what);
    const json = text(max)(parameters, `${what}.parameters`);
    return {
      algorithm: text(64)(algorithm, `${what}.algorithm`),
      parameters: parseJson(json, `${what}.parameters`),
    };
  };
}

/** Reads an algorithm in a message or a configuration. */
export const consensusShape: Shape<NamedConsensus> = boundedConsensusShape(parametersMax);
/**
 * Reads a proposed algorithm in the state. JSON can grow when it is serialised again: `1e20,` becomes 22 characters.
 */
export const storedConsensusShape: Shape<NamedConsensus> = boundedConsensusShape(5 * parametersMax);

/**
 * Returns the configuration in a form that can be decoded again. Up to three writers that tolerate no fault run with
 * defaults if their algorithm refuses the approved parameters. If those have grown too long, the configuration names
 * the defaults.
 */
export function decodableConfiguration(
  configuration: EpochConfiguration,
  { parameters }: Configured,
): EpochConfiguration {
  const { consensus } = configuration;
  if (JSON.stringify(consensus.parameters).length <= parametersMax) return configuration;
  return { ...configuration, consensus: { ...consensus, parameters } };
}

function parseJson(json: string, what: string): unknown {
  let value: unknown;
  try {
    value = JSON.parse(json);
  } catch {
    // Reported below: no JSON value is undefined.
  }
  require(value !== undefined, `${what} are JSON`);
  return value;
}

export const faultsShape: Shape<FaultBudget> = (value, what) => {
  const counts = list(natural(limits.committeeWritersMax), 4)(value, what);
  require(counts.length === 4, `${what} are n, f, c and k`);
  const [n = 0, f = 0, c = 0, k = 0] = counts;
  return { n, f, c, k };
};

/** Reads {@link configurationValue}. */
export const configurationShape: Shape<EpochConfiguration> = (value, what) => {
  const [epoch, faults, consensus, members, ...rest] = fields(7)(value, what);
  const [administrators, threshold, lengthMs] = rest;
  return {
    epoch: natural(limits.epochsMax)(epoch, `${what}.epoch`),
    faults: faultsShape(faults, `${what}.faults`),
    consensus: consensusShape(consensus, `${what}.consensus`),
    members: list(memberShape, limits.committeeWritersMax)(members, `${what}.members`),
    administrators: list(publicKey, limits.grantsMax)(administrators, `${what}.administrators`),
    threshold: natural(limits.grantsMax)(threshold, `${what}.threshold`),
    lengthMs: natural(limits.epochLengthMsMax)(lengthMs, `${what}.lengthMs`),
  };
};

/** Reads a configuration without checking it, see {@link checkedConfiguration}. Error codes: MALFORMED_*, NOT_CANONICAL. */
export function decodeConfiguration(bytes: Uint8Array): Result<EpochConfiguration> {
  return read(bytes, configurationShape, "configuration");
}

/** The digest by which states and the log's epoch leaf name a configuration. */
export function configurationDigest(
  configuration: EpochConfiguration,
): ReturnType<typeof taggedDigest> {
  return taggedDigest("configuration", encodeConfiguration(configuration));
}

assert(limits.epochsMax < 2 ** 32, "plans and opinions can name every epoch");
assert(limits.committeeWritersMax <= 65_536, "every writer has an index of 16 bits");

/** Whether a committee tolerates no fault, and is too small to tolerate a Byzantine writer. */
export function isFaultIntolerant({ n, f, c, k }: FaultBudget): boolean {
  return f + c + k === 0 && faultsTolerated(n) === 0;
}

/** Checks a configuration and returns its algorithm, ready to run. Error codes: GENESIS_*, and the algorithm's own. */
export function checkedConfiguration(
  configuration: EpochConfiguration,
  algorithms: readonly Algorithm[],
): Result<Configured> {
  const { epoch, faults, consensus, members, administrators, threshold, lengthMs } = configuration;
  if (faults.n !== members.length)
    return fail(
      "GENESIS_COUNT",
      `the fault budget is for ${faults.n} writers, but the list has ${members.length}`,
    );
  if (members.length < 1 || members.length > limits.committeeWritersMax)
    return fail("GENESIS_COUNT", `a committee has 1 to ${limits.committeeWritersMax} writers`);
  const fault =
    membersFault(members) ??
    administratorsFault(administrators, threshold) ??
    lengthFault(lengthMs);
  if (fault !== undefined) return fail("GENESIS_KEYS", fault);
  if (encodeConfiguration(configuration).length > limits.configurationBytesMax)
    return fail("GENESIS_COUNT", "addresses and labels of the writers are too long in total");
  const algorithm =
    algorithms.find(({ name }) => name === consensus.algorithm) ??
    algorithms.at(-1)?.withName?.(consensus.algorithm);
  if (algorithm !== undefined) {
    const configured = algorithm.configure(consensus.parameters, faults);
    // A group that remains after a split may be too small to tolerate any fault. It continues nevertheless.
    const isIntolerant = epoch > 0 && isFaultIntolerant(faults);
    return configured.ok || !isIntolerant ? configured : algorithm.configureFraction(faults);
  }
  const known = algorithms.map(({ name }) => name).join(", ");
  return fail(
    "GENESIS_CONSENSUS",
    `unknown algorithm ${JSON.stringify(consensus.algorithm)}; this release supports: ${known}`,
  );
}

assert(limits.epochLengthMsMin > limits.epochEndingMs, "an epoch lasts longer than its ending");

/** Why an epoch cannot have this length. Its writers need time to renew their keys before it ends. */
export function lengthFault(lengthMs: number): string | undefined {
  const isInRange = lengthMs >= limits.epochLengthMsMin && lengthMs <= limits.epochLengthMsMax;
  return lengthMs === 0 || isInRange
    ? undefined
    : `an epoch lasts a minute to ten years, or until administrators end it; got ${lengthMs} ms`;
}

assert(limits.administratorsMax <= limits.grantsMax, "new administrators fit a configuration");

/** Why this list of administrators is invalid. An empty list is valid: changes that need them are then impossible. */
export function administratorsFault(
  administrators: readonly PublicKey[],
  threshold: number,
): string | undefined {
  if (administrators.length > limits.administratorsMax)
    return `a network has at most ${limits.administratorsMax} administrators`;
  if (!administrators.every(isSoundKey)) return "a key is of small order and proves nothing";
  if (new Set(administrators).size !== administrators.length)
    return "administrators must have distinct keys";
  if (administrators.length === 0) return undefined;
  return threshold >= 1 && threshold <= administrators.length
    ? undefined
    : `a threshold of ${threshold} is impossible with ${administrators.length} administrators`;
}

/** Fault budget and algorithm parameters of the committee if it had `n` writers. Error codes: GENESIS_*, the algorithm's. */
export function resizeCommittee(
  { consensus, faults }: Pick<EpochConfiguration, "consensus" | "faults">,
  n: number,
  {
    algorithms,
    protocol,
  }: { readonly algorithms: readonly Algorithm[]; readonly protocol: number },
): Result<Pick<EpochConfiguration, "consensus" | "faults">> {
  if (n === faults.n) return ok({ consensus, faults });
  if (n < 1 || n > limits.committeeWritersMax)
    return fail("GENESIS_COUNT", `a committee has 1 to ${limits.committeeWritersMax} writers`);
  const algorithm = algorithms.find(({ name }) => name === consensus.algorithm);
  if (algorithm !== undefined && faults.f === 0) {
    const budget = { n, f: faultsTolerated(n), c: 0, k: 0 };
    const configuredSmall = algorithm.configureFraction(budget);
    if (!configuredSmall.ok) return configuredSmall;
    const { parameters } = configuredSmall.value;
    return ok({ consensus: { algorithm: algorithm.name, parameters }, faults: budget });
  }
  const configured = algorithm?.configure(consensus.parameters, faults);
  if (configured === undefined || !configured.ok)
    return fail("GENESIS_CONSENSUS", "this release does not support the current algorithm");
  const resizedBudget = configured.value.resize(n, {
    mustStayLive: hasRule("liveResize", { protocol }),
  });
  if (!resizedBudget.ok) return resizedBudget;
  const { algorithm: name } = consensus;
  const { budget, parameters } = resizedBudget.value;
  assert(budget.n === n, "the budget is for the new size");
  assert(budget.f <= faultsTolerated(n), "fewer than a third of the writers may be Byzantine");
  return ok({ consensus: { algorithm: name, parameters }, faults: budget });
}
