// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { Author, limits, Prng, Round } from "../../../src/core/base/index.ts";
import { segmentOf } from "../../../src/core/consensus/index.ts";
import { blockTime } from "../../../src/core/dag/abstention.ts";
import { encodeCommit } from "../../../src/core/dag/commit.ts";
import type { DagMachine } from "../../../src/core/dag/index.ts";
import { commitDigest } from "../../../src/core/dag/index.ts";
import { PeerRequests } from "../../../src/core/dag/peer-requests.ts";
import {
  authorsOf,
  configOf,
  forge,
  freshRecovery,
  machineOf,
  ownFirst,
  pushed,
  released,
  votingRounds,
} from "../../support/consensus/dag-forge.ts";
import { cheaterWorld } from "../../support/consensus/dag-siege.ts";
import { DagWorld, ruleOf } from "../../support/consensus/dag-world.ts";

/** Writer 1 votes for no commit. It abstains in every third round, so each undecided slot has an undecided anchor. */
function stallUntil(world: DagWorld, endRound: number): void {
  const step = world.step.bind(world);
  let signedRound = 0;
  world.step = (i, input) => {
    if (i !== 1) return step(i, input);
    if (input.type !== "block" || input.block.ref.round <= signedRound) return;
    const { round, parents } = input.block.header;
    signedRound = round;
    const tsMs = blockTime(world.now, round < endRound && round % 3 === 0);
    const block = forge(world.config, { author: 1, round, parents: ownFirst(parents, 1), tsMs });
    for (const peer of [0, 2]) world.deliver(1, peer, block);
  };
}

for (const restarts of [false, true])
  test(`every commit that ends a long stall gets the votes of the honest writers${restarts ? ", also across a restart" : ""}`, () => {
    const rule = ruleOf("three", 4, 1);
    const world = new DagWorld({ rule, seed: 1, delayMs: 2, hasAbstentions: true });
    const [honest = assert.fail()] = world.hosts;
    stallUntil(world, 200);
    world.kill(3);
    world.submit(0, ["first"]);
    world.run(world.now + 1000);
    world.submit(0, ["waits"]);
    for (let i = 0; i < 100_000 && honest.batches.length < 30; i++) world.run(world.now + 10);
    assert.ok(honest.signedRound >= 200, "the order has stalled");
    if (restarts) world.restart(0);
    world.run(world.now + 600_000);
    assert.ok(honest.batches.length > limits.commitLagMax + limits.commitVotesMax);
    const voted = new Set(
      honest.log.blocks
        .filter(({ ref }) => ref.author === 2)
        .flatMap(({ header }) => header.commitVotes.map(({ index }) => index)),
    );
    assert.ok(voted.size > limits.commitLagMax);
    assert.equal(voted.size, Math.max(...voted));
  });

test("without a certificate a writer stops ordering, and repeats its votes until it has one", () => {
  const { config, honest } = cheaterWorld(121);
  const machine = machineOf(config, 3);
  for (const block of honest.slice(0, 120).flat()) machine.step(pushed(block), 1000);
  assert.equal(machine.lastCommit.index, limits.commitVotesMax);
  machine.step({ type: "reachable", authors: authorsOf([0, 1, 2]) }, 1000);
  const below = honest[120] ?? [];
  const own = [
    ...below.flatMap((block) => machine.step(pushed(block), 60_000)),
    ...machine.step({ type: "tick" }, 90_000),
  ];
  assert.deepEqual(
    released(own).map(({ header }) => header.commitVotes.length),
    [limits.commitVotesMax, limits.commitVotesMax],
  );
  const parents = ownFirst(
    below.map(({ ref }) => ref),
    0,
  );
  const vote = forge(config, { author: 0, round: 122, parents, commitVotes: [machine.lastCommit] });
  machine.step(pushed(vote), 90_000);
  assert.ok(machine.lastCommit.index > 85);
});

test("a writer proposes nothing on parents that a commit with a far leader has pruned", () => {
  const { config, honest } = cheaterWorld(10);
  const signed = [57, 60, 200].map((leaderRound) => {
    const machine = machineOf(config, 3);
    const blocks = honest.flat();
    const refs = blocks.map(({ ref }) => ref);
    const leader = { ...(refs[leaderRound % 4] ?? assert.fail()), round: Round(leaderRound) };
    const commit = { index: 1, prev: machine.lastCommit.digest, leader, blocks: refs, tsMs: 1000 };
    const bytes = encodeCommit(commit);
    const digest = commitDigest(bytes);
    const certificate = { index: 1, digest, voters: [] };
    machine.step(
      { type: "certified", commits: [{ commit, bytes, digest, blocks }], certificate },
      1000,
    );
    machine.step({ type: "submit", ticket: 1, segment: segmentOf(0, [Buffer.from("x")]) }, 1000);
    return released(machine.step({ type: "reachable", authors: authorsOf([0, 1, 2]) }, 9000))
      .length;
  });
  assert.deepEqual(signed, [1, 0, 0]);
});

test("without a certificate a writer goes as far as f+1 others have voted", () => {
  const { config, honest } = cheaterWorld(160);
  const machine = machineOf(config, 3);
  for (const block of honest.flat()) machine.step(pushed(block), 1000);
  const below = (honest.at(-1) ?? []).map(({ ref }) => ref);
  const reached = [110, 100].map((index, author) => {
    const commitVotes = [{ index, digest: config.group }];
    machine.step(
      pushed(forge(config, { author, round: 161, parents: ownFirst(below, author), commitVotes })),
      1000,
    );
    return machine.lastCommit.index;
  });
  assert.deepEqual(reached, [limits.commitVotesMax, 100]);
});

