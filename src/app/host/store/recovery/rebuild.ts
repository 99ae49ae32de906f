import { join } from "node:path";
import { bigEndian, defined, fail, ok, type Result } from "../../../../core/base/index.ts";
import { epochOf, lineageOf } from "../../../../core/committee/index.ts";
import {
  encodeState,
  keySpaces,
  type MirrorState,
  stateKeys,
} from "../../../../core/mirror/index.ts";
import type { Trust } from "../../../../core/proof/index.ts";
import {
  BlobError,
  isLogCorruption,
  type StateStore,
  StorageError,
} from "../../../../io/ports/index.ts";
import { epochSpans, followStoredHops } from "../epochs/epoch-end.ts";
import { type EpochTrailData, trailDirectoryName } from "../epochs/epoch-trail.ts";
import { encodeGroupEpoch, isSameGroupEpoch } from "../epochs/group-epoch.ts";
import { removeReplicated, restoreSnapshot } from "../epochs/state-transfer.ts";
import {
  type GroupSnapshot,
  hasHistory,
  inheritedWrites,
  snapshotWrites,
} from "../epochs/stored-snapshots.ts";
import type { HostStore } from "../host-store.ts";
import { logKeys } from "../keys.ts";
import { removeKeys } from "../remove-keys.ts";
import { identifySnapshots } from "./identify-snapshots.ts";
import { indexHistory } from "./index-history.ts";
import { planReplay, replayEpochs } from "./replay.ts";

/** In a smaller committee, the other writers do not form a quorum. */
export const writersToRecoverMin = 3;

/** Describes a host whose state may be lost. `network` is that of its genesis. */
interface RebuildOptions extends Trust {
  readonly directory: string;
  /**
   * The last epoch in which the host signed and its number of writers, from the keys directory; `undefined` in the
   * first epoch.
   */
  readonly signed: { readonly epoch: number; readonly writers: number | undefined } | undefined;
  readonly onBegin?: (epoch: number) => void;
}

/**
 * Rebuilds a lost state from the host's own disk. In the first epoch, replaying the write-ahead log does all the work.
 * In later epochs, the rebuilt state ends where the host's last epoch began, and the host re-enters that epoch with its
 * log and its guard.
 *
 * Returns that epoch; `undefined` in the first epoch, and if the state exists. Only the last write binds the state to
 * an epoch, so after a crash everything runs again. Error code: INCOMPLETE, after which the state is empty. Throws
 * STORAGE_*.
 */
export async function rebuildState(
  store: HostStore,
  options: RebuildOptions,
): Promise<Result<number> | undefined> {
  if (store.stage !== undefined) return undefined;
  const trail = await store.trail.read();
  const contests = [...trail.entries].filter(([key]) => !key.startsWith(`${keySpaces.hop}/`));
  store.state.write(contests, [[logKeys.restoring, new Uint8Array(1)]]);
  for await (const _ of store.blobs.all()) {
    store.state.write([[stateKeys.directoriesLost, new Uint8Array(1)]]);
    break;
  }
  const isEmpty = store.log.end.segment === 0 && store.log.end.offset === 0;
  const rebuilt =
    isEmpty && trail.entered.length === 0
      ? undefined
      : await rebuildFromTrail(trail, store, options);
  if (rebuilt?.ok !== false) return rebuilt;
  await clear(store.state);
  if (mayFollowOthers(trail, options)) return rebuilt;
  // Following other hosts would void the trail and the guard, and the missing data may only be on an unmounted disk.
  throw new StorageError(
    "STORAGE_STATE_CORRUPT",
    `cannot rebuild the state from this disk: ${rebuilt.error.detail}; too few other writers exist to recover from them: restore the missing files, or replace the new state by the old one; to start without ever signing again, move ${options.directory} away`,
  );
}

/** False for a host that still belongs to a committee too small to recover from. */
function mayFollowOthers({ entered }: EpochTrailData, { signed }: RebuildOptions): boolean {
  if (signed?.writers === undefined || signed.writers >= writersToRecoverMin) return true;
  return (entered.at(-1)?.epoch ?? 0) > signed.epoch;
}

