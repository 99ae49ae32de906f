// Tier: quick
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { encodeMessage } from "../../../sim/index.ts";
import { Inbox } from "../../../src/app/host/loop/inbox.ts";
import { Author, Digest, limits, Round } from "../../../src/core/base/index.ts";
import { encode } from "../../../src/core/codec/index.ts";
import { segmentOf } from "../../../src/core/consensus/index.ts";
import { readPayload } from "../../../src/core/consensus/segment.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { CommitVotes } from "../../../src/core/dag/commit-votes.ts";
import { createEntry, type Entry } from "../../../src/core/dag/entry.ts";
import { Graph } from "../../../src/core/dag/graph.ts";
import {
  dagConfigOf,
  genesisRef,
  type Ref,
  refKey,
  type VerifiedBlock,
  verifyBlock,
} from "../../../src/core/dag/index.ts";
import { linearize } from "../../../src/core/dag/linearize.ts";
import { SuspendedBlocks } from "../../../src/core/dag/suspended-blocks.ts";
import { SuspensionQuotas } from "../../../src/core/dag/suspension-quotas.ts";
import type { HostInput } from "../../../src/core/replica/index.ts";
import {
  configOf,
  forge,
  freshRecovery,
  fullRounds,
  genesisParents,
  machineOf,
  ownFirst,
  pushed,
} from "../../support/consensus/dag-forge.ts";
import { ruleOf } from "../../support/consensus/dag-world.ts";
import { Driven, drivenWorld, plainHello } from "../../support/consensus/driven.ts";
import { blockOf } from "../../support/mirror/evidence-cast.ts";

// Each test plays an attack by one cheating writer of four, and checks the limit of its effect.

const config = configOf(ruleOf("three", 4, 1));
const { network, signatures } = drivenWorld;
const cast = {
  network,
  signer: signatures.signer,
  verifier: signatures.verifier,
  court: { network, dag: dagConfigOf(network), verifier: signatures.verifier },
};
let invention = 0;
const invented = (round: number, author: number): Ref => ({
  round: Round(round),
  author: Author(author),
  digest: Digest(sha256(Buffer.from(`${round} ${author} ${invention++}`))),
});
/** A valid block with parents that do not exist. */
const junk = (author: number, round: number): VerifiedBlock => {
  const others = [0, 1, 2, 3].filter((other) => other !== author);
  const parents = [author, ...others].map((other) => invented(round - 1, other));
  return forge(config, { author, round, parents });
};

