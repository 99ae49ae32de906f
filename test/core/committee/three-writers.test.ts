// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { algorithms, consensusOf } from "../../../src/app/shared/genesis/index.ts";
import {
  type CommitteeChange,
  emptyMembership,
  nextEpoch,
} from "../../../src/core/committee/index.ts";
import { configuration, idOf, join, member, view } from "../../support/mirror/committee-cast.ts";

const summary = ({ consensus, faults }: ReturnType<typeof consensusOf>): string =>
  `${consensus.algorithm} f=${faults.f} c=${faults.c}`;

test("a new network runs pbft, unless it has three writers, a commit rule or an older version", () => {
  assert.deepEqual(
    [1, 3, 4, 7].map((n) => summary(consensusOf(n, {}))),
    ["pbft f=0 c=0", "dag f=0 c=1", "pbft f=1 c=0", "pbft f=2 c=0"],
  );
  assert.equal(summary(consensusOf(4, { rule: "three" })), "dag f=1 c=0");
  assert.equal(summary(consensusOf(4, { protocol: 5 })), "dag f=1 c=0");
});

for (const [protocol, consensus, from, to, expected] of [
  [6, "pbft", 1, 3, "dag f=0 c=1"],
  [6, "pbft", 3, 3, "dag f=0 c=1"],
  [6, "dag", 3, 4, "pbft f=1 c=0"],
  [6, "pbft", 1, 4, "pbft f=1 c=0"],
  [6, "dag", 4, 5, "dag f=1 c=0"],
  [6, "collector", 1, 3, "collector f=0 c=0"],
  [5, "pbft", 1, 3, "pbft f=0 c=0"],
  [5, "dag", 3, 4, "dag f=1 c=0"],
] as const)
  test(`version ${protocol}: ${consensus} of ${from} writers continues with ${to} as ${expected}`, () => {
    const members = Array.from({ length: from }, (_, i) => member(`w${i}`));
    const planned = Array.from({ length: to - from }, (_, i) => {
      const change: CommitteeChange = { kind: "add", join: join(`n${i}`) };
      return { id: idOf(i), change };
    });
    const current = { ...configuration, ...consensusOf(from, { consensus }), members };
    const next = nextEpoch(
      { ...emptyMembership, planned },
      { ...view, algorithms, configuration: current, protocol, isEverybodyReady: true },
    );
    assert.equal(next.ok ? summary(next.value.configuration) : next.error.detail, expected);
  });
