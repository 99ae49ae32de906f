import {
  bigEndian,
  defined,
  equalBytes,
  hasRule,
  type Result,
  readBigEndian,
} from "../../../../core/base/index.ts";
import type { Network } from "../../../../core/committee/index.ts";
import { rootOf } from "../../../../core/crypto/index.ts";
import {
  decodeConviction,
  decodeOutcome,
  decodeSnapshotRecord,
  decodeTimeReset,
  encodeState,
  keySpaces,
  type MirrorState,
  padded,
  stateKeys,
} from "../../../../core/mirror/index.ts";
import { refoundedState } from "../../../../core/replica/index.ts";
import { stateAfterSplit } from "../../../../core/split/index.ts";
import { type StateStore, StorageError } from "../../../../io/ports/index.ts";
import { logKeys, logSpaces } from "../keys.ts";
import { readMirrorState } from "../stored-state.ts";
import { stateAtRefounding } from "./epoch-end.ts";
import { inheritSnapshotWrites } from "./stored-snapshots.ts";

type Writes = (readonly [string, Uint8Array | undefined])[];

/**
 * Returns the writes that turn the data of a network into those of a group that split from it, or of the refounded
 * network. They restore the state at the common checkpoint, add the leaf that records the event, and remove everything
 * later. Throws STORAGE_BEFORE_SPLIT if the state at the checkpoint is not stored.
 */
export function splitWrites(store: StateStore, network: Network): Writes {
  const certified = readMirrorState(store, stateKeys.certifiedState);
  const at = network.parent?.at;
  const isAtCheckpoint =
    certified !== undefined &&
    certified.log.size === at?.size &&
    equalBytes(rootOf(certified.log), at.root);
  if (!isAtCheckpoint)
    throw new StorageError(
      "STORAGE_BEFORE_SPLIT",
      `the group begins at ${at?.size ?? "?"} leaves of the log, but the newest certified state of this host has ${certified?.log.size ?? 0}; remove the directories "state" and "log" to follow the group from the beginning, as a reader`,
    );
  const isRefounded = at.refounded !== undefined;
  const begin = isRefounded ? refoundedState : stateAfterSplit;
  const { state, writes } = begin(certified, network);
  return [
    ...[...keysToRemove(store, certified, isRefounded)].map((key) => [key, undefined] as const),
    ...writes,
    [stateKeys.mirror, encodeState(state)],
    // If this committee never certifies anything, the network can be refounded again from the same checkpoint.
    ...(isRefounded
      ? [[stateKeys.certifiedState, encodeState(stateAtRefounding(certified, network))] as const]
      : []),
    [logKeys.newestCertificate, undefined],
    // New hosts of a refounded network begin with a snapshot of an earlier epoch.
    ...(isRefounded
      ? []
      : inheritSnapshotWrites(store, defined(network.parent, "it split").network)),
    ...lowerCompleteHeight(store, state.height),
  ];
}

/** Lowers the newest complete height to `height`, the newest one that remains. */
function lowerCompleteHeight(store: StateStore, height: number): Writes {
  const complete = store.get(stateKeys.complete);
  if (complete === undefined || readBigEndian(complete) <= height) return [];
  return [[stateKeys.complete, bigEndian(height, 6)]];
}

/** Yields the keys that the old group wrote after the checkpoint. */
function* keysToRemove(
  store: StateStore,
  state: MirrorState,
  isSameGroup: boolean,
): Generator<string> {
  const { height, log, commit, messages, tsMs } = state;
  const firstRemoved: readonly (readonly [string, number])[] = [
    [keySpaces.height, height + 1],
    [keySpaces.leaf, log.size],
    [keySpaces.skip, log.size],
    [keySpaces.due, log.size + 1],
    [keySpaces.checkpoint, log.size + 1],
    [logSpaces.batch, commit.index + 1],
    [logSpaces.certificate, commit.index + 1],
    [keySpaces.messages, messages],
    ...(hasRule("splitAppends", state) ? [[keySpaces.appended, commit.index + 1] as const] : []),
  ];
  for (const [space, from] of firstRemoved)
    yield* keysInRange(store, `${space}/${padded(from)}`, `${space}0`);
  const dropsEvidence = !isSameGroup && hasRule("lastingVerdicts", state);
  const removalRules: readonly (readonly [string, (key: string, value: Uint8Array) => boolean])[] =
    [
      [keySpaces.update, (_, value) => leafIndexOf(decodeOutcome(value)) >= log.size],
      // A new group starts without convictions, because after the checkpoint some members knew of proofs that others did
      // not.
      [
        keySpaces.conviction,
        (_, value) => !isSameGroup || leafIndexOf(decodeConviction(value)) >= log.size,
      ],
      [keySpaces.evidence, () => dropsEvidence],
      [keySpaces.offence, () => dropsEvidence],
      [keySpaces.readerProof, () => true],
      // A new group counts its epochs from the beginning.
      [
        keySpaces.snapshot,
        (_, value) => !isSameGroup || leafIndexOf(decodeSnapshotRecord(value)) >= log.size,
      ],
      [keySpaces.seal, () => !isSameGroup],
      [keySpaces.thresholdKey, () => !isSameGroup],
      // The records of broadcast clients are always dropped.
      [keySpaces.appender, () => true],
      [keySpaces.appenderSlot, () => true],
      [
        keySpaces.history,
        (key) => Number.parseInt(key.slice(key.lastIndexOf("/") + 1), 16) > height,
      ],
      [keySpaces.timeReset, (_, value) => decodeTimeReset(value).height > height],
      // The last change of such a path is then looked up in its history.
      [keySpaces.lastChange, (_, value) => readBigEndian(value) > tsMs],
    ];
  for (const [space, shouldRemove] of removalRules)
    for (const [key, value] of store.range({ start: `${space}/`, end: `${space}0` }))
      if (shouldRemove(key, value)) yield key;
}

function leafIndexOf(record: Result<{ readonly leaf: number }>): number {
  return record.ok ? record.value.leaf : 0;
}

function* keysInRange(store: StateStore, start: string, end: string): Generator<string> {
  for (const [key] of store.range({ start, end })) yield key;
}
