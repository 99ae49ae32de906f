// Tier: quick
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import v8 from "node:v8";
import * as fc from "fast-check";
import { SimBlobStore } from "../../../sim/index.ts";
import { additionsOf, rootOfLeaves } from "../../../src/app/client/local/local-root.ts";
import { ChangeLists } from "../../../src/app/host/content/index.ts";
import { tuneHeapGrowth } from "../../../src/cli/hosts/heap-growth.ts";
import type { Digest } from "../../../src/core/base/index.ts";
import { sha256Text } from "../../../src/core/crypto/index.ts";
import { DirectoryStore, differences, EncodedChanges } from "../../../src/core/mirror/index.ts";
import { tier } from "../../support/scope.ts";

test("a first publish finds the differences that a comparison of trees would", async () => {
  const directory = fc.constantFrom("a", "a b", "a-", "a0", "é", "😀");
  const path = fc.tuple(fc.array(directory, { maxLength: 3 }), directory);
  await fc.assert(
    fc.property(fc.array(path), (paths) => {
      const leafAt = (target: string) => [target, { leaf: { kind: "link", target } }] as const;
      const local = new Map(paths.map(([above, name]) => leafAt([...above, `${name}.`].join("/"))));
      const nodes = new Map<Digest, Uint8Array>();
      const after = rootOfLeaves(local, nodes);
      const store = new DirectoryStore((root) => nodes.get(root), assert.fail as never);
      assert.deepEqual(additionsOf(local), [...differences(store, { before: undefined, after })]);
    }),
  );
});

test("a large change list displaces other large ones that are not in use", async (t) => {
  let nowMs = 1;
  t.mock.method(performance, "now", () => nowMs);
  const lists = new ChangeLists(new SimBlobStore());
  const keep = (name: string, bytes: number): unknown =>
    lists.add(sha256Text(name), new EncodedChanges(new Uint8Array(bytes)));
  const isKept = (name: string): boolean => lists.get(sha256Text(name)) !== undefined;
  for (const name of ["idle", "used"]) keep(name, 2_000_000);
  keep("small", 1000);
  nowMs += 5000;
  // The cache looks at the clock once a millisecond.
  await sleep(1);
  keep("another small one", 1000);
  assert.ok(isKept("used"));
  keep("new", 2_000_000);
  assert.deepEqual(["idle", "used", "small", "new"].map(isKept), [false, true, true, true]);
});

test("a heap is collected early while it is large, and a writer's late while it is small", (t) => {
  t.mock.timers.enable({ apis: ["setInterval"] });
  let oldMiB = 0;
  const spaceOf = (name: string, mib: number) => ({ space_name: name, space_used_size: mib << 20 });
  t.mock.method(v8, "getHeapSpaceStatistics", () => [
    spaceOf("new_space", 16),
    spaceOf("old_space", oldMiB),
  ]);
  const set = t.mock.method(v8, "setFlagsFromString", () => undefined);
  tuneHeapGrowth();
  const percents = [18, 60, 70, 40, 18].map((mib) => {
    oldMiB = mib;
    t.mock.timers.tick(1000);
    return set.mock.calls.at(-1)?.arguments[0]?.split("=")[1];
  });
  assert.deepEqual(percents, ["200", "200", "40", "40", "200"]);
});

test("a large heap is collected long before it has grown fourfold", tier("ci"), async () => {
  const program = `
    import { getHeapStatistics } from "node:v8";
    import { setTimeout } from "node:timers/promises";
    import { tuneHeapGrowth } from ${JSON.stringify(import.meta.resolve("../../../src/cli/hosts/heap-growth.js"))};
    tuneHeapGrowth();
    const parts = Array.from({ length: 12_000 }, () => Array(1000).fill(0));
    // Timers run in their order, so it has looked at the heap by then.
    await setTimeout(1500);
    gc();
    const live = getHeapStatistics().used_heap_size;
    let most = 0;
    for (let i = 0; i < 60_000; i++) {
      parts[i % parts.length] = Array(1000).fill(i);
      if (i % 100 > 0) continue;
      await setTimeout(1);
      most = Math.max(most, getHeapStatistics().used_heap_size);
    }
    console.log(most / live);`;
  const flags = ["--expose-gc", "--input-type=module", "--eval", program];
  const { stdout, stderr } = await promisify(execFile)(process.execPath, flags);
  assert.equal(stderr, "");
  assert.ok(Number(stdout) < 3, `it grew ${stdout} times`);
});
