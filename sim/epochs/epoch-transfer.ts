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
import type { EpochNode } from "./epoch-realm.ts";

/** The answer to a follower: news, or the hops that lead out of its epoch. */
export type Told =
  | { readonly kind: "news"; readonly range: BatchRange; readonly note: string | undefined }
  | { readonly kind: "hops"; readonly hops: readonly Uint8Array[] }
  | { readonly kind: "nothing" };

/** Returns the answer of a host to a follower. */
export async function tellOf(
  host: EpochNode,
  asked: Parameters<typeof followerEpochFault>[1],
): Promise<Told> {
  const { store, life, isUp, stage } = host;
  if (store === undefined || !isUp || stage === undefined) return { kind: "nothing" };
  const { network } = stage;
  if (followerEpochFault(network, asked) !== undefined)
    return { kind: "hops", hops: [...readHops(host.state, network, asked.known)] };
  const range = await store.batches.range(asked.commit);
  if (life !== host.life) return { kind: "nothing" };
  const isOwn = asked.epoch === network.epoch;
  return { kind: "news", range, note: isOwn ? host.head?.note : undefined };
}

/** A follower that is more batches behind than this starts from a snapshot. */
const replayMax = 30;

/** Returns the snapshot that a host offers to a follower: one that a quorum named, if the follower is far behind it. */
export function snapshotFor(host: EpochNode, follower: EpochNode): EpochSnapshot | undefined {
  const { state } = host;
  const here = readUnconfirmedSnapshot(state) ?? readOfferedSnapshot(state);
  const size = host.head?.due.size ?? 0;
  const named = here && certifiedSnapshotRecord(state, { epoch: here.epoch, size });
  if (host.store === undefined || here === undefined || named?.digest !== here.digest)
    return undefined;
  const { newest } = defined(follower.stage, "it runs");
  const at = epochOf(newest, here.epoch)?.parent?.at.commit.index ?? 0;
  return at > (follower.follower?.lastCommit.index ?? 0) + replayMax ? here : undefined;
}

/** Copies all pieces of a snapshot, as state transfer does. Returns false if one is missing. */
export async function copySnapshot(
  named: EpochSnapshot,
  from: HostStore,
  to: HostStore,
): Promise<boolean> {
  const list = await readPieceList(from.snapshots, named);
  for (const piece of [named, ...(list.ok ? list.value.pieces : [])]) {
    const bytes = await from.snapshots.read(piece);
    if (bytes === undefined) return false;
    await to.snapshots.put(piece, bytes);
  }
  return true;
}

/** Stores the hops that a host accepts. Returns the newest network to which they lead. */
export function keepWay(host: EpochNode, hops: readonly Uint8Array[]): Network {
  const { state, head, stage } = host;
  const { verifier } = host.world;
  let { newest } = defined(stage, "it runs");
  for (const wire of hops) {
    const next = verifyHop({ network: newest, verifier }, wire);
    if (!next.ok || isRefoundingRefused(next.value, { state, note: head?.note, verifier })) break;
    storeHop(state, newest, wire);
    newest = next.value;
  }
  return newest;
}
