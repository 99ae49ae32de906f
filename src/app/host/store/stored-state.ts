import {
  type DueRecord,
  decodeDue,
  decodeState,
  type MirrorState,
  stateKeys,
} from "../../../core/mirror/index.ts";
import { certifiedPointOf, type HostRecovery } from "../../../core/replica/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";

/** Returns the replicated state under a key, by default the newest one; `undefined` if it is missing or unreadable. */
export function readMirrorState(
  store: Pick<StateStore, "get">,
  key: string = stateKeys.mirror,
): MirrorState | undefined {
  const stored = store.get(key);
  const decoded = stored && decodeState(stored);
  return decoded?.ok === true ? decoded.value : undefined;
}

/** Returns the checkpoint of the newest certified state. */
export function lastCertified(store: Pick<StateStore, "get">): HostRecovery["certified"] {
  const state = readMirrorState(store, stateKeys.certifiedState);
  return state && certifiedPointOf(state);
}

/** Returns the newest checkpoint that was due. */
export function lastDue(store: Pick<StateStore, "range">): DueRecord | undefined {
  const range = { start: stateKeys.due(0), end: stateKeys.due(2 ** 47), reverse: true, limit: 1 };
  for (const [, value] of store.range(range)) {
    const due = decodeDue(value);
    if (due.ok) return due.value;
  }
  return undefined;
}