describe("numbers that a cheater chooses", () => {
  const far = 2 ** 32 - 1;
  const below = [0, 1, 2].map((author) => invented(far - 1, author));
  const farBlock = forge(config, {
    author: 3,
    round: far,
    parents: [genesisRef(config, Author(3)), ...below],
  });

  test("a block of the highest round on genesis is dropped without a loop over rounds", () => {
    const machine = machineOf(config, 0);
    for (const block of fullRounds(config, 5).flat()) machine.step(pushed(block), 1);
    const effects = machine.step(pushed(farBlock), 2);
    assert.ok(effects.some((e) => e.type === "dropped" && e.code === "FAR_FUTURE"));
    assert.deepEqual(machine.blocks.skippedBy(farBlock), [], "a dropped block passes over nothing");
    assert.deepEqual(machine.blocks.inventory(far), []);
  });

  test("a waiting block passes over only blocks that are in the graph", () => {
    const machine = machineOf(config, 0);
    const rounds = fullRounds(config, 3);
    for (const block of rounds.flat()) machine.step(pushed(block), 1);
    const parents = [genesisRef(config, Author(3)), ...[0, 1, 2].map((a) => invented(9, a))];
    const over = forge(config, { author: 3, round: 10, parents });
    machine.step(pushed(over), 2);
    assert.equal(machine.sizes.suspended, 1);
    const own = rounds.flat().filter(({ ref }) => ref.author === 3);
    assert.deepEqual(
      machine.blocks.skippedBy(over),
      own.map(({ ref }) => ref),
    );
  });

  test("commit votes of f writers, however far ahead, make no host lag", () => {
    const votes = new CommitVotes(4, 2);
    const voting = (author: number, index: number, digest: string): VerifiedBlock => {
      const parents = fullRounds(config, 1)[0]?.map(({ ref }) => ref) ?? [];
      const commitVotes = [{ index, digest: Digest(digest.repeat(32)) }];
      return forge(config, { author, round: 2, parents: ownFirst(parents, author), commitVotes });
    };
    votes.observe(voting(3, Number.MAX_SAFE_INTEGER, "ee"));
    assert.equal(votes.endorsedIndex, 0);
    votes.observe(voting(1, 7, "aa"));
    assert.equal(votes.endorsedIndex, 7, "one of f+1 voters is honest");
    const certified = (): number | undefined => votes.certified?.index;
    assert.equal(certified(), undefined, "votes for two digests certify nothing");
    votes.observe(voting(2, 7, "aa"));
    assert.equal(certified(), 7, "f+1 equal votes certify a commit");
    assert.equal(votes.size, 0, "votes far ahead are not stored");
  });

  test("a block of the far future is no sign of life", () => {
    const driven = new Driven(0).meet();
    const others = [1, 2];
    const segment = segmentOf(0, [Buffer.from("work")]);
    const farOfCast = blockOf(cast, {
      author: 3,
      round: 1_000_000,
      change: {
        parents: [
          genesisRef(cast.court.dag, Author(3)),
          ...below.map((r) => ({ ...r, round: Round(999_999) })),
        ],
      },
    });
    driven.hear(3, { type: "block", wire: farOfCast.wire });
    let parents = [0, 1, 2, 3].map((author) => genesisRef(cast.court.dag, Author(author)));
    for (let round = 1; round < 60; round++) {
      driven.step({ type: "submit", ticket: round, segment });
      driven.wait(300);
      const own = driven.ownBlocks.at(-1);
      assert.ok(own?.ref.round === round, `round ${round} of ${own?.ref.round}`);
      const { commitVotes } = own.header;
      const blocks = others.map((author) =>
        blockOf(cast, {
          author,
          round,
          change: { parents: ownFirst(parents, author), commitVotes },
        }),
      );
      for (const [i, block] of blocks.entries())
        driven.hear(others[i] ?? 0, { type: "block", wire: block.wire });
      const refs = blocks.map((block) => {
        const verified = verifyBlock(block.wire, cast.court.dag, cast.verifier);
        assert.ok(verified.ok, verified.ok ? "" : verified.error.detail);
        return verified.value.ref;
      });
      parents = [own.ref, ...refs];
    }
    const opinion = driven.host.vitals.opinions.find(({ about }) => about === 3)?.opinion;
    assert.notEqual(
      opinion,
      "ok",
      "a writer that only sent a block of the far future counts as silent",
    );
  });
});

test("a commit orders a bounded number of blocks and bytes, the lowest rounds first", () => {
  const rounds = fullRounds(config, 6);
  const graph = new Graph<Entry>();
  for (const one of rounds.flat()) graph.add(createEntry(one));
  const [leader] = graph.atSlot(6, Author(0));
  assert.ok(leader !== undefined);
  const ordered = (blocksMax: number, bytesMax: number): number[] =>
    linearize(graph, leader, {
      horizon: 0,
      isOrdered: () => false,
      bytesOf: () => 100,
      blocksMax,
      bytesMax,
    }).map(({ ref }) => ref.round);
  assert.equal(ordered(1000, 1e9).length, 21);
  assert.deepEqual(ordered(6, 1e9), [1, 1, 1, 1, 2, 2]);
  assert.deepEqual(ordered(1000, 550), [1, 1, 1, 1, 2]);
});

