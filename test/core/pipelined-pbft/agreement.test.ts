// Tier: quick
import assert from "node:assert/strict";
import { beforeEach, describe, test } from "node:test";
import { createSignatures } from "../../../sim/kernel/crypto.ts";
import { Author, type Digest, limits } from "../../../src/core/base/index.ts";
import { encodePayload, type Submission, segmentOf } from "../../../src/core/consensus/index.ts";
import { Agreement } from "../../../src/core/pipelined-pbft/agreement.ts";
import type { AgreementOutput } from "../../../src/core/pipelined-pbft/agreement-output.ts";
import {
  type Batch,
  genesisBatch,
  makeBatch,
  nextBatch,
  type Request,
  requestSigner,
} from "../../../src/core/pipelined-pbft/batch.ts";
import type { PbftConfig } from "../../../src/core/pipelined-pbft/config.ts";
import { receiveData, receiveRange } from "../../../src/core/pipelined-pbft/intake.ts";
import { verifyChain } from "../../../src/core/pipelined-pbft/range.ts";
import { requestRecord, viewStateRecord } from "../../../src/core/pipelined-pbft/records.ts";
import { Requests } from "../../../src/core/pipelined-pbft/requests.ts";
import { type NewView, viewChangeBytes } from "../../../src/core/pipelined-pbft/view-change.ts";
import {
  genesisTip,
  type Phase,
  type Vote,
  type VoteCertificate,
  voteBytes,
} from "../../../src/core/pipelined-pbft/vote.ts";

const signatures = createSignatures(false);
const sign = (author: number) => (message: Uint8Array) =>
  signatures.signer(`w${author}`).sign(message);
const startMs = 1_000_000;
const config: PbftConfig = {
  group: "a".repeat(64) as Digest,
  epoch: 0,
  keys: [0, 1, 2, 3].map((author) => signatures.signer(`w${author}`).publicKey),
  f: 1,
  quorum: 3,
  startMs,
  batchesBefore: 0,
  genesisDigest: "0".repeat(64) as Digest,
  votes: "to-everybody",
};
const genesis = genesisBatch(config);
const requestOf = (author: number, number: number): Request =>
  requestSigner(
    config,
    Author(author),
    sign(author),
  )(number, encodePayload([segmentOf(0, [Buffer.from(`${author}/${number}`)])]));

function voteFor(author: number, { index, digest }: Batch, phase: Phase = "prepare"): Vote {
  const said = { phase, view: 0, index, digest };
  return { ...said, author: Author(author), signature: sign(author)(voteBytes(config, said)) };
}

/** The batch after genesis that orders `requests`. `other` overrides its fields. */
function batchOf(requests: readonly Request[], other: Partial<Batch> = {}): Batch {
  const ordered = [...genesis.ordered];
  for (const { author } of requests) ordered[author] = (ordered[author] ?? 0) + 1;
  const names = requests.map(({ author, digest }) => ({ author, digest }));
  const said = { index: 1, prev: genesis.digest, tsMs: startMs, requests: names, ordered };
  return makeBatch({ ...said, ...other });
}

/** Opens a view, 2 unless given, with the view changes of these writers. All name the batch that was `prepared`. */
function openingBy(authors: readonly number[], prepared?: VoteCertificate, view = 2): NewView {
  const { certificate: _, ...genesisOnly } = genesisTip(config);
  const tip = prepared ?? genesisOnly;
  const change = {
    view,
    isReturning: false,
    tip: { view: tip.view, index: tip.index, digest: tip.digest },
  };
  const changes = authors.map((author) => ({
    ...change,
    author: Author(author),
    signature: sign(author)(viewChangeBytes(config, change)),
  }));
  return { view, changes, certificate: prepared };
}

