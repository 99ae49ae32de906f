// Only a store that has every write which this host acknowledged may respond (docs/spec/registers.md, rule 8).

import type { Network } from "../../../core/committee/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";
import { StorageError } from "../../../io/ports/index.ts";
import type { RegisterReplica, RegisterWriterIdentity } from "../register-server/index.ts";
import { missingRegistersError } from "../store/index.ts";
import type { Log } from "../telemetry/index.ts";
import { renewId, type StorePlace } from "./store-place.ts";

/** A store of registers that is about to enter an epoch. */
interface EpochEntry {
  readonly network: Network;
  readonly place: StorePlace;
  readonly store: StateStore;
  readonly replica: RegisterReplica;
  /** `undefined` if the host signs nothing in this epoch, as during a replay. */
  readonly writer: RegisterWriterIdentity | undefined;
  readonly isMember: boolean;
  /** Whether the host's other data are complete. */
  readonly isIntact: boolean;
  /** Whether this process has been a writer in an earlier epoch. */
  readonly hasAdvanced: boolean;
  readonly role: { readonly state: { readonly protocol: number } };
  readonly log: Log;
  readonly fatal: (error: unknown) => void;
}

/** `lost`: it lacks acknowledged writes. `fetching`: it has begun to fetch them. */
type StoreState = "current" | "lost" | "fetching";

/** Compares a store with what the host knows from outside it. */
export async function stateOfStore({
  place,
  store,
  replica,
  isIntact,
  hasAdvanced,
}: EpochEntry): Promise<StoreState> {
  if (!replica.isKnown && (!isIntact || (await place.hasMarker()) || (await place.hasId())))
    return "lost";
  if (await place.isCurrent(store)) return "current";
  // Before this start, another store may have acknowledged more.
  return isIntact && hasAdvanced && replica.isFetching ? "fetching" : "lost";
}

/**
 * A sole writer cannot fetch what it has lost, so it serves no registers until its operator gives them up. Throws
 * STORAGE_DATA_LOST if the other data are there.
 */
export async function lacksOnlyCopy({
  network,
  place,
  writer,
  isIntact,
  hasAdvanced,
  log,
}: EpochEntry): Promise<boolean> {
  if (network.writers.length > 1 || (await place.hasConsent())) return false;
  if (writer === undefined) return true;
  const error = missingRegistersError(place.directory);
  if (isIntact && (await place.hasMarker())) throw error;
  // The administrators have given them up.
  if (isIntact && hasAdvanced && network.parent?.at.refounded !== undefined) return false;
  log.warn({ epoch: network.epoch, reason: error.message }, "serving no registers in this epoch");
  return true;
}

/** Enters the epoch. A store that is not current becomes so when it has recovered, or before its first response. */
export async function enterWithStore(
  { network, place, store, replica, writer, isMember, isIntact, role, log, fatal }: EpochEntry,
  state: StoreState,
  retryWhileFull: (write: () => Promise<void>) => Promise<void>,
): Promise<void> {
  if (state === "lost") renewId(store);
  // Earlier releases ran with read-only keys.
  const warn = (err: unknown): void => log.warn({ err }, "cannot record the store of registers");
  const recordServing = async (): Promise<void> =>
    writer && place.recordServing(network.epoch).catch(warn);
  const isReplaying = isMember && writer === undefined;
  const isDoubted =
    state === "current" && !isReplaying && (await place.keepDoubt(store, isMember && !isIntact));
  if (state === "current" && !isDoubted) await recordServing();
  let activation: Promise<void> | undefined;
  const activate = (): Promise<void> => {
    activation ??= retryWhileFull(() => recordServing().then(() => place.makeCurrent(store))).catch(
      (error: Error) => {
        fatal(
          new StorageError(
            "STORAGE_WRITE_FAILED",
            `cannot record the new store of registers; make the keys directory writable: ${error.message}`,
            { cause: error },
          ),
        );
        throw error;
      },
    );
    return activation;
  };
  await replica.enter(network, {
    writer,
    isIntact: state !== "lost",
    isDoubted,
    servedEpoch: await place.servedEpoch(),
    onConfirmed: () => recordServing().then(() => place.clearDoubt().catch(() => undefined)),
    rules: role.state,
    activate: state === "current" || isReplaying ? undefined : activate,
  });
  if (!(await place.hasMarker())) await place.mark();
  if (writer !== undefined && state === "current" && (await needsRecord(place)))
    await place.makeCurrent(store).catch(warn);
}

const needsRecord = async (place: StorePlace): Promise<boolean> =>
  !(await place.hasId()) || place.hasConsent();
