import { type Author, assert, type Digest, hasDatedRule } from "../base/index.ts";
import { emptyMembership, type Network, nextEpoch, type Proposal } from "../committee/index.ts";
import { type MirrorState, nodeKeysOf, withLeaf } from "../mirror/index.ts";

/**
 * Carries a state over to the next committee. Whatever refers to writers by index is dropped, since an index now names
 * another writer. Convicted writers that stay remain convicted.
 */
function withNewIndices(state: MirrorState, network: Network): MirrorState {
  const { parent, configuration, consensus, writers } = network;
  assert(parent !== undefined, "an epoch that follows another one has a parent");
  const convicted = nodeKeysOf(state.convicted, parent.network.configuration);
  const staying = writers.filter(({ nodeKey }) => convicted.has(nodeKey));
  assert(staying.length <= state.convicted.size, "no new epoch convicts anybody");
  const pending = [...state.pending].map(
    ([id, update]) => [id, { ...update, heldBy: new Set<Author>() }] as const,
  );
  return {
    ...state,
    policy: { ...state.policy, administrators: configuration.administrators },
    commit: { index: state.commit.index, digest: consensus.genesisDigest },
    pending: new Map(pending),
    opinions: new Map(),
    convicted: new Set(
      writers.filter(({ nodeKey }) => convicted.has(nodeKey)).map(({ index }) => index),
    ),
    readerProofs: new Map(),
  };
}

/**
 * Returns the replicated state with which an epoch begins, from the state at the end of the previous epoch. Whatever
 * refers to writers by index is dropped. Accepted updates stay pending, and writers must send their availability votes
 * (`held`) again.
 */
export function successorState(state: MirrorState, network: Network): MirrorState {
  const { parent, configuration } = network;
  const { membership } = state;
  assert(
    membership.next?.epoch === configuration.epoch,
    "the state is at the end of the epoch before",
  );
  assert(parent?.at.size === state.log.size, "the epoch begins where the log ends");
  const { administrators } = configuration;
  const { configuration: before, algorithms } = parent.network;
  const convicted = nodeKeysOf(state.convicted, before);
  const { tsMs, protocol } = state;
  const context = { configuration: before, algorithms, convicted, tsMs, protocol };
  const ended = nextEpoch(membership, context);
  const { upgrade, commitChanges = state.commitChanges } = ended.ok ? ended.value : {};
  const planned = ended.ok ? ended.value.waiting : [];
  assert(planned.length <= membership.planned.length, "what waits was planned before");
  const isByAdministrator = ([, { proposer }]: readonly [Digest, Proposal]): boolean =>
    administrators.includes(proposer);
  const proposals = new Map([...membership.proposals].filter(isByAdministrator));
  return {
    ...withNewIndices(state, network),
    protocol: upgrade?.version ?? protocol,
    protocolRelease: upgrade?.release ?? state.protocolRelease,
    commitChanges,
    largestBudget: Math.max(commitChanges, state.largestBudget),
    membership: { ...emptyMembership, planned, proposals },
  };
}

/**
 * Returns the replicated state with which a refounded network continues, and the writes that extend its log: the state
 * at the newest surviving checkpoint, and a leaf that permanently records the loss of the old committee.
 */
export function refoundedState(
  state: MirrorState,
  network: Network,
): { readonly state: MirrorState; readonly writes: ReadonlyMap<string, Uint8Array> } {
  const { parent, epoch, configurationDigest: configuration } = network;
  const refounded = parent?.at.refounded;
  assert(refounded !== undefined && configuration !== undefined, "administrators refounded it");
  assert(parent?.at.size === state.log.size, "the network continues where the log ends");
  const { timeMs, document } = refounded;
  const { log, writes } = withLeaf(state.log, {
    kind: "refounded",
    epoch,
    configuration,
    timeMs,
    document,
  });
  const initial = withNewIndices(state, network);
  // Hosts may remember different clients of the broadcast beyond the checkpoint, so all begin with none.
  const forgottenMs = hasDatedRule("forgottenNumbersMs", { ...state, tsMs: timeMs }) ? timeMs : 0;
  const clients = { appends: 0, forgottenMs };
  return { writes, state: { ...initial, ...clients, log, membership: emptyMembership } };
}