describe("proposals of the primary", () => {
  let backup: Agreement;
  let votes: Vote[];
  const first = requestOf(2, 1);
  const second = requestOf(2, 2);

  beforeEach(() => {
    votes = [];
    const nothing = (): void => undefined;
    const say: AgreementOutput = {
      log: nothing,
      guard: nothing,
      request: nothing,
      propose: nothing,
      certificate: nothing,
      viewChange: nothing,
      newView: nothing,
      accept: nothing,
      certified: nothing,
      misbehaviour: nothing,
      violation: nothing,
      forwardVote: nothing,
      vote: (vote) => void votes.push(vote),
    };
    const of = { config, self: Author(1), sign: sign(1), verifier: signatures.verifier };
    backup = new Agreement({ ...of, records: [], guard: 0, mayVote: true }, say);
    for (const request of [first, second]) backup.requests.add(request, 0);
  });

  const votesFor = (batch: Batch, nowMs = startMs): boolean => {
    assert.ok(backup.onProposal(batch, voteFor(0, batch)).ok);
    const time = { low: nowMs, high: nowMs };
    backup.advance({ nowMs: 0, time, slackMs: 2000 });
    return votes.some(({ digest }) => digest === batch.digest);
  };

  test("a backup votes for a successor of the last batch with requests in order", () => {
    assert.ok(votesFor(batchOf([first, second])));
  });

  test("a backup rejects a proposal that follows another batch than the last one", () => {
    assert.ok(!votesFor(batchOf([first], { prev: "f".repeat(64) as Digest })));
  });

  test("a backup rejects a proposal that counts requests it does not order", () => {
    assert.ok(!votesFor(batchOf([first], { ordered: [0, 0, 2, 0] })));
  });

  test("a backup rejects a proposal that skips a request of the same author", () => {
    assert.ok(!votesFor(batchOf([second])));
  });

  test("a backup rejects a proposal whose requests it lacks", () => {
    assert.ok(!votesFor(batchOf([requestOf(3, 1)])));
  });

  test("a backup rejects a proposal whose time is too far ahead of the clocks", () => {
    assert.ok(!votesFor(batchOf([first], { tsMs: startMs + 2001 })));
  });

  test("a backup rejects a proposal whose time stands still while the clocks advance", () => {
    assert.ok(!votesFor(batchOf([first]), startMs + 3_600_000));
  });

  test("after many failed views, a backup waits long for requests, but accepts no old time", () => {
    const advance = (afterMs: number) => {
      const time = { low: startMs + afterMs, high: startMs + afterMs };
      backup.advance({ nowMs: 0, time, slackMs: 3_600_000 });
    };
    const request = requestOf(3, 1);
    const batch = batchOf([request]);
    backup.onProposal(batch, voteFor(0, batch));
    advance(120_000);
    backup.requests.add(request, 0);
    advance(600_000);
    assert.equal(votes.length, 1);
    const next = nextBatch(batch, [first], batch.tsMs);
    assert.ok(backup.onProposal(next, voteFor(0, next)).ok);
    advance(600_000);
    assert.equal(votes.length, 1);
  });

  test("a backup rejects a proposal too long for one state-transfer answer", () => {
    const long = [0, 1, 2, 3].flatMap((author) =>
      [1, 2, 3, 4].map((number) => {
        const lengths = [...new Array<number>(7).fill(0), 100];
        const messages = lengths.map((less) => new Uint8Array(limits.messageBytesMax - less));
        const segment = segmentOf(0, messages);
        const make = requestSigner(config, Author(author), sign(author));
        return make(number, encodePayload([segment]));
      }),
    );
    for (const request of long) assert.ok(backup.requests.add(request, 0));
    assert.ok(!votesFor(batchOf(long)));
  });

  const sendRecords = (wires: readonly Uint8Array[]): void => {
    const context = { config, verifier: signatures.verifier, nowMs: 0, from: Author(0) };
    assert.ok(receiveData(backup, { type: "records", wires }, context).ok);
  };

  test("a backup stores no batch that a proposal names as a request", () => {
    const other = batchOf([], { index: 1e9 });
    votesFor(batchOf([{ ...first, digest: other.digest }]));
    assert.equal(backup.missing[0]?.digest, other.digest);
    sendRecords([other.wire]);
    assert.equal(backup.chain.batch(other.digest), undefined);
  });

  test("a backup rejects a proposal that orders a request again", () => {
    const one = batchOf([first]);
    assert.ok(votesFor(one));
    assert.ok(!votesFor(batchOf([first], { index: 2, prev: one.digest, ordered: [0, 0, 2, 0] })));
  });

  test("a backup fetches no request for a proposal that it could not vote for", () => {
    votesFor(batchOf([requestOf(3, 1)], { index: 2 }));
    assert.deepEqual(backup.missing, []);
  });

  test("a backup stops fetching for a proposal once it is too long", () => {
    const segment = segmentOf(0, new Array<Uint8Array>(8).fill(new Uint8Array(60_000)));
    const make = requestSigner(config, Author(0), sign(0));
    const long = Array.from({ length: 24 }, (_, i) => make(i + 1, encodePayload([segment])));
    votesFor(batchOf(long));
    sendRecords(long.map((request) => requestRecord(request, 1).bytes));
    assert.equal(long.filter(({ digest }) => backup.chain.request(digest)).length, 18);
    assert.deepEqual(backup.missing, []);
  });

  test("the proposals of failed views are dropped, but never the prepared one", () => {
    const prepared = batchOf([first]);
    assert.ok(votesFor(prepared));
    assert.ok(backup.onVote(voteFor(2, prepared)).ok);
    for (let view = 4; view < 200; view += 4) {
      const batch = batchOf([], { tsMs: startMs + view });
      const point = { phase: "prepare", view, index: 1, digest: batch.digest } as const;
      const signature = sign(0)(voteBytes(config, point));
      backup.advance({ nowMs: 0, time: { low: startMs, high: startMs }, slackMs: 2000 });
      backup.onNewView(openingBy([0, 2, 3], undefined, view), Author(0));
      backup.onProposal(batch, { ...point, author: Author(0), signature });
    }
    assert.ok(backup.chain.request(first.digest));
    assert.equal(backup.chain.size, 11);
  });

  test("a writer's replayed votes of failed views do not displace its current one", () => {
    const voteIn = (view: number): Vote => {
      const point = { phase: "prepare", view, index: 1, digest: genesis.digest } as const;
      return { ...point, author: Author(3), signature: sign(3)(voteBytes(config, point)) };
    };
    for (let view = 100; view >= 0; view--) backup.onVote(voteIn(view));
    assert.ok(backup.votes.ballots.get(Author(3), voteIn(100)));
  });

  test("a backup votes for the first of two rival proposals only", () => {
    const one = batchOf([first]);
    assert.ok(votesFor(one));
    assert.ok(!votesFor(batchOf([first], { tsMs: startMs + 1 })));
  });
});

