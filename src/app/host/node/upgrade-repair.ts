import type { Network } from "../../../core/committee/index.ts";
import { StorageError } from "../../../io/ports/index.ts";
import { type HostStore, hasMissedUpgrade, removeState } from "../store/index.ts";
import type { HostContext } from "./host-context.ts";

/**
 * Discards a state in which a release before 0.3.0 ignored an upgrade. The write-ahead log, guard, registers and
 * content stay, and the host rebuilds the state from them. Returns whether it discarded the state; if so, `onClosing`
 * is called before the store is closed. Throws STORAGE_BEFORE_SPLIT.
 */
export async function discardDivergedState(
  { home, log, verifier }: HostContext,
  { store, network }: { readonly store: HostStore; readonly network: Network },
  onClosing: () => void,
): Promise<boolean> {
  if (!(await hasMissedUpgrade(store, { network, verifier }))) return false;
  if (network.epoch === 0 && network.parent !== undefined)
    throw new StorageError(
      "STORAGE_BEFORE_SPLIT",
      `an earlier release ignored an upgrade of the protocol in ${home.dataDirectory}, and a group that began with a split cannot rebuild its state: copy the data directory of another member, without guard* and joined-split, keep your own files of these names, and start again`,
    );
  log.warn({}, "an earlier release ignored an upgrade of the protocol: rebuilding the state");
  // Release 72dbc73 has its commit certificates only in the state.
  await store.copies.update(network);
  await store.copies.close();
  onClosing();
  await store.close();
  await removeState(home.dataDirectory);
  return true;
}
