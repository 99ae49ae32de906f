// Tier: quick
// One real writer among three scripted ones, with a test for each rule that `docs/spec/pbft.md` adds to the agreement.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createSignatures, nonceOf } from "../../../sim/index.ts";
import { Author, Digest } from "../../../src/core/base/index.ts";
import { type ConsensusInput, type Segment, segmentOf } from "../../../src/core/consensus/index.ts";
import { sha256Text } from "../../../src/core/crypto/index.ts";
import {
  configOf,
  decodeMessage,
  encodeMessage,
  genesisHeader,
  guardOf,
  type Header,
  nextHeader,
  type PbftMessage,
  pbft,
  readRequest,
  type Status,
  signRequest,
  signVote,
} from "../../../src/core/pbft/index.ts";
import { RoundTimer } from "../../../src/core/pbft/round-timer.ts";

const pacing = { leaderTimeoutMs: 250, minRoundMs: 0 };
const startMs = 1_700_000_000_000;
const { signer, verifier } = createSignatures(false);
const keys = [0, 1, 2, 3].map((i) => signer(`w${i}`).publicKey);
const epoch = { group: Digest(sha256Text("rules")), epoch: 0, keys, startMs: 0, batchesBefore: 0 };
const configured = pbft.configure({}, { n: 4, f: 1, c: 0, k: 0 });
assert.ok(configured.ok);
const protocol = configured.value.protocolOf(epoch);
const config = configOf({ ...epoch, f: 1, quorum: 3, genesisDigest: protocol.genesisDigest });
const genesis = genesisHeader(config);
const as = (i: number) => ({ config, self: Author(i), sign: signer(`w${i}`).sign });

const checksOf = ([segment]: readonly Segment[]): number =>
  segment?.kind === 1 ? segment.data.length : 0;

/** Writer 0 leads round 0 of height 1, and writer 1 the next round or height. */
class Subject {
  readonly sent: PbftMessage[] = [];
  readonly effects: string[] = [];
  /** For each own request, the peers to which it was not pushed. */
  readonly skipped: (readonly number[])[] = [];
  guard = 0;
  nowMs = startMs;
  readonly consensus;

  constructor(self: number, linked = [0, 1, 2, 3]) {
    const rest = { records: [], guard: 0, maySign: true, hasLeft: false, seed: 0 };
    const { self: author, sign } = as(self);
    const parts = { author, sign, verifier, pacing, nonce: nonceOf("subject"), checksOf, ...rest };
    this.consensus = protocol.participant(parts);
    this.step({ type: "start" });
    for (const peer of linked.filter((one) => one !== self)) {
      this.step({ type: "peer-up", peer: Author(peer) });
      this.status(peer);
    }
  }

  step(input: ConsensusInput): void {
    for (const step of [this.consensus.step(input, this.nowMs), this.consensus.look(this.nowMs)]) {
      for (const record of step.records) if (record.type === "guard") this.guard = record.place;
      for (const effect of step.effects) {
        const message = effect.type === "broadcast" ? decodeMessage(effect.frame) : undefined;
        if (message?.ok) this.sent.push(message.value);
        if (message?.ok && message.value.type === "request" && effect.type === "broadcast")
          this.skipped.push(effect.except ?? []);
        this.effects.push(effect.type);
      }
    }
  }

  wait(ms: number): void {
    for (const endMs = this.nowMs + ms; this.nowMs < endMs; this.step({ type: "tick" }))
      this.nowMs += 10;
  }

  from(peer: number, message: PbftMessage): void {
    this.step({ type: "message", peer: Author(peer), frame: encodeMessage(message) });
  }

  status(peer: number, fields: Partial<Status> = {}): void {
    const idle = {
      decided: 0,
      isRecovering: false,
      isWaiting: false,
      stored: [],
      served: 0,
      received: 0,
    };
    const none = { fetch: null, echo: null, proposed: null };
    this.from(peer, { type: "status", ...epoch, clockMs: this.nowMs, ...idle, ...none, ...fields });
  }

  request(author: number, { number = 1, bytes = 8, kind = 0, isSent = true } = {}) {
    const segments = [segmentOf(kind, [Buffer.alloc(bytes)])];
    const request = signRequest({ number, nonce: nonceOf("peer"), segments }, as(author));
    if (isSent) this.from(author, { type: "request", wire: request.wire });
    return request;
  }

