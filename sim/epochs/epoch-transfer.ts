import {
  certifiedSnapshotRecord,
  type EpochSnapshot,
  followerEpochFault,
  type HostStore,
  isRefoundingRefused,
  readHops,
  readOfferedSnapshot,
  readPieceList,
  readUnconfirmedSnapshot,
  storeHop,
} from "../../src/app/host/store/index.ts";
import { defined } from "../../src/core/base/index.ts";
import { epochOf, type Network } from "../../src/core/committee/index.ts";
import type { BatchRange } from "../../src/core/consensus/index.ts";
import { verifyHop } from "../../src/core/proof/index.ts";
import type { EpochNode } from "./epoch-world-context.ts";

/** The response to a follower: new commits, or the epoch-change proofs (hops) that lead out of its epoch. */
export type EpochFollowResponse =
  | { readonly kind: "news"; readonly range: BatchRange; readonly note: string | undefined }
  | { readonly kind: "hops"; readonly hops: readonly Uint8Array[] }
  | { readonly kind: "nothing" };

/** Returns the response of a host to a follower. */
export async function respondToFollower(
  host: EpochNode,
  request: Parameters<typeof followerEpochFault>[1],
): Promise<EpochFollowResponse> {
  const { store, incarnation, isUp, stage } = host;
  if (store === undefined || !isUp || stage === undefined) return { kind: "nothing" };
  const { network } = stage;
  if (followerEpochFault(network, request) !== undefined)
    return { kind: "hops", hops: [...readHops(host.state, network, request.known)] };
  const range = await store.batches.range(request.commit);
  if (incarnation !== host.incarnation) return { kind: "nothing" };
  const isSameEpoch = request.epoch === network.epoch;
  return { kind: "news", range, note: isSameEpoch ? host.head?.note : undefined };
}

/** A follower that is more batches behind than this starts from a snapshot. */
const replayMax = 30;

/**
 * Returns the snapshot that a host offers to a follower: one that a quorum certified, if the follower is far behind it.
 */
export function snapshotFor(host: EpochNode, follower: EpochNode): EpochSnapshot | undefined {
  const { state } = host;
  const local = readUnconfirmedSnapshot(state) ?? readOfferedSnapshot(state);
  const size = host.head?.due.size ?? 0;
  const certified = local && certifiedSnapshotRecord(state, { epoch: local.epoch, size });
  if (host.store === undefined || local === undefined || certified?.digest !== local.digest)
    return undefined;
  const { newest } = defined(follower.stage, "the host is running");
  const snapshotCommit = epochOf(newest, local.epoch)?.parent?.at.commit.index ?? 0;
  return snapshotCommit > (follower.follower?.lastCommit.index ?? 0) + replayMax
    ? local
    : undefined;
}

/** Copies all pieces of a snapshot, as state transfer does. Returns false if one is missing. */
export async function copySnapshot(
  snapshot: EpochSnapshot,
  from: HostStore,
  to: HostStore,
): Promise<boolean> {
  const list = await readPieceList(from.snapshots, snapshot);
  for (const piece of [snapshot, ...(list.ok ? list.value.pieces : [])]) {
    const bytes = await from.snapshots.read(piece);
    if (bytes === undefined) return false;
    await to.snapshots.put(piece, bytes);
  }
  return true;
}

/** Stores the epoch-change proofs that a host accepts. Returns the newest network to which they lead. */
export function storeHops(host: EpochNode, hops: readonly Uint8Array[]): Network {
  const { state, head, stage } = host;
  const { verifier } = host.world;
  let { newest } = defined(stage, "the host is running");
  for (const wire of hops) {
    const next = verifyHop({ network: newest, verifier }, wire);
    if (!next.ok || isRefoundingRefused(next.value, { state, note: head?.note, verifier })) break;
    storeHop(state, newest, wire);
    newest = next.value;
  }
  return newest;
}
