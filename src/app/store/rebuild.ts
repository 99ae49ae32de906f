import { bigEndian, defined, fail, ok, type Result } from "../../core/base/index.ts";
import { epochOf, lineageOf } from "../../core/committee/index.ts";
import { encodeState, type MirrorState, stateKeys } from "../../core/mirror/index.ts";
import type { Trust } from "../../core/proof/index.ts";
import { BlobError, type StateStore, StorageError } from "../../io/ports/index.ts";
import { inNewestEpoch, stagesOf } from "./epoch-end.ts";
import type { Trail } from "./epoch-trail.ts";
import { executeAgain, wayTo } from "./execute-again.ts";
import type { HostStore } from "./host-store.ts";
import { indexHistory } from "./index-history.ts";
import { logKeys } from "./keys.ts";
import { isBefore } from "./positions.ts";
import { removeKeys } from "./remove-keys.ts";
import {
  type NamedSnapshot,
  removeReplicated,
  restore,
  snapshotWrites,
  wholeSnapshots,
} from "./state-transfer.ts";
import { stageBytes } from "./stored-stage.ts";

/**
 * Rebuilds a state that was lost after the first epoch, from the host's own disk. Afterwards the data end where the
 * host's last epoch began. The host enters that epoch again with its log and its guard, as after any restart.
 *
 * Returns that epoch, or `undefined` if there is nothing to rebuild. The state is bound to a stage only by the last
 * write, so after a crash all this runs again. Fault: INCOMPLETE, after which the state is empty. Throws STORAGE_*.
 */
export async function rebuildState(
  store: HostStore,
  trust: Trust,
): Promise<Result<number> | undefined> {
  if (store.stage !== undefined) return undefined;
  const trail = await store.trail.read();
  const last = trail.entered.at(-1);
  if (last?.group !== trust.network.group || last.epoch === 0) return undefined;
  const network = epochOf(inNewestEpoch(hopsOf(trail), trust), last.epoch);
  const rebuilt =
    network === undefined || isBefore(store.log.end, last.from)
      ? fail("INCOMPLETE", `the log or the hops end before epoch ${last.epoch}`)
      : await rebuild(store, { ...trust, network }, trail).catch(asFault);
  if (!rebuilt.ok) await clear(store.state);
  return rebuilt;
}

function hopsOf({ hops }: Trail): Pick<StateStore, "range"> {
  const sorted = [...hops].sort(([a], [b]) => (a < b ? -1 : 1));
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
  const { at, network: before } = defined(network.parent, "it is not the first epoch");
  store.batches.use(stagesOf(network));
  const gap = await indexHistory(store, network, trail.entered);
  const kept = await wholeSnapshots(store.snapshots, network.epoch);
  const ended = await reachEnd(store, trust, kept);
  if (ended === undefined)
    return fail("INCOMPLETE", `no snapshot and no batches here lead to epoch ${network.epoch}`);
  store.state.write(trail.hops, snapshotWrites(kept, network.epoch), [
    [stateKeys.mirror, encodeState(ended)],
    [stateKeys.checkpoint(at.size), Buffer.from(at.note)],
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
