// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { SignedLog } from "../../../src/app/host/signing/signed-log.ts";
import { type Digest, Height } from "../../../src/core/base/index.ts";
import { logRule, stateKeys } from "../../../src/core/mirror/index.ts";
import { encodeDue, encodeHeightRecord } from "../../../src/core/mirror/records.ts";
import {
  encodeSignedCheckpoint,
  encodeSigning,
} from "../../../src/core/mirror/threshold/key-state.ts";

test("writers that began with different sizes go on with the first one in the order", () => {
  const data = new Map<string, Uint8Array>();
  const height = Height(1);
  for (const size of [5, 9])
    data.set(
      stateKeys.due(size),
      encodeDue({ size, root: new Uint8Array(32), height, commit: size }),
    );
  const id = "b".repeat(64) as Digest;
  const policyChange = { policy: id, by: id, tree: "", changes: undefined, changesBytes: 0 };
  const record = { height, leaf: 8, tsMs: 0, trees: undefined, ...policyChange };
  data.set(stateKeys.height(1), encodeHeightRecord(record));
  const signings = new Map<string, object>();
  const gone: (() => boolean)[] = [];
  const sizes: number[] = [];
  const [key, epoch] = ["a".repeat(64), 0];
  const parts = {
    role: {
      state: {
        height: 1,
        signings,
        thresholdKeys: new Map([["log", { epoch }]]),
        policy: { publishers: [{ key, name: "log", trees: [logRule] }] },
      },
    },
    network: { origin: "o", epoch },
    store: {
      state: {
        get: (name: string) => data.get(name),
        range: ({ start }: { readonly start: string }) =>
          [...data].filter(([name]) => name >= start && name.startsWith(start.slice(0, 2))),
      },
    },
  };
  const signing = {
    keys: new Map([[key, { name: "log" }]]),
    sign: ({ payload }: { readonly payload: { readonly size: number } }, isGone: () => boolean) => {
      sizes.push(payload.size);
      gone.push(isGone);
      return new Promise(() => undefined);
    },
  };
  const log = new SignedLog(parts as never, signing as never);
  log.poll();
  assert.deepEqual([sizes, gone[0]?.()], [[9], false]);
  // Others asked for a smaller one first.
  signings.set(id, { key: "log", isDone: false });
  const payload = { kind: "checkpoint", size: 5, message: new Uint8Array(1) } as const;
  const nothing = {
    waiting: new Map(),
    attempts: [],
    commitmentCounts: new Map(),
    abandonCounts: new Map(),
  };
  const open = { ...nothing, faulty: new Set<number>(), signatures: undefined, payload };
  data.set(stateKeys.signing(id), encodeSigning(open));
  assert.equal(gone[0]?.(), true);
  // Nobody can hold up the others with a size that is signed already.
  data.set(
    stateKeys.signedCheckpoint("log"),
    encodeSignedCheckpoint({ size: 7, message: payload.message }, new Uint8Array(64)),
  );
  new SignedLog(parts as never, signing as never).poll();
  assert.deepEqual([sizes, gone[1]?.()], [[9, 9], false]);
  data.set(
    stateKeys.signedCheckpoint("log"),
    encodeSignedCheckpoint({ size: 11, message: payload.message }, new Uint8Array(64)),
  );
  assert.equal(gone[1]?.(), true, "the others have signed a later checkpoint");
  data.delete(stateKeys.signedCheckpoint("log"));
  parts.network.epoch++;
  new SignedLog(parts as never, signing as never).poll();
  assert.deepEqual(sizes, [9, 9], "no request before the key is reshared");
});
