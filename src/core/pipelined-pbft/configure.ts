import { assert, fail, fromHex, ok, type PublicKey, type Result } from "../base/index.ts";
import { encode, type Value } from "../codec/index.ts";
import {
  type Algorithm,
  type Configuration,
  type Configured,
  type FaultBudget,
  faultsTolerated,
  type MisbehaviourKind,
  type Protocol,
  quorumOf,
  verifyOnlyProtocol,
} from "../consensus/index.ts";
import { taggedDigest } from "../crypto/index.ts";
import type { PbftConfig, VoteRouting } from "./config.ts";

type MakeProtocol = (configured: Configured, config: PbftConfig) => Protocol;

const names: Readonly<Record<VoteRouting, string>> = {
  "to-everybody": "pbft",
  "to-the-primary": "collector",
};

/**
 * Returns an algorithm in which writers vote on a primary's proposals. `misbehaviourKinds` lists what they can be
 * convicted of, and `makeProtocol` runs it.
 */
export function createVotingAlgorithm(
  votes: VoteRouting,
  misbehaviourKinds: (votes: VoteRouting) => readonly MisbehaviourKind[],
  makeProtocol: MakeProtocol,
): Algorithm {
  const name = names[votes];
  const algorithm: Algorithm = {
    name,
    misbehaviours: misbehaviourKinds(votes),
    configure: (parameters, budget) => {
      const [unknown] = Object.keys(Object(parameters) as object);
      if (unknown !== undefined)
        return fail("GENESIS_CONSENSUS", `${name} has no parameter ${JSON.stringify(unknown)}`);
      const { n, f, c, k } = budget;
      if (c !== 0 || k !== 0 || n < 3 * f + 1 || f < 0)
        return fail("GENESIS_CONSENSUS", `${name} needs 3f+1 writers to tolerate f, and c = k = 0`);
      return ok(new ConfiguredVoting(algorithm, { budget, votes }, makeProtocol));
    },
    configureFraction: ({ n }) => {
      const budget = { n, f: faultsTolerated(n), c: 0, k: 0 };
      return ok(new ConfiguredVoting(algorithm, { budget, votes }, makeProtocol));
    },
  };
  return algorithm;
}

/** Both algorithms for programs that only verify what writers certified: small, without the code to take part. */
export const votingForVerifiers: readonly Algorithm[] = [
  createVotingAlgorithm("to-everybody", () => [], verifyOnlyProtocol),
  createVotingAlgorithm("to-the-primary", () => [], verifyOnlyProtocol),
];

/**
 * Returns the genesis settings of a committee of `n` that runs one of them. By default, `f` is the most that `n`
 * allows.
 */
export function votingGenesisSettings(
  name: "pbft" | "collector",
  n: number,
  f: number = faultsTolerated(n),
): {
  readonly faults: FaultBudget;
  readonly consensus: { readonly algorithm: string; readonly parameters: object };
} {
  return { faults: { n, f, c: 0, k: 0 }, consensus: { algorithm: name, parameters: {} } };
}

/** What {@link votingConfigOf} needs of a network. */
interface VotingNetwork extends Pick<Configuration, "group" | "epoch" | "startMs" | "opening"> {
  readonly consensus: Pick<Protocol, "configured">;
  readonly writers: readonly { readonly blockKey: PublicKey }[];
  readonly parent?: { readonly at: { readonly commit: { readonly index: number } } };
}

/** Returns the committee of a network that runs PBFT or the collector. */
export function votingConfigOf(network: VotingNetwork): PbftConfig {
  const { configured } = network.consensus;
  assert(configured instanceof ConfiguredVoting, "the network runs PBFT or the collector");
  const keys = network.writers.map(({ blockKey }) => blockKey);
  return configured.configOf({
    ...network,
    keys,
    batchesBefore: network.parent?.at.commit.index ?? 0,
  });
}

class ConfiguredVoting implements Configured {
  readonly algorithm: Algorithm;
  readonly parameters: unknown = {};
  readonly #settings: { readonly budget: FaultBudget; readonly votes: VoteRouting };
  readonly #makeProtocol: MakeProtocol;

  constructor(
    algorithm: Algorithm,
    settings: { readonly budget: FaultBudget; readonly votes: VoteRouting },
    makeProtocol: MakeProtocol,
  ) {
    assert(
      settings.budget.n > 3 * settings.budget.f,
      "fewer than a third of the writers are faulty",
    );
    this.algorithm = algorithm;
    this.#settings = settings;
    this.#makeProtocol = makeProtocol;
  }

  resize(n: number): Result<{ readonly budget: FaultBudget; readonly parameters: unknown }> {
    return ok({ budget: { n, f: faultsTolerated(n), c: 0, k: 0 }, parameters: {} });
  }

  get identity(): readonly Value[] {
    const { n, f } = this.#settings.budget;
    return [this.algorithm.name, n, f];
  }

  protocolOf(configuration: Configuration): Protocol {
    return this.#makeProtocol(this, this.configOf(configuration));
  }

  configOf(configuration: Configuration): PbftConfig {
    const { group, epoch, keys, startMs, batchesBefore, opening } = configuration;
    const { budget, votes } = this.#settings;
    const quorum = quorumOf(budget);
    assert(keys.length === budget.n, "every writer has a key");
    assert(2 * quorum > budget.n + budget.f, "two quorums share an honest writer");
    const genesisDigest = taggedDigest("batch", encode([fromHex(group), epoch]));
    return {
      group,
      epoch,
      keys,
      startMs,
      batchesBefore,
      opening,
      genesisDigest,
      votes,
      f: budget.f,
      quorum,
    };
  }
}
