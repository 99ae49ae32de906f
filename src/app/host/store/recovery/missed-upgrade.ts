import { protocolVersions, readBigEndian } from "../../../../core/base/index.ts";
import { firstEpochOf, type Network } from "../../../../core/committee/index.ts";
import { type AcceptedBatch, messagesOf } from "../../../../core/consensus/index.ts";
import {
  decide,
  type MirrorState,
  messageKinds,
  nodeKeysOf,
  readChange,
  type SignedChange,
  stateKeys,
} from "../../../../core/mirror/index.ts";
import type { Trust } from "../../../../core/proof/index.ts";
import type { HostStore } from "../host-store.ts";
import { logKeys } from "../keys.ts";
import { readMirrorState } from "../stored-state.ts";

/**
 * Whether a release before 0.3.0 executed an upgrade change on this host. Those releases ignore it, so the state has
 * diverged from the network's and must be rebuilt. The store must already be recovered in `network`.
 */
export async function hasMissedUpgrade(store: HostStore, trust: Trust): Promise<boolean> {
  const state = readMirrorState(store.state);
  if (state?.protocol !== protocolVersions.oldest) return false;
  for await (const batch of suspectBatches(store, state, trust.network))
    for (const signed of findUpgrades(batch, trust.network)) {
      if (store.state.get(stateKeys.update(signed.id)) !== undefined) continue;
      if (hasEffect(signed, { ...state, tsMs: batch.tsMs }, trust)) return true;
    }
  return false;
}

/** Yields the batches that an earlier release may have executed wrongly, newest first. */
async function* suspectBatches(
  store: HostStore,
  state: MirrorState,
  network: Network,
): AsyncGenerator<AcceptedBatch> {
  const checkedUntil = store.state.get(logKeys.upgradesUntil);
  const groupStart = firstEpochOf(network).parent?.at.commit.index ?? 0;
  const after = Math.max(checkedUntil === undefined ? 0 : readBigEndian(checkedUntil), groupStart);
  // An effective upgrade adds a leaf to the transparency log, so this host has no certified checkpoint after a missed
  // one.
  const sinceMs = readMirrorState(store.state, stateKeys.certifiedState)?.tsMs ?? 0;
  for (let index = state.commit.index; index > after; index--) {
    const batch = await store.batches.batch(index);
    if (batch === undefined || batch.tsMs < sinceMs) return;
    yield batch;
  }
}

function findUpgrades({ payloads }: AcceptedBatch, { group }: Network): readonly SignedChange[] {
  return payloads
    .flatMap(({ segments }) => segments.filter(({ kind }) => kind === messageKinds.change))
    .flatMap((segment) => [...messagesOf(segment)])
    .flatMap((wire) => {
      const decoded = readChange(wire, group);
      return decoded.ok && decoded.value.record.change.kind === "upgrade" ? [decoded.value] : [];
    });
}

/** Whether a change would alter a state. False if the state already contains it, or if all hosts ignore it. */
function hasEffect(
  signed: SignedChange,
  state: MirrorState,
  { network, verifier }: Trust,
): boolean {
  const { group, configuration, algorithms, startMs } = network;
  const { membership, tsMs, protocol } = state;
  const convicted = nodeKeysOf(state.convicted, configuration);
  const view = { group, configuration, algorithms, startMs, verifier, tsMs, protocol, convicted };
  return decide(membership, signed, view).ok;
}
