// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { SimDisk } from "../../../sim/kernel/disk.ts";
import { SimStateStore } from "../../../sim/kernel/stores.ts";
import { logKeys } from "../../../src/app/host/store/keys.ts";
import { CertificateCopies } from "../../../src/app/host/store/log/certificate-copies.ts";
import { Prng } from "../../../src/core/base/index.ts";
import type { Network } from "../../../src/core/committee/index.ts";

const first = { consensus: { genesisDigest: "00".repeat(32) } } as unknown as Network;
const second = {
  consensus: { genesisDigest: "11".repeat(32) },
  parent: { network: first, at: { commit: { index: 120 } } },
} as unknown as Network;

function host() {
  const disk = new SimDisk(() => Promise.resolve());
  const state = new SimStateStore((flush) => flush());
  /** One run of a host, in which it stores certificates of `bytes` bytes, each filled with `fill`. */
  const run = async (network: Network, indexes: number[], { fill = 0, bytes = 1 } = {}) => {
    const copies = new CertificateCopies(state, disk, "/data");
    await copies.update(network);
    for (const index of indexes) {
      state.write([[logKeys.certificate(index), Buffer.alloc(bytes, fill)]]);
      await copies.update(network);
    }
    await copies.close();
  };
  const restored = async (network: Network): Promise<string[]> => {
    state.clear();
    state.write([[logKeys.restoring, new Uint8Array(1)]]);
    await new CertificateCopies(state, disk, "/data").restore(network);
    const all = state.range({ start: logKeys.certificate(0), end: logKeys.certificate(2 ** 47) });
    return [...all].map(([key, bytes]) => `${Number.parseInt(key.slice(2), 16)}:${bytes[0]}`);
  };
  return { disk, state, run, restored };
}

test("certificates beyond the end of their epoch are not restored", async () => {
  const { state, run, restored } = host();
  await run(first, [50, 60, 100, 150]);
  state.write([[logKeys.certificate(150), undefined]]);
  await run(second, [170], { fill: 1 });
  assert.deepEqual(await restored(second), ["50:0", "100:0", "170:1"]);
});

test("damaged copies are made again", async () => {
  const { disk, run, restored } = host();
  // Each fills a segment. Damage in the last one would only be cut off.
  await run(first, [50, 100], { bytes: 5 << 20 });
  assert.ok(disk.rot("certificates/00000000", new Prng(1)));
  await assert.rejects(run(first, []), { code: "STORAGE_LOG_CORRUPT" });
  await run(first, []);
  assert.deepEqual(await restored(first), ["50:0", "100:0"]);
});