test("a stalled writer requests the inventory from its horizon on", () => {
  const { config, honest } = cheaterWorld(70);
  const machine = machineOf(config, 3);
  for (const block of honest.flat()) machine.step(pushed(block), 1000);
  machine.step({ type: "submit", ticket: 1, segment: segmentOf(0, [Buffer.from("x")]) }, 1000);
  const requests = new PeerRequests(new Prng(1), 1);
  const sent = [1000, 60_000].flatMap(
    (nowMs) => requests.poll(machine, authorsOf([0]), nowMs).requests,
  );
  assert.deepEqual(
    sent.map(({ message }) => message),
    [{ type: "inventory-wanted", fromRound: machine.horizon }],
  );
});

test("a writer that awaits a certificate admits the same blocks as one that has it", () => {
  const { config, honest } = cheaterWorld(160);
  const machine = machineOf(config, 0, { ...freshRecovery, maySign: false });
  const below = (honest[149] ?? []).map(({ ref }) => ref);
  const invented = { round: Round(100), author: Author(3), digest: config.group };
  const block = forge(config, { author: 3, round: 151, parents: [invented, ...below] });
  const isAdmitted = [[...honest.slice(0, 150).flat(), block], honest.slice(150).flat()].map(
    (blocks) => {
      for (const one of blocks) machine.step(pushed(one), 1000);
      return machine.block(block.ref) !== undefined;
    },
  );
  assert.deepEqual([isAdmitted, machine.lastCommit.index], [[false, true], limits.commitVotesMax]);
});

test("a writer that adopts some of its waiting commits makes the others as usual", () => {
  const { config, honest } = cheaterWorld(120);
  const [ahead, machine] = [machineOf(config, 3), machineOf(config, 3)];
  for (const block of honest.flat())
    for (const one of [ahead, machine]) one.step(pushed(block), 1000);
  const certificate = { ...ahead.lastCommit, voters: [] };
  const commits = ahead
    .step({ type: "certified", commits: [], certificate }, 1000)
    .flatMap((effect) => {
      if (effect.type !== "persist-commit") return [];
      const blocks = effect.commit.blocks.flatMap((ref) => machine.block(ref) ?? []);
      return [{ ...effect, digest: commitDigest(effect.bytes), blocks }];
    });
  assert.ok(commits.length > 10);
  machine.step({ type: "certified", commits: commits.slice(0, 5), certificate }, 1000);
  assert.deepEqual(machine.lastCommit, ahead.lastCommit);
});

/** Returns what a stalled writer requests in two minutes from a peer that sends its inventory, and nothing else. */
function requestsOf(machine: DagMachine, peer: DagMachine) {
  machine.step({ type: "submit", ticket: 1, segment: segmentOf(0, [Buffer.from("x")]) }, 1000);
  const requests = new PeerRequests(new Prng(1), 1);
  const seen = { rounds: new Set<number>(), lags: 0 };
  for (let nowMs = 1000; nowMs < 121_000; nowMs += 100) {
    const due = requests.poll(machine, authorsOf([0]), nowMs);
    if (due.isLagging) seen.lags++;
    for (const { message } of due.requests) {
      if (message.type !== "inventory-wanted") continue;
      const refs = peer.blocks.inventory(message.fromRound);
      seen.rounds = new Set([...seen.rounds, ...refs.map(({ round }) => round)]);
      requests.onInventory(Author(0), refs);
    }
  }
  return seen;
}

test("a stalled writer learns of all blocks of a peer's uncertified commits, pruned or beyond one response", () => {
  const { config, honest } = cheaterWorld(400);
  const peer = machineOf(config, 3);
  for (const block of honest.flat()) peer.step(pushed(block), 1000);
  assert.deepEqual(peer.blocks.at(1), []);
  const { rounds, lags } = requestsOf(machineOf(config, 3), peer);
  assert.deepEqual([rounds.size, lags], [400, 0]);
});

test("a stalled writer reports a lag, ever more rarely, once f+1 writers have voted for later commits", () => {
  const { config, honest } = cheaterWorld(1);
  const parents = honest.flat().map(({ ref }) => ref);
  const commitVotes = [{ index: 70, digest: config.group }];
  const lags = [[0], [0, 1]].map((authors) => {
    const machine = machineOf(config, 3);
    for (const author of authors)
      machine.step(
        pushed(
          forge(config, { author, round: 2, parents: ownFirst(parents, author), commitVotes }),
        ),
        1000,
      );
    return requestsOf(machine, machine).lags;
  });
  assert.deepEqual(lags, [0, 8]);
});

test("an inventory has what the last commits pruned, also after a restart, but nothing older", () => {
  const config = configOf(ruleOf("three", 4, 1));
  const all = votingRounds(config, 100).flat();
  const machine = machineOf(config, 0, { ...freshRecovery, maySign: false });
  const commits = all
    .flatMap((block) => machine.step(pushed(block), 1000))
    .flatMap((effect) => (effect.type === "persist-commit" ? [effect.commit] : []));
  const listed = machine.blocks.inventory(0);
  assert.equal(listed[0]?.round, machine.horizon - 20);
  const blocks = all.filter(({ ref }) => ref.round > machine.forgottenRound);
  assert.deepEqual(
    machineOf(config, 0, { ...freshRecovery, blocks, commits }).blocks.inventory(0),
    listed,
  );
});