/** Rebuilds up to the last epoch of the trail. The first epoch needs only the write-ahead log. */
async function rebuildFromTrail(
  trail: EpochTrailData,
  store: HostStore,
  options: RebuildOptions,
): Promise<Result<number> | undefined> {
  const last = trail.entered.at(-1);
  const epoch = last?.group === options.network.group ? last.epoch : 0;
  const network = epochOf(followStoredHops(trailAsStore(trail), options), epoch);
  if (network === undefined || epoch < (options.signed?.epoch ?? 0))
    return fail(
      "INCOMPLETE",
      `${join(options.directory, trailDirectoryName)} is damaged, missing or old`,
    );
  if (epoch === 0) return undefined;
  options.onBegin?.(epoch);
  return rebuild(store, { ...options, network }, trail).catch(asFault);
}

function trailAsStore({ entries }: EpochTrailData): Pick<StateStore, "range"> {
  const sorted = [...entries].sort(([a], [b]) => (a < b ? -1 : 1));
  return { range: ({ start, end }) => sorted.filter(([key]) => key >= start && key < end) };
}

/**
 * Other hosts can supply missing or damaged data, so those errors become faults. A failing disk remains an exception.
 */
function asFault(error: unknown): Result<never> {
  const isBroken = error instanceof StorageError && error.code === "STORAGE_SNAPSHOT_BROKEN";
  if (isBroken) return fail("INCOMPLETE", "a snapshot does not match the end of its epoch");
  if (error instanceof BlobError) return fail("INCOMPLETE", error.message);
  throw error;
}

async function rebuild(
  store: HostStore,
  trust: Trust,
  trail: EpochTrailData,
): Promise<Result<number>> {
  const { network } = trust;
  const { network: previous } = defined(network.parent, "it is not the first epoch");
  store.batches.setEpochSpans(epochSpans(network));
  const gap = await indexHistory(store, network, trail.entered);
  const snapshots = await identifySnapshots(store.snapshots, network);
  const ended = await restoreEpochEnd(store, trust, snapshots);
  if (ended === undefined)
    return fail(
      "INCOMPLETE",
      `this disk has neither a snapshot nor the batches that lead to epoch ${network.epoch}`,
    );
  const own = snapshots.filter(({ group }) => group === network.group);
  const registered = [
    ...(await snapshotWrites(store, own, network.epoch)),
    ...inheritedWrites(snapshots.find(({ group }) => group !== network.group)),
  ];
  // No checkpoint is restored, because clients would get an old state as the newest.
  store.state.write(trail.entries, registered, [
    [stateKeys.mirror, encodeState(ended)],
    [stateKeys.firstHeight, bigEndian(ended.height, 6)],
    [logKeys.past, gap === undefined ? undefined : bigEndian(gap, 6)],
    [logKeys.rewinding, undefined],
    [logKeys.group, encodeGroupEpoch(previous)],
  ]);
  await store.state.flushed();
  return ok(network.epoch);
}

/**
 * Restores the replicated entries to the end of the previous epoch, and returns the state there. A refounded epoch has
 * no snapshot, nor does one in which the host stopped immediately. In those cases the batches since an older snapshot
 * are replayed.
 */
async function restoreEpochEnd(
  store: HostStore,
  { network, verifier }: Trust,
  snapshots: readonly GroupSnapshot[],
): Promise<MirrorState | undefined> {
  const { at, network: previous } = defined(network.parent, "it is not the first epoch");
  const whole: GroupSnapshot[] = [];
  for (const one of snapshots) if (await hasHistory(store.snapshots, one)) whole.push(one);
  // A longer replay is better than a loss of history.
  for (const usable of [whole, snapshots]) {
    const snapshot = usable.find((one) => isSameGroupEpoch(one, network));
    if (snapshot !== undefined)
      return (await restoreSnapshot(store, { snapshot, newest: network })).ended;
    const plan = planReplay(store, { lineage: lineageOf(previous), at, snapshots: usable });
    const ended =
      plan &&
      (await replayEpochs(store, { ...plan, at, verifier }).catch((error: unknown) => {
        const isDamage = error instanceof BlobError || isLogCorruption(error);
        if (!isDamage || usable.length === snapshots.length) throw error;
      }));
    if (ended !== undefined) return ended;
  }
  return undefined;
}

/** Removes what a failed rebuild wrote. The blob index stays. */
async function clear(state: StateStore): Promise<void> {
  await removeReplicated(state);
  await removeKeys(state, { start: logKeys.batch(0), end: logKeys.batch(2 ** 47) });
  const keys = [stateKeys.mirror, stateKeys.certifiedState, logKeys.rewinding];
  state.write(keys.map((key) => [key, undefined]));
}
