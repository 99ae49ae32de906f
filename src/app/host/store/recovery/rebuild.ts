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
import { BlobError, type StateStore, StorageError } from "../../../../io/ports/index.ts";
import { inNewestEpoch, stagesOf } from "../epochs/epoch-end.ts";
import { type Trail, trailName } from "../epochs/epoch-trail.ts";
import {
  type NamedSnapshot,
  removeReplicated,
  restore,
  snapshotWrites,
  wholeSnapshots,
} from "../epochs/state-transfer.ts";
import { stageBytes } from "../epochs/stored-stage.ts";
import type { HostStore } from "../host-store.ts";
import { logKeys } from "../keys.ts";
import { removeKeys } from "../remove-keys.ts";
import { executeAgain, wayTo } from "./execute-again.ts";
import { indexHistory } from "./index-history.ts";

/** In a smaller committee, the others are no quorum. */
const writersToRecover = 3;

/** A host whose state may be lost. `network` is that of its genesis. */
interface Rebuilder extends Trust {
  readonly directory: string;
  /** The last epoch in which it signed and its number of writers, as the keys directory says; `undefined` in the first. */
  readonly signed: { readonly epoch: number; readonly writers: number | undefined } | undefined;
  readonly onBegin?: (epoch: number) => void;
}

/**
 * Prepares a state that was lost, from the host's own disk. In the first epoch, the log does the rest. After it, the
 * data then end where the host's last epoch began, and the host enters that again with its log and its guard.
 *
 * Returns that epoch; `undefined` in the first one, and if the state is there. It is bound to a stage only by the last
 * write, so after a crash all this runs again. Fault: INCOMPLETE, after which the state is empty. Throws STORAGE_*.
 */
export async function rebuildState(
  store: HostStore,
  of: Rebuilder,
): Promise<Result<number> | undefined> {
  if (store.stage !== undefined) return undefined;
  const trail = await store.trail.read();
  const contests = [...trail.entries].filter(([key]) => !key.startsWith(`${keySpaces.hop}/`));
  store.state.write(contests, [[logKeys.restoring, new Uint8Array(1)]]);
  const isEmpty = store.log.end.segment === 0 && store.log.end.offset === 0;
  const rebuilt =
    isEmpty && trail.entered.length === 0 ? undefined : await rebuildAlong(trail, store, of);
  if (rebuilt?.ok !== false) return rebuilt;
  await clear(store.state);
  if (mayFollowOthers(trail, of)) return rebuilt;
  // Following others would void the trail and the guard, and what is missing may be on a disk that is not mounted.
  throw new StorageError(
    "STORAGE_STATE_CORRUPT",
    `cannot rebuild the state from this disk: ${rebuilt.error.detail}; too few other writers exist to recover from them: put back what is missing, or replace the new state by the old one; to start without ever signing again, move ${of.directory} away`,
  );
}

/** False for a host that still belongs to a committee too small to recover from. */
function mayFollowOthers({ entered }: Trail, { signed }: Rebuilder): boolean {
  if (signed?.writers === undefined || signed.writers >= writersToRecover) return true;
  return (entered.at(-1)?.epoch ?? 0) > signed.epoch;
}

/** Rebuilds up to the last epoch of the trail. The first epoch needs nothing but the log. */
async function rebuildAlong(
  trail: Trail,
  store: HostStore,
  of: Rebuilder,
): Promise<Result<number> | undefined> {
  const last = trail.entered.at(-1);
  const epoch = last?.group === of.network.group ? last.epoch : 0;
  const network = epochOf(inNewestEpoch(hopsOf(trail), of), epoch);
  if (network === undefined || epoch < (of.signed?.epoch ?? 0))
    return fail("INCOMPLETE", `${join(of.directory, trailName)} is damaged, missing or old`);
  if (epoch === 0) return undefined;
  of.onBegin?.(epoch);
  return rebuild(store, { ...of, network }, trail).catch(asFault);
}

function hopsOf({ entries }: Trail): Pick<StateStore, "range"> {
  const sorted = [...entries].sort(([a], [b]) => (a < b ? -1 : 1));
  return { range: ({ start, end }) => sorted.filter(([key]) => key >= start && key < end) };
}

/** Other hosts can make up for what is missing or damaged here, but not for a disk that fails. */
function asFault(error: unknown): Result<never> {
  const isBroken = error instanceof StorageError && error.code === "STORAGE_SNAPSHOT_BROKEN";
  if (isBroken) return fail("INCOMPLETE", "a snapshot does not fit the end of its epoch");
  if (error instanceof BlobError) return fail("INCOMPLETE", error.message);
  throw error;
}

async function rebuild(store: HostStore, trust: Trust, trail: Trail): Promise<Result<number>> {
  const { network } = trust;
  const { network: before } = defined(network.parent, "it is not the first epoch");
  store.batches.use(stagesOf(network));
  const gap = await indexHistory(store, network, trail.entered);
  const kept = await wholeSnapshots(store.snapshots, network.epoch);
  const ended = await reachEnd(store, trust, kept);
  if (ended === undefined)
    return fail("INCOMPLETE", `no snapshot and no batches here lead to epoch ${network.epoch}`);
  // No checkpoint is restored: clients would get an old state as the newest.
  store.state.write(trail.entries, snapshotWrites(kept, network.epoch), [
    [stateKeys.mirror, encodeState(ended)],
    [stateKeys.begun, bigEndian(ended.height, 6)],
    [logKeys.past, gap === undefined ? undefined : bigEndian(gap, 6)],
    [logKeys.rewinding, undefined],
    [logKeys.group, stageBytes(before)],
  ]);
  await store.state.flushed();
  return ok(network.epoch);
}

/**
 * Brings the replicated entries to the end of the epoch before, and returns the state there. A refounded epoch has no
 * snapshot, nor has one in which the host stopped at once: the batches since an older one are executed again then.
 */
async function reachEnd(
  store: HostStore,
  { network, verifier }: Trust,
  kept: readonly NamedSnapshot[],
): Promise<MirrorState | undefined> {
  const named = kept.find(({ epoch }) => epoch === network.epoch);
  if (named !== undefined) return (await restore(store, { named, newest: network })).ended;
  const { at, network: before } = defined(network.parent, "it is not the first epoch");
  const way = wayTo(store, { lineage: lineageOf(before), at, kept });
  return way && executeAgain(store, { ...way, at, verifier });
}

/** Removes what a rebuilding wrote. The index of the blobs stays. */
async function clear(state: StateStore): Promise<void> {
  await removeReplicated(state);
  await removeKeys(state, { start: logKeys.batch(0), end: logKeys.batch(2 ** 47) });
  const keys = [stateKeys.mirror, stateKeys.certifiedState, logKeys.rewinding];
  state.write(keys.map((key) => [key, undefined]));
}
