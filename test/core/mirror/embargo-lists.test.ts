// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { Embargoes } from "../../../src/core/mirror/embargo/embargoes.ts";
import { releasedMark } from "../../../src/core/mirror/index.ts";

test("from version 5 on, a release may not switch a stage, which might never fit a commit", () => {
  const refusal = (protocol: number, stage?: object): string | undefined =>
    new Embargoes({ state: { protocol } } as never, {} as never).listRefusal(
      { tree: "t", embargo: releasedMark } as never,
      { baseHeight: 0, stage } as never,
    );
  assert.deepEqual([refusal(5, {}), refusal(5), refusal(4, {})], ["refused", undefined, undefined]);
});
