import { defined } from "../../../../core/base/index.ts";
import { lineageOf, type Network } from "../../../../core/committee/index.ts";
import type { Verifier } from "../../../../core/crypto/index.ts";
import { StorageError } from "../../../../io/ports/index.ts";
import { hasReached, stagesOf } from "../epochs/epoch-end.ts";
import { madeSnapshot, snapshotHere } from "../epochs/state-transfer.ts";
import { isAt, stageIn } from "../epochs/stored-stage.ts";
import type { HostStore } from "../host-store.ts";
import { logKeys } from "../keys.ts";
import { stateIn } from "../stored-state.ts";
import { executeAgain, wayTo } from "./execute-again.ts";

/**
 * Undoes what this host executed beyond the checkpoint from which a refounded network goes on. Hosts that survived the
 * lost committee often have executed more. The host restores the state that it kept from the beginning of an epoch, and
 * executes its own batches again up to the checkpoint. It then has the same state as a host that never saw more.
 * Returns false if there is nothing to undo. Throws STORAGE_BEFORE_SPLIT if this host lacks the data for it.
 */
export async function rewind(
  store: HostStore,
  { newest, verifier }: { readonly newest: Network; readonly verifier: Verifier },
): Promise<boolean> {
  const here = stageIn(store.state);
  const lineage = lineageOf(newest);
  const at = here === undefined ? -1 : lineage.findIndex((one) => isAt(here, one));
  const [network, next] = [lineage[at], lineage[at + 1]];
  const goesOn = next?.parent?.at;
  if (network === undefined || next === undefined || goesOn?.refounded === undefined) return false;
  const isBegun = store.state.get(logKeys.rewinding) !== undefined;
  if (!isBegun && !isBeyond(store, next)) return false;
  store.batches.use(stagesOf(network));
  const kept = [madeSnapshot(store.state), snapshotHere(store.state)];
  const way = wayTo(store, { lineage: lineage.slice(0, at + 1), at: goesOn, kept });
  if (way === undefined)
    throw new StorageError(
      "STORAGE_BEFORE_SPLIT",
      `the network goes on from leaf ${goesOn.size}, but this host has executed more and lacks the data to go back; remove the directories "state" and "log" to follow the network from the beginning`,
    );
  await executeAgain(store, { ...way, at: goesOn, verifier });
  return true;
}

/**
 * Whether this host executed more than the checkpoint from which `next` goes on. Every change makes the log longer,
 * while batches without content only advance the clock.
 */
function isBeyond(store: HostStore, next: Network): boolean {
  const at = defined(next.parent, "it follows an epoch").at;
  const state = stateIn(store.state);
  if (state === undefined || state.log.size > at.size) return state !== undefined;
  return state.commit.index > at.commit.index && !hasReached(store.state, next);
}
