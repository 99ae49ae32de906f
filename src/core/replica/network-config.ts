import {
  encodeEvidence,
  evidenceId,
  evidenceKinds,
  judgeOrdered,
  misbehavioursOf,
} from "../accountability/index.ts";
import { assert, type Digest, fail, ok, type Result } from "../base/index.ts";
import {
  epochOf,
  firstEpochOf,
  type Network,
  supportsEmbargoes,
  supportsThresholdKeys,
} from "../committee/index.ts";
import type { Verifier } from "../crypto/index.ts";
import { genesisState, type MirrorConfig, type MirrorState } from "../mirror/index.ts";
import { readStatement } from "../opinion/index.ts";
import { groupsOf, readGroup } from "../split/index.ts";

/** Returns what the replicated application (`core/mirror`) needs to know of a network. */
export function mirrorConfigOf(network: Network, verifier: Verifier): MirrorConfig {
  const misbehaviours = misbehavioursOf(network);
  const kinds = [...evidenceKinds(misbehaviours)];
  const context = { network, verifier };
  const kindCode = (kind: string): number => kinds.find(([, name]) => name === kind)?.[0] ?? -1;
  const areDistinct = misbehaviours.every(({ kind }) => kindCode(kind) >= 0);
  assert(areDistinct, "no two kinds of misbehaviour share a number");
  return {
    group: network.group,
    groups: groupsOf(network),
    verifier,
    heldQuorum: network.quorum,
    evidenceVerifier: {
      idOf: evidenceId,
      encode: (fault) => ({
        wire: encodeEvidence(network, fault),
        misbehaviourCode: kindCode(fault.kind),
      }),
      statement: (wire) => readStatement(wire, network, verifier),
      judge: (wire, ordered) => {
        const verdict = judgeOrdered(wire, { ...context, ordered });
        return verdict.ok
          ? ok({ ...verdict.value, misbehaviourCode: kindCode(verdict.value.kind) })
          : verdict;
      },
      sibling: (wire) => verifySibling(wire, network, verifier),
    },
    configuration: network.configuration,
    configurationOf: (epoch) => epochOf(network, epoch)?.configuration,
    configurationDigest: network.configurationDigest,
    algorithms: network.algorithms,
    startMs: network.startMs,
    hasEmbargoes: (at) => supportsEmbargoes(network, at),
    hasThresholdKeys: (at) => supportsThresholdKeys(network, at),
    authorOf: (key) => network.writers.find(({ nodeKey }) => nodeKey === key)?.index,
  };
}

/** Returns the replicated state before the first batch. */
export function initialState(network: Network): MirrorState {
  assert(network.parent === undefined, "only a genesis begins with an empty log");
  const { administrators, publishers, timeMs, protocol } = network.genesis;
  return genesisState({
    policy: { version: 0, administrators, publishers },
    commit: network.consensus.genesisDigest,
    timeMs,
    protocol,
  });
}

/** Returns the other group of the split that this network came from. Error codes: those of {@link readGroup}, NO_SIBLING. */
function verifySibling(wire: Uint8Array, network: Network, verifier: Verifier): Result<Digest> {
  const { parent, group } = firstEpochOf(network);
  if (parent === undefined) return fail("NO_SIBLING", "this network did not come from a split");
  assert(parent.network.group !== group, "a split founds another group");
  const split = readGroup(wire, { network: parent.network, verifier, isFollowed: true });
  if (!split.ok) return split;
  const isSibling = split.value.group !== group;
  return isSibling ? ok(split.value.group) : fail("NO_SIBLING", "this is the group itself");
}
