import { defined } from "../../../../core/base/index.ts";
import { lineageOf, type Network } from "../../../../core/committee/index.ts";
import type { Verifier } from "../../../../core/crypto/index.ts";
import { StorageError } from "../../../../io/ports/index.ts";
import { epochSpans, hasReachedEpoch, isVoidRefounding } from "../epochs/epoch-end.ts";
import { isSameGroupEpoch, readGroupEpoch } from "../epochs/group-epoch.ts";
import {
  readInheritedSnapshot,
  readOfferedSnapshot,
  readUnconfirmedSnapshot,
} from "../epochs/stored-snapshots.ts";
import type { HostStore } from "../host-store.ts";
import { logKeys } from "../keys.ts";
import { readMirrorState } from "../stored-state.ts";
import { planReplay, replayEpochs } from "./replay.ts";

/**
 * Undoes what this host executed after the checkpoint from which a refounded network continues. Hosts that outlived the
 * lost committee have often executed more. The host restores its snapshot from the beginning of an epoch, and replays
 * its own batches up to the checkpoint. It then has the same state as a host that never saw more. Returns false if
 * there is nothing to undo. Throws STORAGE_BEFORE_SPLIT if this host lacks the necessary data.
 */
export async function rewind(
  store: HostStore,
  { newest, verifier }: { readonly newest: Network; readonly verifier: Verifier },
): Promise<boolean> {
  const stored = readGroupEpoch(store.state);
  const lineage = lineageOf(newest);
  const index =
    stored === undefined
      ? -1
      : lineage.findIndex((candidate) => isSameGroupEpoch(stored, candidate));
  const network = lineage[index];
  const next = lineage[index + 1];
  const checkpoint = next?.parent?.at;
  if (network === undefined || next === undefined || checkpoint?.refounded === undefined)
    return false;
  const isRewinding = store.state.get(logKeys.rewinding) !== undefined;
  if (!isRewinding && !hasExecutedPast(store, next)) return false;
  store.batches.setEpochSpans(epochSpans(network));
  const own = [readUnconfirmedSnapshot(store.state), readOfferedSnapshot(store.state)];
  const snapshots = [
    ...own.flatMap((snapshot) => (snapshot ? { ...snapshot, group: network.group } : [])),
    ...[readInheritedSnapshot(store.state) ?? []].flat(),
  ];
  const plan = planReplay(store, {
    lineage: lineage.slice(0, index + 1),
    at: checkpoint,
    snapshots,
  });
  if (plan === undefined)
    throw new StorageError(
      "STORAGE_BEFORE_SPLIT",
      `the network continues from leaf ${checkpoint.size}, but this host has executed more and lacks the data to rewind; remove the directories "state" and "log" to follow the network from the beginning`,
    );
  await replayEpochs(store, { ...plan, at: checkpoint, verifier });
  return true;
}

/**
 * Whether this host executed past the checkpoint from which `next` continues. Every change makes the transparency log
 * longer, while batches without content only advance the clock.
 */
function hasExecutedPast(store: HostStore, next: Network): boolean {
  const { at, network } = defined(next.parent, "a refounded epoch has a parent");
  const size = at.size + Number(isVoidRefounding(network, at));
  const state = readMirrorState(store.state);
  if (state === undefined || state.log.size > size) return state !== undefined;
  return state.commit.index > at.commit.index && !hasReachedEpoch(store.state, next);
}
