import { type Author, assert, type Digest, ok, type Result, toBase64 } from "../base/index.ts";
import { buildNetwork, emptyMembership, lineageOf, type Network } from "../committee/index.ts";
import { faultsTolerated, quorumOf } from "../consensus/index.ts";
import { type MirrorState, withLeaf } from "../mirror/index.ts";
import type { SplitGroup } from "./split-document.ts";

/**
 * Returns the network that a group forms after a split. Its fault budget follows from its own size. Up to the common
 * checkpoint, its history stays that of the parent.
 */
export function networkAfterSplit(parent: Network, split: SplitGroup): Result<Network> {
  const members = split.members.flatMap((author) => parent.configuration.members[author] ?? []);
  const n = members.length;
  assert(n === split.members.length, "every member is a writer of the parent");
  const faults = { n, f: faultsTolerated(n), c: 0, k: 0 };
  assert(new Set(split.members).size === split.members.length, "no member counts twice");
  assert(2 * quorumOf(faults) > n + faults.f, "two quorums share a correct writer");
  const { algorithm } = parent.consensus.configured;
  const configured = algorithm.configureFraction(faults);
  if (!configured.ok) return configured;
  const { genesis, algorithms } = parent;
  const { administrators, threshold, lengthMs } = parent.configuration;
  const { parameters } = configured.value;
  const consensus = { algorithm: algorithm.name, parameters };
  const governance = { administrators, threshold, lengthMs };
  const configuration = { epoch: 0, faults, consensus, members, ...governance };
  const { group, plan } = split;
  const startMs = plan.parent.tsMs;
  const origin = { network: parent, at: plan.parent };
  const fields = { genesis, group, startMs, algorithms, configuration, parent: origin };
  return ok(buildNetwork(fields, configured.value));
}

/** A group that split off. */
export interface GroupRow {
  readonly group: string;
  readonly parent: string;
  readonly size: number;
  readonly height: number;
  readonly members: readonly { readonly name: string; readonly http: string }[];
  /** The founding document, base64. */
  readonly wire: string;
}

/** Describes the founding document of a group for users. `parent` is the network from which the group split. */
export function describeGroup(
  { group, plan, members, wire }: SplitGroup,
  parent: Network,
): GroupRow {
  return {
    group,
    parent: plan.parent.group,
    size: plan.parent.size,
    height: plan.parent.height,
    members: members.flatMap((author) => {
      const writer = parent.writers[author];
      return writer === undefined ? [] : [{ name: writer.name, http: writer.http }];
    }),
    wire: toBase64(wire),
  };
}

/** Groups whose publishers' records are valid in a network: its own group and those that it split from. */
export function groupsOf(network: Network): ReadonlySet<Digest> {
  return new Set(lineageOf(network).map(({ group }) => group));
}

/**
 * Returns the replicated state with which a group begins after a split: the state at the common checkpoint, and a log
 * leaf that names the members. Updates not yet published stay pending, and members report anew which ones they hold.
 */
export function stateAfterSplit(
  state: MirrorState,
  network: Network,
): { readonly state: MirrorState; readonly writes: ReadonlyMap<string, Uint8Array> } {
  assert(state.log.size === network.parent?.at.size, "the group begins at the common checkpoint");
  assert(network.epoch === 0, "a new group counts its epochs from 0");
  const { log, writes } = withLeaf(state.log, {
    kind: "split",
    group: network.group,
    members: network.writers.map(({ nodeKey }) => nodeKey),
  });
  const pending = new Map(
    [...state.pending].map(([id, { signatureWait: _, ...update }]) => [
      id,
      { ...update, heldBy: new Set<Author>() },
    ]),
  );
  const { index: commit } = state.commit;
  return {
    writes,
    state: {
      ...state,
      commit: { index: commit, digest: network.consensus.genesisDigest },
      log,
      pending,
      opinions: new Map(),
      convicted: new Set(),
      readerProofs: new Map(),
      // Changes planned for the old group's committee do not apply to the new one.
      membership: emptyMembership,
      // After the checkpoint, members may remember different broadcast clients. The new group starts without any.
      appends: 0,
      forgottenMs: 0,
      // The shareholders of their keys are now in two groups.
      embargoes: new Map(),
      // Neither group has a quorum of the shareholders.
      thresholdKeys: new Map(),
      signings: new Map(),
      // The announcements were signed for the old group.
      shareKeys: new Map(),
    },
  };
}
