import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { loadConfig } from "../../../src/app/host/config/index.ts";
import type { Prng } from "../../../src/core/base/index.ts";
import { isCalm } from "../model.ts";
import type { Operation } from "../operation.ts";
import { publishFile } from "../publishing.ts";
import type { World } from "../world.ts";
import { collect } from "./retention.ts";

/** Text without repetition, so that content-defined chunks differ. */
const noise = (random: Prng, bytes: number): string =>
  createHash("shake128", { outputLength: bytes / 2 })
    .update(`${random.next()}`)
    .digest("hex");

/** Bytes of content that the honest hosts have fetched in all. */
async function fetchedBytes({ honestHosts }: World): Promise<number> {
  let total = 0;
  for (const { home } of honestHosts) {
    const { admin } = await loadConfig(home);
    const metrics = await (await fetch(`http://${admin.listen}/metrics`)).text();
    for (const [, bytes] of metrics.matchAll(/^smalti_sync_bytes_total\S* (\d+)/gm))
      total += Number(bytes);
  }
  return total;
}

/** Inserts text near both ends of a file, so that only content-defined chunks find the rest (decision 14). */
async function publishDelta(world: World, random: Prng, isRenamed: boolean): Promise<void> {
  const [tree, bytes] = [world.pool.tree("delta"), (isRenamed ? 4 : 1) * 2 ** 20];
  let text = noise(random, bytes);
  await publishFile(world, { tree, path: "image-1", text });
  for (const at of [bytes - 1 - random.below(50_000), random.below(bytes), random.below(50_000)])
    text = `${text.slice(0, at)} ${random.next()} ${text.slice(at)}`;
  const path = isRenamed ? "image-2" : "image-1";
  const before = await fetchedBytes(world);
  const { uploadedBytes } = await publishFile(world, { tree, path, text });
  const fetched = (await fetchedBytes(world)) - before;
  if (world.model.liars.size === 0) {
    assert.ok(uploadedBytes < bytes / 8, `the publisher sends a delta, not ${uploadedBytes} bytes`);
    assert.ok(fetched > 0 && fetched < bytes / 2, `hosts fetch deltas, not ${fetched} bytes`);
  }
  // The new version must outlive its base.
  for (const host of world.honestHosts) {
    if (world.model.stopped.size === 0) await collect(world, host);
    const served = await (await fetch(`${host.url}/${tree}/${path}`)).text();
    assert.ok(served === text, `${host.name} serves the new version`);
  }
  // Else every later step would read it again.
  await publishFile(world, { tree, text: world.pool.text(tree) });
}

/** Publishes and downloads with `--bwlimit`. Periodic collections run during the upload. */
async function transferSlowly(world: World, random: Prng): Promise<void> {
  const [kib, rate] = [random.below(2) === 0 ? 48 : 320, 4 << random.below(4)];
  const [text, copy] = [noise(random, 1024 * kib), join(world.directory, `got-${random.next()}`)];
  const [tree, limit] = [world.pool.tree("get"), ["--bwlimit", `${rate}`]];
  for (const transfer of [
    () => publishFile(world, { tree, text }, ...limit),
    () => world.type("get", tree, copy, ...limit),
  ]) {
    const startedMs = performance.now();
    await transfer();
    const seconds = (performance.now() - startedMs) / 1000;
    const what = `${kib} KiB at ${rate} KiB/s take ${seconds} s`;
    assert.ok(seconds > (0.9 * kib) / rate, what);
    if (isCalm(world.model)) assert.ok(seconds < (1.2 * kib) / rate + 15, what);
  }
  assert.ok((await readFile(join(copy, "f"), "utf8")) === text, "the copy is the published file");
}

/** Transfers that save or limit bandwidth. */
export const transfers = {
  "text is inserted into a large file": {
    weight: 2,
    isSteady: true,
    run: (world, random) => publishDelta(world, random, false),
  },
  "a new version of a large file has another name": {
    weight: 1,
    isSteady: true,
    run: (world, random) => publishDelta(world, random, true),
  },
  "transfers have a bandwidth limit": { weight: 2, isSteady: true, run: transferSlowly },
} as const satisfies Record<string, Operation>;