  propose(parts: Header["parts"], { last = genesis, tsMs = this.nowMs } = {}): Header {
    const header = nextHeader(last, { round: 0, tsMs, parts }, config);
    const vote = ballot(header.proposer, "prepare", header);
    const proposal = { vote, header, roundChanges: [], certificate: null };
    this.from(header.proposer, { type: "proposal", ...proposal });
    return header;
  }

  vote(phase: "prepare" | "commit", header: Header, authors: readonly number[]): void {
    for (const author of authors)
      this.from(author, { type: phase, vote: ballot(author, phase, header) });
  }

  enter(author: number, round: number): void {
    const content = { phase: "round-change", height: 1, round, prepared: null } as const;
    this.from(author, {
      type: "round-change",
      vote: signVote(content, as(author)),
      prepared: null,
    });
  }

  count(type: PbftMessage["type"]): number {
    return this.sent.filter((message) => message.type === type).length;
  }
}

function ballot(author: number, phase: "prepare" | "commit", { index, digest }: Header) {
  return signVote({ phase, height: index, round: 0, digest }, as(author));
}

function assertLeavesAfter(writer: Subject, ms: number): void {
  const before = writer.count("round-change");
  writer.wait(ms - 20);
  assert.equal(writer.count("round-change"), before);
  writer.wait(40);
  assert.equal(writer.count("round-change"), before + 1);
}

test("round 0 is timed from another writer's request, never from an own one", () => {
  const writer = new Subject(3);
  writer.step({ type: "submit", ticket: 1, segment: segmentOf(0, [Buffer.from("own")]) });
  writer.wait(5000);
  writer.request(2);
  assertLeavesAfter(writer, 1000);
});

test("a later round is timed only once a quorum has entered it", () => {
  const writer = new Subject(3);
  writer.request(2);
  assertLeavesAfter(writer, 1000);
  writer.enter(2, 1);
  writer.wait(5000);
  writer.enter(0, 1);
  assertLeavesAfter(writer, 1000);
});

test("a leader that is recovering gets a quarter of the timeout", () => {
  const writer = new Subject(3);
  writer.status(0, { isRecovering: true });
  writer.request(2);
  assertLeavesAfter(writer, 250);
});

for (const [linked, ms] of [
  [[0, 1, 2], 1000],
  [[0, 1], 250],
] as const)
  test(`a round that one of ${linked.length} linked peers has left lasts ${ms} ms`, () => {
    const writer = new Subject(3, [...linked]);
    writer.wait(5000);
    writer.enter(1, 7);
    writer.request(0);
    assertLeavesAfter(writer, ms);
  });

function fail(timer: RoundTimer, leader: number, afterMs: number): void {
  timer.start(0);
  timer.onFailed([Author(leader)], afterMs);
}

test("f leaders can neither double the timeout nor halve it, but f+1 can", () => {
  const timer = new RoundTimer(1, pacing);
  const decide = (leader: number): void => {
    timer.start(0);
    timer.onDecided(Author(leader), 1);
  };
  for (let i = 0; i < 5; i++) fail(timer, 0, 1000);
  assert.equal(timer.timeoutMs, 1000);
  fail(timer, 1, 1000);
  for (let i = 0; i < 5; i++) decide(2);
  assert.equal(timer.timeoutMs, 2000);
  decide(3);
  assert.equal(timer.timeoutMs, 1000);
});

test("the timeout grows only with the time spent in failed rounds, up to 32 s", () => {
  const timer = new RoundTimer(1, pacing);
  const timeoutsMs = Array.from({ length: 1000 }, (_, round) => {
    fail(timer, round % 4, 250);
    return timer.timeoutMs;
  });
  assert.deepEqual(
    [2, 3, 10, 11, 999].map((round) => timeoutsMs[round]),
    [1000, 2000, 2000, 4000, 32_000],
  );
});

test("the leaders of skipped rounds count as failed", () => {
  const writer = new Subject(3);
  writer.request(2);
  // Writer 0 leads all three rounds.
  for (const round of [4, 8]) {
    writer.wait(600);
    for (const peer of [1, 2]) writer.enter(peer, round);
  }
  assertLeavesAfter(writer, 2000);
});