test("a request whose number is taken by one from before a restart gets a new number", () => {
  const make = requestSigner(config, Author(1), sign(1));
  const requests = new Requests({ self: Author(1), ordered: [0, 0, 0, 0], make });
  const submission = (ticket: number): Submission => ({
    ticket,
    segment: segmentOf(0, [Buffer.from(`new ${ticket}`)]),
  });
  requests.submit(submission(7));
  const sent = requests.next(0);
  assert.equal(sent?.number, 1);
  const old = requestOf(1, 1);
  const { tickets, renumbered } = requests.order(batchOf([old]), [old], 0);
  assert.equal(tickets.size, 0, "the old request has no ticket");
  assert.deepEqual(
    renumbered.map(({ number }) => number),
    [2],
  );
  const [next] = renumbered;
  assert.ok(next !== undefined);
  const batch = batchOf([old, next], { ordered: [0, 2, 0, 0] });
  assert.deepEqual([...requests.order(batch, [next], 0).tickets.values()], [[7]]);
});

test("a reader accepts a range with a commit certificate, not with a prepare certificate", () => {
  const request = requestOf(0, 1);
  const batch = batchOf([request]);
  const chain = (phase: Phase) => ({
    batches: [{ wire: batch.wire, parts: [requestRecord(request, 1).bytes] }],
    certificate: {
      phase,
      view: 0,
      index: 1,
      digest: batch.digest,
      votes: [0, 1, 2].map((author) => voteFor(author, batch, phase)),
    },
  });
  const by = { config, verifier: signatures.verifier };
  assert.ok(verifyChain(chain("commit"), genesis, by).ok);
  const prepared = verifyChain(chain("prepare"), genesis, by);
  assert.ok(!prepared.ok && prepared.error.code === "NO_QUORUM");
});

