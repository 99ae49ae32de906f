import { hasRule, type PublicKey, readBigEndian } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import { isKeyLost } from "../../../core/committee/index.ts";
import { readNote } from "../../../core/crypto/index.ts";
import {
  decodeSeal,
  decryptShare,
  findHolder,
  type MirrorState,
  readSharings,
  type Sharings,
  sharingId,
  stateKeys,
} from "../../../core/mirror/index.ts";
import { groupsOf } from "../../../core/split/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";
import { readMirrorState } from "../store/index.ts";
import type { Heads } from "../sync/index.ts";
import { eraseOldKeys, loadBlockKeys } from "./epoch-keys.ts";

import { eraseLeftovers, eraseShare, loadSavedShares, saveShare } from "./saved-shares.ts";

/** Decides when a host erases the keys and shares of earlier epochs. */

/** A host in the newest epoch that it knows. */
interface KeyOwner {
  readonly network: Network;
  readonly role: { readonly state: MirrorState };
  readonly store: { readonly state: StateStore };
  readonly heads: Pick<Heads, "newest">;
  readonly nodeKey: { readonly publicKey: PublicKey };
  readonly keysDirectory: string;
}

/** Whether a checkpoint of this epoch is certified. The committee before it is then no longer needed. */
export function hasCertified({ epoch }: Network, heads: Pick<Heads, "newest">): boolean {
  const note = epoch === 0 ? undefined : heads.newest?.note;
  const read = note === undefined ? undefined : readNote(note);
  return read?.ok === true && read.value.checkpoint.epoch === epoch;
}

/** Order time after which protocol version 1 no longer reverts to a fallback, with a margin; milliseconds. */
const revertMs = 3_600_000;

/** Whether a checkpoint covers the stored sharings. A refounding undoes everything after the last one. */
export function areSharingsCertified({ store, heads }: Pick<KeyOwner, "store" | "heads">): boolean {
  const changed = store.state.get(stateKeys.sharingsChanged);
  return changed === undefined || readBigEndian(changed) <= (heads.newest?.due.commit ?? 0);
}

/** The sharings of all threshold keys. */
function allSharings({ role, store }: KeyOwner): readonly Sharings[] {
  const get = (key: string): Uint8Array | undefined => store.state.get(key);
  return [...role.state.thresholdKeys.keys()].map((name) => readSharings(name, { get }));
}

/** Block keys of earlier epochs whose holders have yet to reshare to the current writers. Their epoch stays open. */
function neededKeys(owner: KeyOwner, sharings: readonly Sharings[]): ReadonlySet<PublicKey> {
  const { network, role, store } = owner;
  // Version 1 reshares from a fallback only with the block key's signature. Later versions need just the saved share.
  const mayRevert =
    !hasRule("shareKeys", role.state) && role.state.tsMs <= network.startMs + revertMs;
  const keySharings = sharings.flatMap(({ current, fallbacks }) => {
    if (current !== undefined && current.epoch !== network.epoch) return [current];
    return mayRevert ? fallbacks : [];
  });
  const embargoSharings = [...role.state.embargoes].flatMap(([id, { epoch, phase }]) => {
    const isClosed = phase === "sealed" || phase === "due";
    const seal = isClosed && epoch < network.epoch && store.state.get(stateKeys.seal(id));
    return seal ? [{ epoch, holders: decodeSeal(seal).holders }] : [];
  });
  const awaited = [...keySharings, ...embargoSharings].filter(
    (shares) => !isKeyLost(network, shares),
  );
  return new Set(awaited.flatMap(({ holders }) => holders.keys));
}

/** Saves this host's shares in the sharings of earlier epochs, and erases those of sharings that are gone. */
async function updateSavedShares(owner: KeyOwner, sharings: readonly Sharings[]): Promise<void> {
  const { keysDirectory, network } = owner;
  const { group, epoch } = network;
  const [saved, keys] = await Promise.all([
    loadSavedShares(keysDirectory),
    loadBlockKeys(keysDirectory),
  ]);
  const all = sharings.flatMap(({ current, fallbacks }) => [current ?? [], fallbacks].flat());
  const needed = new Map(
    all.filter((sharing) => sharing.epoch < epoch).map((sharing) => [sharingId(sharing), sharing]),
  );
  for (const [id, sharing] of needed) {
    const holder = findHolder(sharing.holders.keys, { findBlockKey: (key) => keys.get(key) });
    const share = holder && !saved.has(id) ? decryptShare(sharing, holder) : undefined;
    if (share !== undefined) await saveShare(keysDirectory, id, { ...share, group, epoch });
  }
  for (const [id, share] of saved) {
    // A host that lost its data re-executes earlier epochs, in which it does not know of the sharing yet.
    const isKnown =
      share.group === group ? share.epoch <= epoch : groupsOf(network).has(share.group);
    if (isKnown && !needed.has(id)) await eraseShare(keysDirectory, id);
  }
}

/**
 * The erasure in progress in each directory. Two at once would write the same temporary file. Bound: one per host in
 * the process; removed when the erasure ends.
 */
const running = new Map<string, Promise<unknown>>();
/** The directories whose last erasure failed. Bound: one per host in the process. */
const failing = new Set<string>();

/** Whether the last {@link eraseUnneededKeys} in a directory threw. */
export function hasErasureFailed(keysDirectory: string): boolean {
  return failing.has(keysDirectory);
}

/**
 * Erases the keys and shares of earlier epochs that no resharing needs. Returns the number of erased key files, and whether
 * any writer must still keep a block key. Throws KEY_*, and the errors of the file system.
 */
export function eraseUnneededKeys(
  owner: KeyOwner,
): Promise<{ readonly erased: number; readonly isKeeping: boolean }> {
  const { keysDirectory, network, nodeKey } = owner;
  const erase = async (): ReturnType<typeof eraseUnneededKeys> => {
    if (!areSharingsCertified(owner)) return { erased: 0, isKeeping: true };
    // The state in memory may be a batch ahead of the store.
    const stored = {
      ...owner,
      role: { state: readMirrorState(owner.store.state) ?? owner.role.state },
    };
    const sharings = allSharings(stored);
    const kept = neededKeys(stored, sharings);
    // The state that allows the erasure must survive a crash.
    await owner.store.state.flushed();
    await eraseLeftovers(keysDirectory);
    await updateSavedShares(owner, sharings);
    const erased = await eraseOldKeys(keysDirectory, { network, nodeKey: nodeKey.publicKey, kept });
    failing.delete(keysDirectory);
    return { erased, isKeeping: kept.size > 0 };
  };
  const result = (running.get(keysDirectory) ?? Promise.resolve()).then(erase, erase);
  running.set(keysDirectory, result);
  result.catch(() => failing.add(keysDirectory));
  return result.finally(() => {
    if (running.get(keysDirectory) === result) running.delete(keysDirectory);
  });
}
