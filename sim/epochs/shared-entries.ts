import { readMirrorState } from "../../src/app/host/store/index.ts";
import { hasRule, toHex } from "../../src/core/base/index.ts";
import {
  isAlwaysHeld,
  replicatedSpaces,
  selectedEntries,
  stateKeys,
  timeResets,
} from "../../src/core/mirror/index.ts";
import type { StateStore } from "../../src/io/ports/index.ts";

/** Returns what a snapshot of this store would hold, one entry in each line. */
export function sharedImage(store: StateStore): string {
  const state = readMirrorState(store);
  const stored = replicatedSpaces.flatMap((space) => [
    ...store.range({ start: `${space}/`, end: `${space}0` }),
  ]);
  const resets = timeResets((key) => store.get(key)).length;
  const entries =
    state !== undefined && hasRule("snapshotsWithoutHistory", state)
      ? [
          ...stored.filter((entry) => isAlwaysHeld(entry, state, resets)),
          ...selectedEntries(store, state),
        ]
      : stored;
  const all = [
    ...entries,
    [stateKeys.mirror, store.get(stateKeys.mirror) ?? new Uint8Array()] as const,
  ];
  return all.flatMap((entry) => (entry ? [`${entry[0]}=${toHex(entry[1])}`] : [])).join("\n");
}