describe("own requests after a restart", () => {
  const make = requestSigner(config, Author(1), sign(1));
  /** Submits enough for several requests, and returns those that the host sends at once. */
  const fill = (requests: Requests): readonly Request[] =>
    [1, 2, 3].flatMap((ticket) => {
      for (const bytes of [65_536, 65_000])
        requests.submit({ ticket, segment: segmentOf(0, [Buffer.alloc(bytes, ticket)]) });
      return requests.next(0) ?? [];
    });
  const numbersOf = (list: readonly Request[]) => list.map(({ number }) => number);

  test("they are sent one by one while an earlier one may take their number", () => {
    const requests = new Requests({ self: Author(1), ordered: [0, 0, 0, 0], make });
    assert.deepEqual(numbersOf(fill(requests)), [1]);
  });

  test("only the request whose number was taken is signed again", () => {
    const requests = new Requests({ self: Author(1), ordered: [0, 0, 0, 0], make });
    const order = (list: readonly Request[]) =>
      requests.order(batchOf(list, { ordered: [0, list.at(-1)?.number ?? 0, 0, 0] }), list, 0);
    order([1, 2, 3, 4].map((number) => requestOf(1, number)));
    const [first, second, third] = fill(requests);
    assert.ok(first && second && third);
    const { renumbered } = order([requestOf(1, 5)]);
    assert.deepEqual(numbersOf(renumbered), [8]);
    assert.deepEqual(renumbered[0]?.segments, first.segments);
    const rest = order([second, third, ...renumbered]);
    assert.deepEqual([rest.tickets.size, rest.renumbered, requests.own], [3, [], []]);
  });
});

