// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { SimStateStore } from "../../../sim/index.ts";
import type { Need, PublishedFile } from "../../../src/app/host/content/index.ts";
import { MirroredTrees } from "../../../src/app/host/retention/mirrored-trees.ts";
import { Retainer } from "../../../src/app/host/retention/retainer.ts";
import type { Archive } from "../../../src/app/host/store/index.ts";
import type { Digest } from "../../../src/core/base/index.ts";
import type { StateStore } from "../../../src/io/ports/index.ts";
import { noTakedowns } from "../../support/storage/no-takedowns.ts";

const archive = {
  height: (n: number) => ({ tsMs: n, trees: n }),
  publishedMs: (n: number) => n,
  heightAt: (tsMs: number, newest: number) => Math.min(tsMs, newest),
} as unknown as Archive;

/** The changes of a tree, one path per height. */
type History = readonly (readonly [path: string, digest: string | undefined])[];

const levelOf = (need: Need, file: PublishedFile): string =>
  (["required", "best-effort"] as const).find((level) => need(file, level)) ?? "no";

test("property: only content that a retained height still has is fetched", async () => {
  const path = fc.constantFrom("a", "b", "c");
  const content = fc.constantFrom("1", "2", undefined);
  const history: fc.Arbitrary<History> = fc.array(fc.tuple(path, content), { minLength: 1 });
  await fc.assert(
    fc.property(history, fc.constantFrom("all", "1", "2", "5"), (changes, heights) => {
      const at = (height: number, name: string): string | undefined =>
        changes.slice(0, height).findLast(([changed]) => changed === name)?.[1];
      let newest = changes.length;
      const state = { get: () => undefined, write: () => undefined } as unknown as StateStore;
      const retainer = new Retainer({
        takedowns: noTakedowns,
        holdings: new MirroredTrees([], state, { isNew: true, hasAdoptionQuota: false }),
        retain: { heights, history: "all", daily: 0, monthly: 0, every_s: 3600 },
        state,
        archive,
        newest: () => newest,
        fileLookup: (trees) => (_, name) => at(Number(trees), name) as Digest | undefined,
      });
      for (let height = 1; height <= changes.length; height++) {
        const [name, digest] = changes[height - 1] ?? ["", undefined];
        if (digest === undefined) continue;
        const need = retainer.needAt(height);
        // More updates are ordered while content is fetched.
        for (newest = height; newest <= changes.length; newest++) {
          const from = heights === "all" ? 1 : Math.max(1, newest - Number(heights) + 1);
          const isKept: boolean = at(Math.max(height, from), name) === digest;
          const expected: string = !isKept
            ? "no"
            : at(newest, name) === digest
              ? "required"
              : "best-effort";
          assert.equal(
            levelOf(need, { tree: "tree", path: name, digest: digest as Digest }),
            expected,
          );
        }
      }
    }),
  );
});

test("the file of a part is fetched if its target has it, even if a later stage has the same name", () => {
  const state = { get: () => undefined, write: () => undefined } as unknown as StateStore;
  const retainer = new Retainer({
    takedowns: noTakedowns,
    holdings: new MirroredTrees(["tree"], state, { isNew: true, hasAdoptionQuota: false }),
    retain: { heights: "1", history: "all", daily: 0, monthly: 0, every_s: 3600 },
    state,
    archive,
    newest: () => 3,
    fileLookup: () => (tree) => (tree === "tree" ? "switched" : "later") as Digest,
  });
  const need = (digest: string) =>
    levelOf(retainer.needAt(1), { tree: "tree~s0000000", path: "a", digest: digest as Digest });
  assert.deepEqual(["switched", "later", "replaced"].map(need), ["required", "required", "no"]);
  assert.deepEqual([retainer.keeps(2), retainer.keeps(3)], [false, true], "it has skipped a file");
});

test("a host that catches up and keeps all heights looks up only the files that no source has", () => {
  const state = { get: () => undefined, write: () => undefined } as unknown as StateStore;
  let lookups = 0;
  const need = new Retainer({
    takedowns: noTakedowns,
    holdings: new MirroredTrees([], state, { isNew: true, hasAdoptionQuota: false }),
    retain: { heights: "all", history: "all", daily: 0, monthly: 0, every_s: 3600 },
    state,
    archive,
    newest: () => 3,
    fileLookup: () => () => void lookups++,
  }).needAt(1);
  const file = { tree: "tree", path: "a", digest: "1" as Digest };
  assert.deepEqual([need(file, "best-effort"), lookups], [true, 0]);
  assert.deepEqual([need(file, "required"), lookups], [false, 1]);
});

test("a host that skips heights still keeps those before them, and collects once it retains a skipped one", () => {
  const state = new SimStateStore(() => undefined);
  const start = (heights: string) =>
    new Retainer({
      takedowns: noTakedowns,
      holdings: new MirroredTrees([], state, { isNew: true, hasAdoptionQuota: false }),
      retain: { heights, history: "all", daily: 0, monthly: 0, every_s: 3600 },
      state,
      archive,
      newest: () => 5,
      fileLookup: () => () => undefined,
    });
  const keptBy = (retainer: Retainer) => [1, 2, 3, 4, 5].filter((height) => retainer.keeps(height));
  start("1").needAt(3)({ tree: "tree", path: "a", digest: "1" as Digest }, "best-effort");
  const restarted = start("all");
  assert.deepEqual(keptBy(restarted), [1, 2, 5]);
  const isDue = (from: number, ...more: number[]) =>
    restarted.hasSkippedAny({ from, more: new Set(more) });
  assert.deepEqual([isDue(5), isDue(5, 2), isDue(5, 3), isDue(4)], [false, false, true, true]);
  restarted.recordSkipped({ from: 4, to: 6 });
  assert.deepEqual(keptBy(restarted), [1, 2]);
  restarted.setRetained({ from: 1, more: new Set() });
  assert.deepEqual(keptBy(start("all")), [1, 2, 3, 4, 5]);
});
