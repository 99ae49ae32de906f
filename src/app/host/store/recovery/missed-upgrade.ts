import { protocolVersions, readBigEndian } from "../../../../core/base/index.ts";
import { firstEpochOf, type Network } from "../../../../core/committee/index.ts";
import { type AcceptedBatch, messagesOf } from "../../../../core/consensus/index.ts";
import {
  decide,
  keysOf,
  type MirrorState,
  messageKinds,
  readChange,
  type SignedChange,
  stateKeys,
} from "../../../../core/mirror/index.ts";
import type { Trust } from "../../../../core/proof/index.ts";
import type { HostStore } from "../host-store.ts";
import { logKeys } from "../keys.ts";
import { stateIn } from "../stored-state.ts";

/**
 * Whether a release before 0.3.0 executed an upgrade change here. Those releases ignore it, so the state is not the
 * network's, and must be rebuilt. The store must be recovered in `network`.
 */
export async function hasMissedUpgrade(store: HostStore, trust: Trust): Promise<boolean> {
  const state = stateIn(store.state);
  if (state?.protocol !== protocolVersions.oldest) return false;
  for await (const batch of suspectBatches(store, state, trust.network))
    for (const signed of upgradesIn(batch, trust.network)) {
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
  const checked = store.state.get(logKeys.upgradesUntil);
  const groupStart = firstEpochOf(network).parent?.at.commit.index ?? 0;
  const after = Math.max(checked === undefined ? 0 : readBigEndian(checked), groupStart);
  // An upgrade with any effect adds a leaf to the log, so no checkpoint after a missed one is certified here.
  const sinceMs = stateIn(store.state, stateKeys.certifiedState)?.tsMs ?? 0;
  for (let index = state.commit.index; index > after; index--) {
    const batch = await store.batches.batch(index);
    if (batch === undefined || batch.tsMs < sinceMs) return;
    yield batch;
  }
}

function upgradesIn({ payloads }: AcceptedBatch, { group }: Network): readonly SignedChange[] {
  return payloads
    .flatMap(({ segments }) => segments.filter(({ kind }) => kind === messageKinds.change))
    .flatMap((segment) => [...messagesOf(segment)])
    .flatMap((wire) => {
      const read = readChange(wire, group);
      return read.ok && read.value.record.change.kind === "upgrade" ? [read.value] : [];
    });
}

/** Whether a change would alter a state. One that the state contains already does not, nor one that all hosts ignore. */
function hasEffect(
  signed: SignedChange,
  state: MirrorState,
  { network, verifier }: Trust,
): boolean {
  const { group, configuration, algorithms, startMs } = network;
  const { membership, tsMs, protocol } = state;
  const convicted = keysOf(state.convicted, configuration);
  const view = { group, configuration, algorithms, startMs, verifier, tsMs, protocol, convicted };
  return decide(membership, signed, view).ok;
}