test("a writer prepares only once it has the requests, and moves its guard with each vote", () => {
  const writer = new Subject(3);
  const request = writer.request(2, { isSent: false });
  const header = writer.propose([request]);
  assert.equal(writer.count("prepare"), 0);
  writer.request(2);
  assert.equal(writer.guard, guardOf(ballot(3, "prepare", header)));
  writer.vote("prepare", header, [1]);
  assert.equal(writer.guard, guardOf(ballot(3, "commit", header)));
});

test("a header that names a writer twice is refused", () => {
  const writer = new Subject(3);
  const request = writer.request(2);
  writer.propose([request, request]);
  assert.deepEqual([writer.count("prepare"), writer.effects.includes("fault")], [0, true]);
});

for (const [offsetMs, prepares] of [
  [900, 1],
  [1100, 0],
  [-5900, 1],
  [-6100, 0],
] as const)
  test(`a header whose time is off by ${offsetMs} ms gets ${prepares} votes, whatever one clock says`, () => {
    const writer = new Subject(3);
    writer.status(0, { clockMs: startMs + 1000 * offsetMs });
    writer.propose([writer.request(2)], { tsMs: startMs + offsetMs });
    assert.equal(writer.count("prepare"), prepares);
  });

test("a leader names a large request only once a quorum has it", () => {
  const leader = new Subject(0);
  const request = leader.request(2, { bytes: 20_000 });
  assert.equal(leader.count("proposal"), 0);
  leader.from(1, { type: "stored", ...request });
  assert.equal(leader.count("proposal"), 1);
});

test("a request waits for the checks of its writer's previous one, beyond a burst of 1024", () => {
  const writer = new Subject(3);
  const last = writer.propose([writer.request(2, { kind: 1, bytes: 1224 })]);
  writer.vote("commit", last, [0, 1, 2]);
  writer.propose([writer.request(2, { number: 2 })], { last });
  writer.wait(90);
  assert.equal(writer.count("prepare"), 1);
  writer.wait(20);
  assert.equal(writer.count("prepare"), 2);
});

for (const [behind, isSlowed] of [
  [16, false],
  [17, true],
] as const)
  test(`while a peer is ${behind} heights behind, bytes are ${isSlowed ? "" : "not "}limited`, () => {
    const writer = new Subject(3);
    let last = genesis;
    // Ten requests of 64 kB exceed the burst. Writer 3 leads neither the last height nor the next.
    for (let number = 1; number <= 28; number++) {
      for (const peer of [0, 2]) writer.status(peer, { decided: number - 1 });
      writer.status(1, { decided: Math.max(0, number - behind) });
      const parts = [writer.request(2, { number, bytes: 64_000 })];
      last = nextHeader(last, { round: 0, tsMs: writer.nowMs, parts }, config);
      const votes = [0, 1, 2].map((author) => ballot(author, "commit", last));
      const certificate = { ...ballot(0, "commit", last), signatures: votes };
      writer.from(0, { type: "decision", header: last, certificate });
    }
    assert.equal(writer.consensus.horizon, 28);
    const before = writer.count("prepare");
    writer.propose([writer.request(2, { number: 29 })], { last });
    assert.equal(writer.count("prepare"), before + (isSlowed ? 0 : 1));
    writer.wait(80);
    assert.equal(writer.count("prepare"), before + 1);
  });

test("links have a lower limit, except before version 6, where ranges travel on them", () => {
  const limitIn = (version: number) => protocol.linkBytesMax?.({ protocol: version });
  assert.deepEqual([limitIn(5), limitIn(6)], [undefined, 12 * 2 ** 20]);
});

test("time never decreases", () => {
  const writer = new Subject(3);
  const last = writer.propose([writer.request(2)]);
  writer.vote("commit", last, [0, 1, 2]);
  writer.propose([writer.request(2, { number: 2 })], { last, tsMs: last.tsMs - 1 });
  assert.deepEqual([writer.consensus.horizon, writer.count("prepare")], [1, 1]);
});

test("a commit vote convicts with a vote for another header, or with a round change that denies it", () => {
  for (const offence of ["another header", "denial"]) {
    const writer = new Subject(3);
    const header = writer.propose([writer.request(2)]);
    writer.vote("commit", header, [1]);
    assert.ok(!writer.effects.includes("misbehaviour"));
    if (offence === "denial") writer.enter(1, 1);
    else writer.vote("commit", { ...header, digest: genesis.digest }, [1]);
    assert.ok(writer.effects.includes("misbehaviour"), offence);
  }
});