describe("memory that a cheater fills", () => {
  const block = (author: number, round: number, parents: readonly Ref[]): VerifiedBlock =>
    forge(config, { author, round, parents: ownFirst(parents, author) });

  test("an ancestor of another writer's block waits, even if its author's share is full", () => {
    const gone: string[] = [];
    const suspended = new SuspendedBlocks(4, (ref) => gone.push(refKey(ref)));
    for (let i = 0; i < 400; i++) {
      const one = junk(3, 2 + (i % 3));
      suspended.suspend(one, one.header.parents);
    }
    assert.ok(suspended.fullness <= 1 && gone.length > 100, "junk is bounded");
    // An honest block descends from a chain of the cheater's blocks.
    let parents = [0, 1, 2, 3].map((author) => invented(20, author));
    const chain: VerifiedBlock[] = [];
    for (let round = 21; round < 40; round++) {
      const own = block(3, round, parents);
      chain.push(own);
      parents = [own.ref, ...[0, 1, 2].map((author) => invented(round, author))];
    }
    const honest = block(1, 40, parents);
    for (const next of [honest, ...chain.toReversed()]) {
      suspended.suspend(next, next.header.parents);
      assert.ok(suspended.has(refKey(next.ref)), `round ${next.ref.round} is parked`);
    }
    assert.ok(
      suspended.missing().some((ref) => ref.round === 20),
      "the missing ancestors are requested",
    );
    for (let i = 0; i < 400; i++) {
      const one = junk(3, 2 + (i % 3));
      suspended.suspend(one, one.header.parents);
    }
    for (const next of [honest, ...chain])
      assert.ok(suspended.has(refKey(next.ref)), "more junk does not evict them");
  });

  test("a full share keeps its lowest rounds, in whatever order blocks arrive", () => {
    const suspended = new SuspendedBlocks(4, () => undefined);
    const parked = Array.from({ length: 400 }, (_, i) => junk(1, i % 2 === 0 ? 500 - i : 100 + i));
    for (const one of parked) suspended.suspend(one, one.header.parents);
    const here = parked.filter((one) => suspended.has(refKey(one.ref))).map(({ ref }) => ref.round);
    const gone = parked
      .filter((one) => !suspended.has(refKey(one.ref)))
      .map(({ ref }) => ref.round);
    assert.ok(here.length > 100 && gone.length > 50);
    assert.ok(
      Math.max(...here) <= Math.min(...gone),
      "every evicted round is at least as high as every kept one",
    );
  });

  test("missing blocks are requested on behalf of each author in turn", () => {
    const suspended = new SuspendedBlocks(4, () => undefined);
    for (let i = 0; i < 140; i++) {
      const one = junk(3, 2);
      suspended.suspend(one, one.header.parents);
    }
    const honest = junk(1, 50);
    suspended.suspend(honest, honest.header.parents);
    const first = suspended.missing().slice(0, limits.fetchRefsMax).map(refKey);
    for (const parent of honest.header.parents)
      assert.ok(
        first.includes(refKey(parent)),
        "the honest author's parents are among the first requests",
      );
  });

  test("a block that only one honest host was shown reaches the others by inventory", () => {
    const rounds = fullRounds(config, 3);
    const [informed, stuck] = [machineOf(config, 0), machineOf(config, 1)];
    const secret = rounds[2]?.[3];
    assert.ok(secret !== undefined);
    for (const one of rounds.flat()) {
      informed.step(pushed(one), 1);
      if (one !== secret) stuck.step(pushed(one), 1);
    }
    stuck.step({ type: "inventory", refs: informed.blocks.inventory(1), from: Author(0) }, 2);
    assert.deepEqual(stuck.admission.missing(), [secret.ref]);
    stuck.step({ type: "block", block: secret, from: Author(0), delivery: "fetched" }, 3);
    assert.ok(stuck.block(secret.ref) !== undefined);
    assert.deepEqual(stuck.admission.missing(), []);
  });

  test("a peer's new inventory replaces its old one, so that missing blocks are bounded", () => {
    const machine = machineOf(config, 0);
    for (let i = 0; i < 20; i++) {
      const refs = Array.from({ length: limits.inventoryRefsMax }, (_, k) =>
        invented(1 + (k % 400), k % 4),
      );
      machine.step({ type: "inventory", refs, from: Author(3) }, i);
    }
    assert.ok(machine.admission.missing().length <= 4 * limits.fetchRefsMax);
  });
});

