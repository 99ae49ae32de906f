// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Digest } from "../../../src/core/base/index.ts";
import {
  decodeState,
  encodeState,
  genesisState,
  type MirrorState,
} from "../../../src/core/mirror/state.ts";
import { WriteCheck } from "../../../src/core/mirror/write-check.ts";

const digest = "ab".repeat(32) as Digest;
const policy = { version: 0, administrators: [], publishers: [] };
const before = genesisState({ policy, commit: digest, timeMs: 1 });

function succeeds(action: () => unknown): boolean {
  try {
    return action() !== false;
  } catch {
    return false;
  }
}

test("the check of writes and the decoder agree on every counter of the state", () => {
  const hashes = (count: number, length: number) =>
    Array.from({ length: count }, () => new Uint8Array(length));
  const numbers = [0, -0, 7, -1, 1.5, Number.NaN, 2 ** 53 - 1, 2 ** 53];
  const changes: readonly Partial<MirrorState>[] = [
    ...["tsMs", "messages", "appends", "checkpointMs", "height"].flatMap((field) =>
      numbers.map((n) => ({ [field]: n })),
    ),
    ...numbers.flatMap((n) => [{ commit: { index: n, digest } }, { log: { size: n, hashes: [] } }]),
    { commit: { index: 1, digest: "ab" as Digest } },
    ...[hashes(64, 32), hashes(65, 32), hashes(1, 31)].map((all) => ({
      log: { size: 1, hashes: all },
    })),
  ];
  const verdicts = changes.map((change) => {
    const state = { ...before, ...change };
    const isPassed = succeeds(() => [
      ...new WriteCheck(before).verify({ state, writes: new Map() }),
    ]);
    assert.equal(
      isPassed,
      succeeds(() => decodeState(encodeState(state)).ok),
      JSON.stringify(change),
    );
    return isPassed;
  });
  assert.deepEqual(new Set(verdicts), new Set([true, false]));
});