test("a writer recovers if a peer shows it a forgotten vote, but not for a forged one", () => {
  const writer = new Subject(3);
  const header = nextHeader(genesis, { round: 0, tsMs: startMs, parts: [] }, config);
  writer.status(1, { echo: { ...ballot(1, "prepare", header), author: Author(3) } });
  assert.equal(writer.consensus.vitals.isSigning, true);
  writer.status(2, { echo: ballot(3, "prepare", header) });
  writer.propose([writer.request(2)]);
  assert.deepEqual([writer.consensus.vitals.isSigning, writer.count("prepare")], [false, 0]);
});

test("a backlogged writer keeps voting, and sends its submissions afterwards as one request", () => {
  const writer = new Subject(3);
  writer.step({ type: "throttle", pace: "full", isBacklogged: true });
  for (const ticket of [1, 2, 3])
    writer.step({ type: "submit", ticket, segment: segmentOf(0, [Buffer.from("own")]) });
  writer.propose([writer.request(2)]);
  assert.deepEqual([writer.count("prepare"), writer.count("request")], [1, 0]);
  writer.step({ type: "throttle", pace: "full", isBacklogged: false });
  const requests = writer.sent.flatMap((one) => (one.type === "request" ? [one.wire] : []));
  assert.deepEqual(
    requests.map((wire) => Buffer.from(wire).toString().match(/own/g)?.length),
    [3],
  );
});

test("a leader whose clock is 3 s fast proposes a time that others accept, whatever one clock says", () => {
  const writer = new Subject(0);
  writer.status(1, { clockMs: startMs + 60_000 });
  for (const peer of [2, 3]) writer.status(peer, { clockMs: startMs - 3000 });
  writer.request(2);
  const proposal = writer.sent.find((message) => message.type === "proposal");
  assert.equal(proposal?.header.tsMs, startMs - 2500);
});

for (const [aheadMs, prepares] of [
  [300_000, 1],
  [302_000, 0],
] as const)
  test(`if all other clocks are ${aheadMs} ms ahead, a writer sends ${prepares} PREPAREs`, () => {
    const writer = new Subject(3);
    for (const peer of [0, 1, 2]) writer.status(peer, { clockMs: startMs + aheadMs });
    writer.propose([writer.request(2)], { tsMs: startMs + aheadMs });
    assert.equal(writer.count("prepare"), prepares);
  });

test("a writer recovers if a peer has accepted a proposal of its own that it does not know", () => {
  const writer = new Subject(0);
  const header = nextHeader(genesis, { round: 0, tsMs: startMs, parts: [] }, config);
  writer.status(1, { proposed: ballot(0, "prepare", header) });
  assert.equal(writer.consensus.vitals.isSigning, false);
});

test("an author skips a peer that has not confirmed 1.25 MiB, until it does", () => {
  const writer = new Subject(3);
  const segment = segmentOf(0, Array(7).fill(Buffer.alloc(65_000)));
  let last = genesis;
  for (let number = 1; number <= 5; number++) {
    if (number === 5) writer.status(2, { received: 1, decided: last.index });
    writer.step({ type: "submit", ticket: number, segment });
    const sent = writer.sent.findLast((message) => message.type === "request");
    const request = readRequest(sent?.wire ?? assert.fail(), config);
    assert.ok(request.ok);
    for (const peer of [0, 1]) writer.status(peer, { received: number, decided: last.index });
    last = nextHeader(last, { round: 0, tsMs: startMs, parts: [request.value] }, config);
    const signatures = [0, 1, 2].map((author) => ballot(author, "commit", last));
    const certificate = { ...ballot(0, "commit", last), signatures };
    writer.from(0, { type: "decision", header: last, certificate });
  }
  assert.deepEqual(writer.skipped, [[], [], [], [2], []]);
});

test("a writer confirms a peer's requests after 128 KiB, also those that it does not keep", () => {
  const writer = new Subject(3);
  const sends = () => writer.effects.filter((type) => type === "send").length;
  const before = sends();
  for (const number of [50, 51]) writer.request(2, { number, bytes: 60_000 });
  assert.equal(sends(), before);
  writer.request(2, { number: 52, bytes: 60_000 });
  assert.equal(sends(), before + 1);
});
