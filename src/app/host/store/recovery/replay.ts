import {
  assert,
  CodedError,
  defined,
  equalBytes,
  unsupportedProtocol,
} from "../../../../core/base/index.ts";
import type { Network, NetworkParent } from "../../../../core/committee/index.ts";
import { rootOf, type Verifier } from "../../../../core/crypto/index.ts";
import {
  type EncodedChanges,
  encodeState,
  type MirrorState,
  stateKeys,
} from "../../../../core/mirror/index.ts";
import {
  Executor,
  type ExecutorEffect,
  initialState,
  mirrorConfigOf,
  successorState,
} from "../../../../core/replica/index.ts";
import type { StateStore } from "../../../../io/ports/index.ts";
import { isVoidRefounding, stateAtRefounding } from "../epochs/epoch-end.ts";
import { isSameGroupEpoch } from "../epochs/group-epoch.ts";
import { splitWrites } from "../epochs/split-writes.ts";
import { removeReplicated, restoreSnapshot } from "../epochs/state-transfer.ts";
import type { EpochSnapshot, GroupSnapshot } from "../epochs/stored-snapshots.ts";
import type { HostStore } from "../host-store.ts";
import { logKeys, logSpaces } from "../keys.ts";
import { readChangeList } from "../read-change-list.ts";
import { readMirrorState } from "../stored-state.ts";

/** Batches read at a time. */
const batchesPerRead = 100;

/** The checkpoint at which an epoch ends. */
type EpochEnd = NetworkParent["at"];

/** The starting point from which this host can replay its own batches up to the end of an epoch. */
interface ReplayPlan {
  /** Consecutive epochs. The last one ends at the target checkpoint. */
  readonly epochs: readonly Network[];
  /** The snapshot with which the first of them began; `undefined` for the initial state of the genesis. */
  readonly snapshot: EpochSnapshot | undefined;
}

/**
 * Returns the shortest replay for which this host has all data. A host that crashed just after an epoch began has no
 * snapshot for that epoch, but still has the one for the previous epoch. A group that began with a split starts from
 * its parent's.
 */
export function planReplay(
  store: HostStore,
  target: {
    readonly lineage: readonly Network[];
    readonly at: EpochEnd;
    readonly snapshots: readonly GroupSnapshot[];
  },
): ReplayPlan | undefined {
  const { lineage, at, snapshots } = target;
  for (let i = lineage.length - 1; i >= 0; i--) {
    const network = lineage[i] as Network;
    const { parent } = network;
    const named = snapshots.find((snapshot) => isSameGroupEpoch(snapshot, network));
    if (parent !== undefined && named === undefined) continue;
    const after = parent?.at.commit.index ?? 0;
    return hasBatches(store, after, at) ? { epochs: lineage.slice(i), snapshot: named } : undefined;
  }
  return undefined;
}

function hasBatches({ batches }: HostStore, after: number, { commit }: EpochEnd): boolean {
  for (let index = after + 1; index <= commit.index; index++) if (!batches.has(index)) return false;
  return true;
}

/**
 * Executes the epochs of a replay plan again, and returns the final state. After a crash it starts over.
 */
export async function replayEpochs(
  store: HostStore,
  {
    epochs,
    snapshot,
    at,
    verifier,
  }: ReplayPlan & { readonly at: EpochEnd; readonly verifier: Verifier },
): Promise<MirrorState> {
  const { state } = store;
  state.write([[logKeys.rewinding, new Uint8Array(1)]]);
  await state.flushed();
  let ended: MirrorState | undefined;
  if (snapshot === undefined) await removeReplicated(state);
  else
    ended = (
      await restoreSnapshot(store, {
        snapshot,
        newest: defined(epochs[0], "a replay plan has an epoch"),
      })
    ).ended;
  for (const [i, network] of epochs.entries()) {
    const next = epochs[i + 1]?.parent?.at;
    state.write(epochStartWrites(state, network, ended), [
      [stateKeys.certifiedState, undefined],
      // A restart during the replay needs nothing from the write-ahead log, whose newest batches do not follow this
      // state.
      [logKeys.replayFrom, state.get(logKeys.logEnd)],
    ]);
    await state.flushed();
    ended =
      ended !== undefined && isVoidRefounding(network, next ?? at)
        ? stateAtRefounding(ended, network)
        : await replayEpoch(store, network, next ?? at, verifier);
  }
  assert(ended !== undefined, "a replay plan has an epoch");
  state.write([
    [stateKeys.certifiedState, encodeState(ended)],
    [logKeys.rewinding, undefined],
  ]);
  await state.flushed();
  return ended;
}

