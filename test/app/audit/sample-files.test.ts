// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { sampleFiles } from "../../../src/app/client/audit/sample-files.ts";
import { treesInMemory } from "../../support/trees-in-memory.ts";

/** A third of the files is in directories of 2, and the rest in directories of 10. */
const files = Array.from(
  { length: 1500 },
  (_, i) => [i < 500 ? `small/${i % 250}/${i}` : `large/${i % 100}/${i}`, "x"] as const,
);

test("a search without a bound counts exactly, and draws each file once", async () => {
  const { client, rootOf } = treesInMemory();
  const root = rootOf([...files, ["link", ">x"]]);
  const width = Number.POSITIVE_INFINITY;
  for (const count of [0, 7, 2000]) {
    const sample = await sampleFiles(client, root, { count, width });
    const distinct = new Set(sample.files.map(({ path }) => path)).size;
    assert.deepEqual(
      [distinct, sample.total, sample.isEstimate],
      [Math.min(count, 1500), 1500, false],
    );
  }
  assert.equal((await sampleFiles(client, undefined, { count: 1, width })).total, 0);
});

test("a staging tree is neither counted nor drawn", async () => {
  const { client, rootOf } = treesInMemory();
  const root = rootOf(["t/a~s/f", "t~s0123456/a~s/f"].map((path) => [path, "x"]));
  const { files, total } = await sampleFiles(client, root, { count: 2, width: 4 });
  assert.deepEqual([files.map(({ path }) => path), total], [["t/a~s/f"], 1]);
});

test("a bounded search reads few nodes, and favours no kind of directory", async () => {
  const { client, rootOf, resetCounts } = treesInMemory();
  const root = rootOf(files);
  const runs = 100;
  let [total, small] = [0, 0];
  for (let i = 0; i < runs; i++) {
    resetCounts();
    const sample = await sampleFiles(client, root, { count: 10, width: 40 });
    assert.ok(sample.isEstimate && sample.files.length === 10);
    assert.ok(client.widest <= 40 && client.requests <= 6);
    total += sample.total / runs;
    small += sample.files.filter(({ path }) => path.startsWith("small/")).length / runs;
  }
  // Both margins exceed six standard deviations.
  assert.ok(Math.abs(total - 1500) < 200, `${total} files`);
  assert.ok(Math.abs(small - 10 / 3) < 1.3, `${small} of 10`);
});

test("a few files among many links are found, and a withheld node is an error", async () => {
  const { client, nodes, rootOf } = treesInMemory();
  const root = rootOf(files.map(([path], i) => [path, i < 3 ? "x" : ">x"]));
  assert.equal((await sampleFiles(client, root, { count: 3, width: 4 })).files.length, 3);
  for (const digest of nodes.keys()) if (digest !== root) nodes.delete(digest);
  await assert.rejects(sampleFiles(client, root, { count: 3, width: 4 }), { code: "NO_SERVER" });
});
