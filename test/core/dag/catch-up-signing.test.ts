// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { Author, defined } from "../../../src/core/base/index.ts";
import type { CertifiedCommit } from "../../../src/core/dag/commit-range.ts";
import { commitDigest, refKey } from "../../../src/core/dag/index.ts";
import { encodeDagMessage } from "../../../src/core/dag/messages.ts";
import { DagParticipant } from "../../../src/core/dag/participant.ts";
import {
  authorsOf,
  configOf,
  freshRecovery,
  machineOf,
  released,
  votingRounds,
} from "../../support/consensus/dag-forge.ts";
import { fakeVerifier, ruleOf } from "../../support/consensus/dag-world.ts";

test("a writer restored from an old disk signs nothing during state transfer", () => {
  const config = configOf(ruleOf("three", 4, 1));
  const rounds = votingRounds(config, 200);
  const known = new Map(rounds.flat().map((block) => [refKey(block.ref), block]));
  const commits: CertifiedCommit[] = [];
  const observer = machineOf(config, 0, { ...freshRecovery, maySign: false });
  for (const block of rounds.flat()) {
    for (const effect of observer.step(
      { type: "block", block, from: block.ref.author, delivery: "pushed" },
      1000,
    )) {
      if (effect.type !== "persist-commit") continue;
      const blocks = effect.commit.blocks.map((ref) => defined(known.get(refKey(ref)), "a block"));
      const { commit, bytes } = effect;
      commits.push({ commit, bytes, digest: commitDigest(bytes), blocks });
    }
  }
  // Writer 3 signed all 200 rounds; its disk is from round 10, and its peers keep 50 rounds.
  const old = machineOf(config, 3, {
    ...freshRecovery,
    blocks: rounds.slice(0, 10).flat(),
    signedRound: 10,
  });
  const signed: number[] = [];
  const step = (input: Parameters<typeof old.step>[0], nowMs: number): void => {
    for (const effect of old.step(input, nowMs))
      if (effect.type === "guard") signed.push(effect.round);
  };
  step({ type: "reachable", authors: new Set([0, 1, 2].map((i) => Author(i))) }, 2000);
  const last = old.lastCommit.index;
  const first = commits.filter(({ commit }) => commit.index > last && commit.index <= last + 100);
  const end = first.at(-1);
  assert.ok(end !== undefined);
  const certificate = { index: end.commit.index, digest: end.digest, voters: [] };
  step({ type: "certified", commits: first, certificate }, 2100);
  for (let i = 1; i <= 5; i++) step({ type: "tick" }, 2100 + 300 * i);
  assert.ok(old.round < 200, `it is still behind, at round ${old.round}`);
  assert.deepEqual(signed, [], "it signs no round that it may have signed before");
});

test("a writer that may sign only a later round asks for it, also without payload", () => {
  const config = configOf(ruleOf("three", 4, 1));
  const asks = [1, 5].map((minRound) =>
    machineOf(config, 3, { ...freshRecovery, maySign: false })
      .step({ type: "resume", minRound }, 1000)
      .some(({ type }) => type === "needs-round"),
  );
  assert.deepEqual(asks, [false, true]);
});

test("after a restart, a writer builds on its newest block in the log", () => {
  const config = configOf(ruleOf("three", 4, 1));
  const blocks = votingRounds(config, 5).flat();
  const machine = machineOf(config, 3, { ...freshRecovery, blocks, signedRound: 5 });
  machine.step({ type: "reachable", authors: authorsOf([0, 1, 2]) }, 1000);
  const [next] = released(machine.step({ type: "nudge" }, 2000));
  assert.deepEqual(next?.header.parents[0], blocks.at(-1)?.ref);
});

test("crash recovery never ends for a writer that has left its group", () => {
  const config = configOf(ruleOf("three", 4, 1));
  const nothing = {
    fromRound: 0,
    lastCommit: 0,
    recipientNewest: undefined,
    senderNewest: undefined,
  };
  const frame = encodeDagMessage({ type: "hello", group: config.group, epoch: 0, ...nothing });
  const isRecovered = [false, true].map((hasLeft) => {
    const participant = new DagParticipant(config, {
      author: Author(3),
      sign: () => assert.fail(),
      verifier: fakeVerifier,
      pacing: { leaderTimeoutMs: 250, minRoundMs: 0 },
      records: [],
      guard: 0,
      maySign: false,
      hasLeft,
      seed: 1,
    });
    participant.step({ type: "start" }, 1000);
    for (const peer of authorsOf([0, 1, 2])) {
      participant.step({ type: "peer-up", peer }, 1000);
      participant.step({ type: "message", peer, frame }, 1000);
    }
    participant.look(1000);
    return participant.isCurrent;
  });
  assert.deepEqual(isRecovered, [true, false]);
});