describe("what a host stores and signs", () => {
  const said: string[] = [];
  const noting = (what: string) => (): void => void said.push(what);
  const say: AgreementOutput = {
    log: noting("log"),
    guard: noting("guard"),
    request: noting("request"),
    propose: noting("propose"),
    certificate: noting("certificate"),
    viewChange: noting("leave"),
    newView: noting("open"),
    accept: noting("accept"),
    certified: noting("certified"),
    misbehaviour: noting("misbehaviour"),
    violation: noting("violation"),
    forwardVote: noting("show"),
    vote: noting("vote"),
  };
  const of = { config, self: Author(1), sign: sign(1), verifier: signatures.verifier };
  let host: Agreement;
  beforeEach(() => {
    said.length = 0;
    host = new Agreement({ ...of, records: [], guard: 0, mayVote: true }, say);
  });

  test("requests that came by state transfer are dropped once their batch is accepted", () => {
    const requests = [requestOf(2, 1), requestOf(3, 1)];
    const range = {
      batches: [
        { wire: batchOf(requests).wire, parts: requests.map((one) => requestRecord(one, 1).bytes) },
      ],
      certificate: {
        phase: "commit" as const,
        view: 0,
        index: 1,
        digest: batchOf(requests).digest,
        votes: [0, 2, 3].map((author) => voteFor(author, batchOf(requests), "commit")),
      },
    } as const;
    const chain = verifyChain(range, genesis, { config, verifier: signatures.verifier });
    assert.ok(chain.ok);
    host.onChain(chain.value, 0);
    assert.equal(host.chain.accepted.index, 1);
    for (const { digest } of requests) assert.equal(host.chain.request(digest), undefined);
  });

  test("a host fetches the certified batch that a peer left out of a range", () => {
    const [one, votersOf] = [batchOf([]), [0, 2, 3]];
    const two = nextBatch(one, [], startMs);
    const votes = votersOf.map((author) => voteFor(author, two, "commit"));
    const certificate = { phase: "commit", view: 0, index: 2, digest: two.digest, votes } as const;
    const batches = [
      { wire: one.wire, parts: [] },
      { wire: two.wire, parts: undefined },
    ];
    const context = { config, verifier: signatures.verifier, nowMs: 0 };
    assert.ok(receiveRange(host, { batches, certificate }, context).ok);
    assert.ok(said.includes("certified"));
    assert.deepEqual(host.missing, [{ place: 2, digest: two.digest }]);
  });

  test("a primary can propose the very batch that the last one left incomplete", () => {
    const request = requestOf(0, 1);
    const planted = batchOf([request]);
    assert.ok(host.onProposal(planted, voteFor(0, planted)).ok);
    host.startViewChange(1);
    host.requests.add(request, 0);
    for (const change of openingBy([0, 2], undefined, 1).changes)
      assert.ok(host.onViewChange({ ...change, certificate: undefined }).ok);
    host.advance({ nowMs: 0, time: { low: startMs, high: startMs }, slackMs: 2000 });
    assert.equal(host.proposals[0]?.batch.digest, planted.digest);
  });

  test("a proposal needs a verified vote of the primary, even while votes are ignored", () => {
    const request = requestOf(2, 1);
    const batch = batchOf([request]);
    const later = { phase: "prepare", view: 4, index: 1, digest: batch.digest } as const;
    const votes = [0, 2, 3].map((author) => ({
      author: Author(author),
      signature: sign(author)(voteBytes(config, later)),
    }));
    // Another writer proves a tip of a later view: votes of this host's view are ignored from then on.
    host.adoptTip({ ...later, certificate: { ...later, votes } });
    const forged = { ...voteFor(0, batch), signature: new Uint8Array(64) };
    host.onProposal(batch, forged);
    assert.deepEqual(host.proposals, []);
    assert.equal(host.chain.batch(batch.digest), undefined);
  });

  test("own votes of failed views that a peer replays do not push out the present ones", () => {
    assert.ok(host.onNewView(openingBy([0, 2, 3]), Author(2)).ok);
    assert.equal(host.view, 2);
    const replayed = voteFor(1, batchOf([requestOf(2, 1)]));
    assert.ok(host.onVote(replayed).ok);
    assert.equal(host.votes.ballots.get(Author(1), replayed), undefined);
    assert.ok(host.remembersVote(replayed), "the log shows that this host left the view");
  });

  test("only the primary's opening replaces another valid one, which a liar may hand out", () => {
    const batch = batchOf([requestOf(2, 1)]);
    const { index, digest } = batch;
    const votes = [0, 2, 3].map((author) => voteFor(author, batch));
    const prepared = { phase: "prepare", view: 0, index, digest, votes } as const;
    const [low, high] = [openingBy([0, 1, 3]), openingBy([0, 2, 3], prepared)];
    assert.ok(host.onNewView(low, Author(0)).ok);
    assert.ok(host.onNewView(high, Author(3)).ok);
    assert.equal(host.newView, low, "the view is open already");
    assert.ok(host.onNewView(high, Author(2)).ok);
    assert.equal(host.newView, high, "its proposals build on its own base");
    assert.equal(host.tip.digest, digest);
    assert.ok(host.onNewView(low, Author(2)).ok);
    assert.equal(host.newView, high, "each opening is logged, so the primary has only one");
    assert.ok(host.onNewView(openingBy([0, 2, 3], prepared, 5), Author(0)).ok);
    assert.equal(host.newView, high, "this host opens its own view 5");
  });

  test("a host that has voted in a view never takes another base there", () => {
    const request = requestOf(2, 1);
    const batch = batchOf([request]);
    const { index, digest } = batch;
    const votes = [0, 2, 3].map((author) => voteFor(author, batch));
    const prepared = { phase: "prepare", view: 0, index, digest, votes } as const;
    const low = openingBy([0, 1, 3]);
    assert.ok(host.onNewView(low, Author(2)).ok);
    host.requests.add(request, 0);
    const said = { phase: "prepare", view: 2, index, digest } as const;
    const signature = sign(2)(voteBytes(config, said));
    assert.ok(host.onProposal(batch, { ...said, author: Author(2), signature }).ok);
    host.advance({ nowMs: 0, time: { low: startMs, high: startMs }, slackMs: 2000 });
    assert.equal(host.ownVotes.length, 1);
    assert.ok(host.onNewView(openingBy([0, 2, 3], prepared), Author(2)).ok);
    assert.equal(host.newView, low);
  });

  test("a restarted host sends its view change, even if a peer has replayed it", () => {
    const state = {
      view: 2,
      isActive: false,
      newView: undefined,
      tip: genesisTip(config),
      votes: [],
    };
    host = new Agreement(
      { ...of, records: [viewStateRecord(state, 0)], guard: 0, mayVote: false },
      say,
    );
    for (const change of openingBy([1]).changes)
      host.onViewChange({ ...change, certificate: undefined });
    host.enableVoting();
    assert.deepEqual(said, ["leave"]);
  });

  test("a backup votes for no batch that a writer one window behind would ignore", () => {
    const votesAfter = (index: number): boolean => {
      const deps = { ...of, records: [], guard: 0, mayVote: true, logsCertificates: true };
      const backup = new Agreement(deps, say);
      const base = batchOf([], { index });
      const votes = [0, 2, 3].map((author) => voteFor(author, base));
      const prepared = { phase: "prepare", view: 0, index, digest: base.digest, votes } as const;
      backup.onNewView(openingBy([0, 2, 3], prepared), Author(2));
      backup.chain.add(base);
      const next = nextBatch(base, [], startMs);
      const point = { phase: "prepare", view: 2, index: next.index, digest: next.digest } as const;
      backup.onProposal(next, {
        ...point,
        author: Author(2),
        signature: sign(2)(voteBytes(config, point)),
      });
      backup.advance({ nowMs: 0, time: { low: startMs, high: startMs }, slackMs: 2000 });
      return backup.ownVotes.length > 0;
    };
    assert.deepEqual([votesAfter(23), votesAfter(24)], [true, false]);
  });

  test("a host that left its group signs no request and no view change", () => {
    host.forgotten = { view: 0 };
    host.leaveGroup();
    host.requests.submit({ ticket: 1, segment: segmentOf(0, [Buffer.from("mine")]) });
    host.startViewChange(3);
    host.advance({ nowMs: 0, time: { low: startMs, high: startMs }, slackMs: 2000 });
    assert.deepEqual(said, []);
  });
});

