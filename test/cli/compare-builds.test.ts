// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { compareBuilds } from "../../src/app/client/builders/compare-builds.ts";
import { type Change, fingerprint, type Leaf } from "../../src/core/mirror/index.ts";
import { file, put } from "../support/mirror/mirror-replica.ts";

const [a, b] = [put("a", "1"), put("b", "2")];
const future = fingerprint(file("future"));
/** The file `since` was published after the other builder started. */
const bases = {
  ours: async (path: string) => (path === "since" ? file("s") : undefined),
  theirs: async () => undefined,
};
const cases: readonly (readonly [string, readonly Change[], string])[] = [
  ["equal changes", [a, b], "same"],
  ["other content", [a, put("b", "3")], "b"],
  ["another mode", [a, { ...b, leaf: file("2", true) }], "b"],
  ["other chunk digests", [a, { ...b, leaf: { ...file("2"), chunks: future } as Leaf }], "b"],
  ["a missing and an extra file", [a, put("c", "3")], "b c"],
  [
    "an extra removal",
    [a, b, { path: "since", leaf: undefined, expect: fingerprint(file("s")) }],
    "since",
  ],
  ["another platform", [put("c", "3")], "unrelated"],
  ["a change that was published since", [a, b, put("since", "s")], "same"],
  ["a change that would undo a future one", [a, b, put("since", "s", future)], "since"],
  ["a conflict elsewhere", [a, b, put("since", "t")], "unrelated"],
  ["another expectation", [a, put("b", "2", "anything")], "unrelated"],
];

for (const [name, theirs, expected] of cases)
  test(`comparing builds: ${name}`, async () => {
    const result = await compareBuilds([a, b], theirs, bases);
    assert.equal(result.kind === "different" ? result.paths.join(" ") : result.kind, expected);
  });