describe("frames that a cheater sends", () => {
  const message = (peer: number, length: number): HostInput => ({
    type: "message",
    peer: Author(peer),
    frame: new Uint8Array(length),
  });

  test("a waiting frame counts with its overhead, so that short frames are not free", () => {
    const inbox = new Inbox<HostInput>();
    for (let i = 0; i < 1000; i++) inbox.push(message(3, 2));
    assert.equal(inbox.queuedBytes(Author(3)), 1000 * (limits.frameOverheadBytes + 2));
    assert.equal(inbox.queuedBytes(Author(1)), 0);
    while (!inbox.isEmpty) Array.from(inbox.take());
    assert.equal(inbox.queuedBytes(Author(3)), 0);
  });

  test("the inbox serves peers and the host's own inputs in turn", () => {
    const inbox = new Inbox<HostInput>();
    for (let i = 0; i < 100_000; i++) inbox.push(message(3, 2));
    inbox.push(message(1, 9));
    inbox.push({ type: "tick" });
    inbox.push(message(1, 10));
    const taken = Array.from(inbox.take());
    const place = (test: (input: HostInput) => boolean): number => taken.findIndex(test);
    assert.ok(place((input) => input.type === "message" && input.frame.length === 9) <= 2);
    assert.ok(place((input) => input.type === "message" && input.frame.length === 10) <= 5);
    assert.ok(place(({ type }) => type === "tick") <= 2);
    assert.ok(taken.length < 100, `one turn takes ${taken.length} of a flood`);
  });

  test("the inbox keeps the order of each peer's frames", () => {
    const inbox = new Inbox<HostInput>();
    for (let i = 1; i <= 500; i++) for (const peer of [1, 2]) inbox.push(message(peer, i));
    const seen = new Map<number, number[]>();
    while (!inbox.isEmpty)
      for (const input of Array.from(inbox.take()))
        if (input.type === "message")
          seen.set(input.peer, [...(seen.get(input.peer) ?? []), input.frame.length]);
    for (const lengths of seen.values())
      assert.deepEqual(
        lengths,
        Array.from({ length: 500 }, (_, i) => i + 1),
      );
  });

  test("unsolicited blocks are faults, and close the link", () => {
    const driven = new Driven(0).meet();
    const wires = [blockOf(cast, { author: 3, round: 900 }).wire];
    for (let i = 0; i < 40; i++) driven.hear(3, { type: "blocks", wires });
    assert.ok(driven.drops.every((code) => code === "NOT_ASKED"));
    assert.ok(driven.effects.some(({ type }) => type === "disconnect"));
  });

  test("a host answers a limited number of small requests from a peer", () => {
    const driven = new Driven(0).meet();
    for (let i = 0; i < 2000; i++) driven.hear(3, { type: "probe" });
    const answers = driven.said.filter(({ type }) => type === "probed").length;
    assert.ok(answers > 0 && answers <= 64, `${answers} answers`);
    assert.ok(driven.drops.includes("TOO_OFTEN"));
    const [link] = driven.effects.filter(({ type }) => type === "disconnect");
    assert.equal(link, undefined, "frequent questions are no fault");
  });
});

describe("a peer that reconnects", () => {
  test("a peer keeps its faults when it reconnects", () => {
    const driven = new Driven(0).meet();
    const back = (): void => {
      driven.step({ type: "peer-down", peer: Author(3) });
      driven.step({ type: "peer-up", peer: Author(3), session: 2 });
      driven.hear(3, plainHello);
    };
    for (let i = 0; i < limits.peerFaultsMax; i++) {
      driven.hear(3, { type: "range", range: { commits: [], voters: [] } });
      back();
    }
    const closed = (): number => driven.effects.filter(({ type }) => type === "disconnect").length;
    assert.equal(closed(), 0);
    driven.hear(3, { type: "range", range: { commits: [], voters: [] } });
    assert.equal(closed(), 1, "one fault more than the limit closes the link");
    driven.wait(6000);
    back();
    driven.hear(3, { type: "range", range: { commits: [], voters: [] } });
    assert.equal(closed(), 1, "one fault is forgiven after a while");
  });

  test("a peer that reconnects gets only the newest blocks, as many as fit in an answer", () => {
    const texts = Array.from({ length: 8 }, () => "x".repeat(60_000));
    const blocks: VerifiedBlock[] = [];
    for (let round = 1; round <= 24; round++) {
      const below =
        round === 1 ? genesisParents(config, 0) : blocks.slice(-4).map(({ ref }) => ref);
      for (let author = 0; author < 4; author++) {
        const parents = ownFirst(below, author);
        blocks.push(forge(config, { author, round, parents, texts: author === 0 ? texts : [] }));
      }
    }
    const machine = machineOf(config, 0, { ...freshRecovery, blocks, signedRound: 24 });
    const rounds = machine.blocks.ownAbove(0).map(({ ref }) => ref.round);
    assert.deepEqual(
      rounds,
      Array.from({ length: 17 }, (_, i) => i + 8),
      "17 blocks of 480 kB are 8 MiB",
    );
    assert.equal(machine.blocks.ownAbove(20).length, 4);
  });
});

