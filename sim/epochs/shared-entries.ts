import { createHash } from "node:crypto";
import { readMirrorState } from "../../src/app/host/store/index.ts";
import { hasRule, toHex } from "../../src/core/base/index.ts";
import { isAlwaysHeld, replicatedSpaces, selectedEntries } from "../../src/core/mirror/index.ts";
import type { StateStore } from "../../src/io/ports/index.ts";

/** Returns a digest of the entries that a snapshot of this store would hold. All hosts at one leaf must share it. */
export function sharedEntriesDigest(store: StateStore): string {
  const state = readMirrorState(store);
  const stored = replicatedSpaces.flatMap((space) => [
    ...store.range({ start: `${space}/`, end: `${space}0` }),
  ]);
  const entries =
    state !== undefined && hasRule("snapshotsWithoutHistory", state)
      ? [...stored.filter((entry) => isAlwaysHeld(entry, state)), ...selectedEntries(store, state)]
      : stored;
  const hash = createHash("sha256");
  for (const entry of entries)
    if (entry !== undefined) hash.update(`${entry[0]} ${toHex(entry[1])}\n`);
  return hash.digest("hex");
}
