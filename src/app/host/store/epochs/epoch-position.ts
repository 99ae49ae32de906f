import { type Author, fail, type PublicKey, type Result } from "../../../../core/base/index.ts";
import { lineageOf, type Network, type NetworkParent } from "../../../../core/committee/index.ts";
import type { Verifier } from "../../../../core/crypto/index.ts";
import { verifyHop } from "../../../../core/proof/index.ts";
import { type StateStore, StorageError } from "../../../../io/ports/index.ts";
import { buildEpochEndHop, followStoredHops, hasReachedEpoch, storeHop } from "./epoch-end.ts";
import { type GroupEpoch, isSameGroupEpoch, readGroupEpoch } from "./group-epoch.ts";

/** The group and epoch in which a host currently runs, and its role there. */
export interface EpochPosition {
  readonly network: Network;
  /** The network in the newest epoch that this host knows. */
  readonly newest: Network;
  /** This host's index among the writers; `undefined` if it only follows. */
  readonly self: Author | undefined;
  /** Where the epoch or group ends for this host; `undefined` for the newest one. */
  readonly until: NetworkParent["at"] | undefined;
}

/** What determines a host's {@link EpochPosition}. */
export interface EpochPositionInputs {
  /** The network of the genesis, after the splits that the operator followed. */
  readonly chosen: Network;
  readonly state: StateStore;
  readonly verifier: Verifier;
  readonly role: "writer" | "reader";
  readonly nodeKey: PublicKey;
}

/**
 * Returns the network in the newest epoch that this host knows. If the stored state is at the end of an epoch, it first
 * stores the hop (epoch-change proof) into the next one.
 */
export function newestKnownNetwork({
  chosen,
  state,
  verifier,
}: Pick<EpochPositionInputs, "chosen" | "state" | "verifier">): Network {
  const newest = followStoredHops(state, { network: chosen, verifier });
  const stored = readGroupEpoch(state);
  if (stored === undefined || !isSameGroupEpoch(stored, newest)) return newest;
  const hop = buildEpochEndHop(state, newest);
  if (hop === undefined) return newest;
  const next = verifyHop({ network: newest, verifier }, hop);
  if (!next.ok)
    throw new StorageError(
      "STORAGE_STATE_CORRUPT",
      `the stored end of epoch ${newest.epoch} does not lead into the next one: ${next.error.detail}`,
    );
  storeHop(state, newest, hop);
  return next.value;
}

/**
 * Determines the epoch position from a host's data. If they have reached the end of an epoch, the host continues in the
 * next one. Otherwise it first follows up to that end, whatever its role.
 */
export function resolveEpochPosition(inputs: EpochPositionInputs): EpochPosition {
  const { state, role, nodeKey } = inputs;
  const newest = newestKnownNetwork(inputs);
  const lineage = lineageOf(newest);
  const stored = readGroupEpoch(state);
  const storedIndex =
    stored === undefined
      ? -1
      : lineage.findIndex((candidate) => isSameGroupEpoch(stored, candidate));
  const isMember = newest.writers.some((writer) => writer.nodeKey === nodeKey);
  // A founder with an empty directory, in a group that began with a split, is rejected later by `HostStore.recover`.
  const isEmptyWriter =
    stored === undefined && role === "writer" && isMember && newest.parent !== undefined;
  const index = isEmptyWriter && newest.epoch === 0 ? lineage.length - 1 : Math.max(0, storedIndex);
  const next = lineage[index + 1];
  const currentIndex = next !== undefined && hasReachedEpoch(state, next) ? index + 1 : index;
  const network = lineage[currentIndex] ?? newest;
  const member = network.writers.find((writer) => writer.nodeKey === nodeKey)?.index;
  const self = network === newest && role === "writer" ? member : undefined;
  return { network, newest, self, until: lineage[currentIndex + 1]?.parent?.at };
}

/** Whether the data have reached the end of this epoch, so that it has no more batches to follow. */
export function isEpochFinished(
  state: StateStore,
  { network, newest }: Pick<EpochPosition, "network" | "newest">,
): boolean {
  const lineage = lineageOf(newest);
  const next = lineage[lineage.findIndex((candidate) => isSameGroupEpoch(candidate, network)) + 1];
  return next !== undefined && next !== network && hasReachedEpoch(state, next);
}

/** The position of a follower: its group and epoch, the newest epoch that it knows, and its last batch. */
export interface FollowerEpochPosition {
  readonly group: GroupEpoch["group"];
  readonly epoch: number;
  readonly known: number;
  readonly commit: number;
}

/**
 * Returns a fault if a follower must learn what happened to its group or epoch before a host of this network can serve
 * it. Error codes: OTHER_GROUP, OTHER_EPOCH.
 */
export function followerEpochFault(
  network: Network,
  follower: FollowerEpochPosition,
): Result<never> | undefined {
  const { group, epoch, known, commit } = follower;
  const lineage = lineageOf(network);
  const index = lineage.findIndex((candidate) => isSameGroupEpoch(follower, candidate));
  const isSameGroup = group === network.group;
  if (index < 0 && isSameGroup)
    return fail("OTHER_EPOCH", `this host is in epoch ${network.epoch}, not in ${epoch}`);
  const next = lineage[index + 1];
  const isBeforeEnd =
    index >= 0 && commit < (next?.parent?.at.commit.index ?? Number.POSITIVE_INFINITY);
  const knowsEnd = next?.group !== group || known > epoch;
  if (isBeforeEnd && knowsEnd) return undefined;
  return isSameGroup || next?.group === group
    ? fail("OTHER_EPOCH", `epoch ${epoch} has ended; see /.smalti/epochs`)
    : fail(
        "OTHER_GROUP",
        "this host follows another group; see /.smalti/splits.json for what happened to your group",
      );
}