/** Returns the writes that begin an epoch, given the final state of the previous one. */
function epochStartWrites(
  state: StateStore,
  network: Network,
  ended: MirrorState | undefined,
): readonly (readonly [string, Uint8Array | undefined])[] {
  if (ended === undefined) return [[stateKeys.mirror, encodeState(initialState(network))]];
  const { parent, group } = network;
  if (parent?.network.group === group && parent.at.refounded === undefined)
    return [[stateKeys.mirror, encodeState(successorState(ended, network))]];
  state.write([[stateKeys.certifiedState, encodeState(ended)]]);
  // The epoch's batches are already stored, and are executed next.
  const isBatch = (key: string): boolean =>
    [logSpaces.batch, logSpaces.certificate].some((space) => key.startsWith(`${space}/`));
  // The snapshots that the state names now are those of the last group.
  const snapshotKeys: readonly string[] = [
    logKeys.snapshot,
    logKeys.unconfirmedSnapshot,
    logKeys.inheritedSnapshot,
    logKeys.inheritedGroup,
  ];
  return splitWrites(state, network).filter(
    ([key]) => !isBatch(key) && !snapshotKeys.includes(key),
  );
}

/** Executes the batches of an epoch up to the checkpoint `at`. Returns the state at that checkpoint. */
async function replayEpoch(
  store: HostStore,
  network: Network,
  at: EpochEnd,
  verifier: Verifier,
): Promise<MirrorState> {
  const { state, blobs } = store;
  const lists = new Map<string, EncodedChanges>();
  const executor = new Executor(
    defined(readMirrorState(store.state), "the epoch's initial state was just written"),
    mirrorConfigOf(network, verifier),
    {
      get: (key) => state.get(key),
      changes: (digest) => lists.get(digest),
      knownSkips: (commit) => store.skips.at(commit),
    },
  );
  const unsupported = unsupportedProtocol(executor.state);
  if (unsupported !== undefined) throw new CodedError(unsupported.code, unsupported.detail);
  const perform = async (effects: readonly ExecutorEffect[]): Promise<void> => {
    const writes = effects.flatMap((effect) => (effect.type === "state" ? [effect.writes] : []));
    // In one batch, so that a restart can continue from here.
    state.write(...writes, [[stateKeys.mirror, encodeState(executor.state)]]);
    executor.written();
    const needed = effects.find((effect) => effect.type === "changes-needed");
    const list = needed?.changes.digest;
    if (list !== undefined) lists.set(list, await readChangeList(blobs, list, executor.state));
    await state.drained();
    const isPaused = effects.some(({ type }) => type === "execution-paused");
    if (list !== undefined || isPaused) await perform(executor.run());
  };
  for (;;) {
    const { index } = executor.state.commit;
    if (index >= at.commit.index) break;
    const until = Math.min(at.commit.index, index + batchesPerRead);
    const batches = await store.batches.batches(index, until);
    assert(batches.length > 0, "all batches up to the checkpoint are stored");
    for (const batch of batches) {
      await perform(executor.accept(batch));
      lists.clear();
    }
    await state.flushed();
  }
  const { log } = executor.state;
  const isAtCheckpoint = log.size === at.size && equalBytes(rootOf(log), at.root);
  assert(isAtCheckpoint, "the same batches lead to the checkpoint that a quorum cosigned");
  return executor.state;
}