test("after many views that prepared batches and accepted none, the next one accepts them", () => {
  const queue: ((host: Agreement) => void)[] = [];
  let isCommitLost = true;
  const nothing = (): void => undefined;
  const hosts = [0, 1, 2, 3].map((self) => {
    const output: AgreementOutput = {
      ...{ log: nothing, guard: nothing, certificate: nothing, forwardVote: nothing },
      ...{ accept: nothing, certified: nothing, misbehaviour: nothing, violation: assert.fail },
      request: (request) => queue.push((host) => host.requests.add(request, 0)),
      propose: (batch, vote) => queue.push((host) => host.onProposal(batch, vote)),
      vote: (vote) => {
        if (vote.phase === "prepare" || !isCommitLost) queue.push((host) => host.onVote(vote));
      },
      viewChange: (change, certificate) =>
        queue.push((host) => host.onViewChange({ ...change, certificate })),
      newView: (newView) => queue.push((host) => host.onNewView(newView, Author(self))),
    };
    const keys = { self: Author(self), sign: sign(self), verifier: signatures.verifier };
    return new Agreement({ config, ...keys, records: [], guard: 0, mayVote: true }, output);
  });
  const run = (input: (host: Agreement) => void): void => {
    for (let next: typeof input | undefined = input; next !== undefined; next = queue.shift())
      for (const host of hosts) {
        next(host);
        host.advance({ nowMs: 0, time: { low: startMs, high: startMs }, slackMs: 2000 });
      }
  };
  run((host) => host.requests.add(requestOf(0, 1), 0));
  for (let view = 1; view < 40; view++) run((host) => host.startViewChange(view));
  isCommitLost = false;
  run((host) => host.startViewChange(40));
  assert.deepEqual(
    hosts.map(({ chain }) => chain.accepted.index),
    [17, 17, 17, 17],
  );
});
