import { assert, defined, equalBytes } from "../../../../core/base/index.ts";
import { lineageOf, type Network } from "../../../../core/committee/index.ts";
import { inclusionProof, rootOf } from "../../../../core/crypto/index.ts";
import {
  encodeState,
  keySpaces,
  type MirrorState,
  padded,
  stateKeys,
} from "../../../../core/mirror/index.ts";
import { encodeHop, type Trust, walkHops } from "../../../../core/proof/index.ts";
import { refoundedState, successorState } from "../../../../core/replica/index.ts";
import { type StateStore, StorageError } from "../../../../io/ports/index.ts";
import { logKeys, logSpaces } from "../keys.ts";
import { readMirrorState } from "../stored-state.ts";

/** The second-to-last leaf of an epoch names the next epoch. The last one is the state, as at every checkpoint. */
const leafFromEnd = 2;

/**
 * Returns the hop (epoch-change proof) out of an epoch, if this host has reached the epoch's end and a quorum certified
 * it.
 */
export function buildEpochEndHop(
  store: StateStore,
  { group, epoch }: Network,
): Uint8Array | undefined {
  const state = readMirrorState(store);
  const next = state?.membership.next;
  if (state === undefined || next === undefined) return undefined;
  const { size } = state.log;
  const note = store.get(stateKeys.checkpoint(size));
  if (note === undefined) return undefined;
  const leafIndex = size - leafFromEnd;
  const leaf = store.get(stateKeys.leaf(leafIndex));
  assert(leaf !== undefined, "the leaves of the transparency log are stored");
  const hashes = inclusionProof(leafIndex, size, (level, index) => {
    const hash = store.get(stateKeys.hash(level, index));
    assert(hash !== undefined, "the hashes of the transparency log are stored");
    return hash;
  });
  const text = Buffer.from(note).toString();
  return encodeHop({ group, epoch, note: text, leafIndex, leaf, hashes, configuration: next });
}

/** Yields the stored hops of a group, oldest first. */
export function* readHops(
  store: Pick<StateStore, "range">,
  { group }: Pick<Network, "group">,
  from = 0,
): Generator<Uint8Array> {
  const range = { start: stateKeys.hop(group, from), end: `${keySpaces.hop}/${group}0` };
  for (const [, wire] of store.range(range)) yield wire;
}

/** Stores the hop out of an epoch. All later epochs are verified through it. */
export function storeHop(
  store: Pick<StateStore, "write">,
  { group, epoch }: Pick<Network, "group" | "epoch">,
  wire: Uint8Array,
): void {
  store.write([[stateKeys.hop(group, epoch), wire]]);
}

/** Returns the network in the newest epoch to which the stored hops lead. */
export function followStoredHops(store: Pick<StateStore, "range">, trust: Trust): Network {
  return walkHops(trust, readHops(store, trust.network, trust.network.epoch));
}

/** Whether the stored state ends exactly where an epoch or group begins, so that this host can continue in it. */
export function hasReachedEpoch(store: StateStore, { parent, group }: Network): boolean {
  if (parent === undefined) return false;
  const { at, network } = parent;
  const isEpochChange = network.group === group && parent.at.refounded === undefined;
  const state = readMirrorState(store, isEpochChange ? stateKeys.mirror : stateKeys.certifiedState);
  if (state === undefined || (isEpochChange && state.membership.next === undefined)) return false;
  return state.log.size === at.size && equalBytes(rootOf(state.log), at.root);
}

/** Whether a refounded epoch ends at the checkpoint at which it began. It then ends with {@link stateAtRefounding}. */
export function isVoidRefounding({ parent }: Network, end: { readonly size: number }): boolean {
  return parent?.at.refounded !== undefined && parent.at.size === end.size;
}

/** The state at the checkpoint of a refounding, as its new committee sees it. The leaf that records the event follows. */
export function stateAtRefounding(certified: MirrorState, network: Network): MirrorState {
  return { ...refoundedState(certified, network).state, log: certified.log };
}

/**
 * Returns the writes that turn the data of an epoch into those of the next one. Throws STORAGE_BEFORE_EPOCH if this
 * host has not reached the end of the previous epoch.
 */
export function successorWrites(
  store: StateStore,
  network: Network,
): (readonly [string, Uint8Array | undefined])[] {
  const state = readMirrorState(store);
  const at = network.parent?.at;
  if (state === undefined || !hasReachedEpoch(store, network))
    throw new StorageError(
      "STORAGE_BEFORE_EPOCH",
      `epoch ${network.epoch} begins at ${at?.size ?? "?"} leaves of the log, but the data of this host end at ${state?.log.size ?? 0}; remove the directories "state" and "log" to follow the network from the beginning`,
    );
  const startState = encodeState(successorState(state, network));
  const voidEntries = [logSpaces.batch, logSpaces.certificate].flatMap((space) => {
    const start = `${space}/${padded(state.commit.index + 1)}`;
    return [...store.range({ start, end: `${space}0` })].map(([key]) => [key, undefined] as const);
  });
  return [
    // Batches that the old committee ordered after its last commit are void.
    ...voidEntries,
    [logKeys.newestCertificate, undefined],
    // If this committee never certifies anything, the network can be refounded from here.
    [stateKeys.certifiedState, startState],
    [stateKeys.mirror, startState],
  ];
}

/** Returns the write that stores the checkpoint with which an epoch or group begins. Clients get it until the next one. */
export function firstCheckpointWrite({ parent }: Network): readonly [string, Uint8Array] {
  const { size, note } = defined(parent, "it is not the first epoch").at;
  return [stateKeys.checkpoint(size), Buffer.from(note)];
}

/**
 * Returns one span for each epoch and group in a network's history: the index of its last batch, and the protocol that
 * decodes its batches.
 */
export function epochSpans(
  network: Network,
): readonly { readonly last: number; readonly protocol: Network["consensus"] }[] {
  const lineage = lineageOf(network);
  return lineage.map(({ consensus: protocol }, i) => ({
    last: lineage[i + 1]?.parent?.at.commit.index ?? Number.POSITIVE_INFINITY,
    protocol,
  }));
}

/** Returns the protocol that decodes the batch at an index. */
export function protocolAt(
  spans: ReturnType<typeof epochSpans>,
  index: number,
): Network["consensus"] {
  const span = spans.find(({ last }) => index <= last);
  return defined(span, "the last epoch span has no end").protocol;
}