describe("a writer that has lost its disk", () => {
  test("a recovered writer builds on its last block, although that arrives late", () => {
    const machine = machineOf(config, 0, { ...freshRecovery, maySign: false });
    const rounds = fullRounds(config, 5);
    const [withheld] = rounds[3]?.filter(({ ref }) => ref.author === 3) ?? [];
    machine.step({ type: "reachable", authors: new Set([1, 2, 3].map(Author)) }, 1);
    for (const block of rounds.slice(0, 4).flat())
      if (block !== withheld) machine.step(pushed(block), 2);
    const [own] = rounds[4] ?? [];
    const [one, two] = rounds[4]?.slice(1) ?? [];
    assert.ok(withheld && own && one && two);
    // Its own last block waits for a block that a cheater withholds.
    machine.step({ type: "block", block: own, from: Author(3), delivery: "fetched" }, 3);
    machine.step({ type: "resume", minRound: 6 }, 4);
    for (const block of [one, two]) machine.step(pushed(block), 5);
    machine.step({ type: "submit", ticket: 1, segment: segmentOf(0, [Buffer.from("on")]) }, 6);
    machine.step({ type: "block", block: withheld, from: Author(3), delivery: "fetched" }, 7);
    const effects = machine.step({ type: "tick" }, 5000);
    const [next] = effects.flatMap((effect) => (effect.type === "broadcast" ? [effect.block] : []));
    assert.equal(next?.ref.round, 6);
    assert.equal(next.header.parents[0]?.digest, own.ref.digest);
  });
});

test("payload of a convicted writer starts no round", () => {
  const machine = machineOf(config, 0);
  const rounds = fullRounds(config, 5);
  machine.step({ type: "reachable", authors: new Set([1, 2, 3].map(Author)) }, 1);
  machine.step({ type: "standing", shunned: [], corrupt: new Set([Author(3)]) }, 1);
  for (const block of rounds.flat()) machine.step(pushed(block), 2);
  assert.equal(machine.wantsRound, false);
  const below = rounds.at(-1)?.map(({ ref }) => ref) ?? [];
  const payload = (author: number): VerifiedBlock =>
    forge(config, { author, round: 6, parents: ownFirst(below, author), texts: ["more"] });
  machine.step(pushed(payload(3)), 3);
  assert.equal(machine.wantsRound, false, "payload of the convicted writer");
  machine.step(pushed(payload(2)), 3);
  assert.equal(machine.wantsRound, true, "payload of another writer");
});

test("a probe takes two bytes", () => {
  assert.equal(encodeMessage({ type: "probe" }).length, 2);
});

test("a peer with costly frames gets one time slice of an iteration", () => {
  const inbox = new Inbox<HostInput>();
  for (let i = 0; i < 40; i++)
    inbox.push({ type: "message", peer: Author(i % 2), frame: Uint8Array.of(i) });
  let [costly, cheap] = [0, 0];
  for (const input of inbox.take(() => 10 * costly))
    if ("peer" in input && input.peer === 0) costly++;
    else cheap++;
  assert.deepEqual([costly, cheap], [3, 20]);
});

test("a quota counts the decoded segments of a suspended block", () => {
  const quotas = new SuspensionQuotas({ blocks: 100, bytes: 2 ** 20 });
  const block = { wire: new Uint8Array(1), segments: Array(limits.segmentsMax) };
  quotas.charge({ block, causes: new Set() } as never, new Set([Author(0)]));
  assert.ok(quotas.fullness > 1);
});

test("most of a burst of small requests is dropped", () => {
  const driven = new Driven(0).meet();
  for (let i = 0; i < 100; i++) driven.hear(3, { type: "nudge" });
  assert.deepEqual(driven.drops, Array(100 - 32).fill("TOO_OFTEN"));
});

test("decoding a payload stops after as many items as a valid one has", () => {
  const read = readPayload(encode(Array(4 * limits.segmentsMax + 1).fill(0)));
  assert.equal(read.ok || read.error.code, "TOO_MANY_ITEMS");
});

test("a cheater that names an honest block first cannot evict it with junk", () => {
  const suspended = new SuspendedBlocks(4, () => undefined);
  const honest = junk(1, 100);
  suspended.advertise([honest.ref], Author(3));
  const flood = Array.from({ length: 2 * limits.suspendedBlocksMax }, () => junk(3, 10));
  for (const block of [honest, ...flood]) suspended.suspend(block, block.header.parents);
  assert.ok(suspended.has(refKey(honest.ref)));
});

test("a block that an honest writer advertises is fetched, however many ancestors of its other blocks are invented", () => {
  const suspended = new SuspendedBlocks(4, () => undefined);
  const flood = Array.from({ length: 100 }, () => junk(3, 10));
  const [real, child] = [invented(60, 3), junk(3, 61)];
  for (const block of flood) suspended.suspend(block, block.header.parents);
  suspended.suspend(child, [real]);
  suspended.advertise([...flood.map(({ ref }) => ref), real], Author(1));
  assert.ok(suspended.missing().map(refKey).includes(refKey(real)));
});
