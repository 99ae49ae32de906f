// Tier: quick
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { planOf, World } from "../../../sim/index.ts";
import { createSignatures } from "../../../sim/kernel/crypto.ts";
import { algorithms } from "../../../src/app/shared/genesis/index.ts";
import { decodeEvidence } from "../../../src/core/accountability/evidence.ts";
import { encodeEvidence } from "../../../src/core/accountability/index.ts";
import { Author, type Digest } from "../../../src/core/base/index.ts";
import { Ballots } from "../../../src/core/pipelined-pbft/ballots.ts";
import { genesisBatch, nextBatch } from "../../../src/core/pipelined-pbft/batch.ts";
import type { PbftConfig } from "../../../src/core/pipelined-pbft/config.ts";
import { CrashRecovery } from "../../../src/core/pipelined-pbft/crash-recovery.ts";
import { judgePbft, proveDoubleVote } from "../../../src/core/pipelined-pbft/misbehaviour.ts";
import { NetworkTime, timeAfter } from "../../../src/core/pipelined-pbft/network-time.ts";
import {
  acceptedRecord,
  type PbftRecord,
  proposedRecord,
  viewStateRecord,
} from "../../../src/core/pipelined-pbft/records.ts";
import {
  type ViewChange,
  verifyNewView,
  viewChangeBytes,
} from "../../../src/core/pipelined-pbft/view-change.ts";
import {
  genesisTip,
  isSigned,
  type Phase,
  type Vote,
  type VoteCertificate,
  verifyCertificate,
  voteBytes,
} from "../../../src/core/pipelined-pbft/vote.ts";

const signatures = createSignatures(false);
const { verifier } = signatures;
const signer = (author: number) => signatures.signer(`w${author}`);
const digestOf = (letter: string): Digest => letter.repeat(64) as Digest;
const config: PbftConfig = {
  group: digestOf("a"),
  epoch: 3,
  keys: [0, 1, 2, 3].map((author) => signer(author).publicKey),
  f: 1,
  quorum: 3,
  startMs: 0,
  batchesBefore: 0,
  genesisDigest: digestOf("0"),
  votes: "to-everybody",
};

function voteOf(author: number, phase: Phase, view: number, letter = "b", index = 1): Vote {
  const said = { phase, view, index, digest: digestOf(letter) };
  return {
    ...said,
    author: Author(author),
    signature: signer(author).sign(voteBytes(config, said)),
  };
}

function certificateOf(authors: readonly number[], phase: Phase, view: number, index = 1) {
  const votes = authors.map((author) => voteOf(author, phase, view, "b", index));
  return { phase, view, index, digest: digestOf("b"), votes } satisfies VoteCertificate;
}

function changeOf(
  author: number,
  view: number,
  {
    certificate,
    isReturning = false,
  }: { certificate?: VoteCertificate; isReturning?: boolean } = {},
): ViewChange {
  const { view: at, index, digest } = certificate ?? genesisTip(config);
  const said = { view, tip: { view: at, index, digest }, isReturning };
  return {
    ...said,
    author: Author(author),
    signature: signer(author).sign(viewChangeBytes(config, said)),
  };
}

describe("a vote", () => {
  test("a vote is valid for one phase, view, index, digest, author and epoch", () => {
    const vote = voteOf(1, "prepare", 2);
    assert.ok(isSigned(vote, config, verifier));
    const others: readonly Partial<Vote>[] = [
      { phase: "commit" },
      { view: 3 },
      { index: 2 },
      { digest: digestOf("c") },
      { author: Author(2) },
    ];
    for (const other of others)
      assert.ok(!isSigned({ ...vote, ...other }, config, verifier), JSON.stringify(other));
    assert.ok(!isSigned(vote, { ...config, epoch: 4 }, verifier));
  });

  test("a certificate needs equal votes of n−f distinct writers", () => {
    const whole = certificateOf([0, 1, 2], "commit", 1);
    const isProof = (votes: VoteCertificate["votes"]): boolean =>
      verifyCertificate({ ...whole, votes }, config, verifier).ok;
    assert.ok(isProof(whole.votes));
    const [a, b, c] = whole.votes;
    assert.ok(a && b && c);
    assert.ok(!isProof([a, b]));
    assert.ok(!isProof([a, b, b]));
    assert.ok(!isProof([a, b, voteOf(3, "commit", 2)]));
    assert.ok(!isProof([a, b, { ...c, author: Author(3) }]));
  });
});

describe("the start of a view", () => {
  const prepared = certificateOf([0, 1, 2], "prepare", 1, 5);
  const changes = [changeOf(0, 4), changeOf(1, 4, { certificate: prepared }), changeOf(2, 4)];

  test("a view starts from the last batch that any view change of a quorum names", () => {
    const base = verifyNewView({ view: 4, changes, certificate: prepared }, config, verifier);
    assert.ok(base.ok);
    assert.deepEqual([base.value.view, base.value.index], [1, 5]);
  });

  test("a batch that was prepared in a later view counts more than a longer chain", () => {
    const later = certificateOf([1, 2, 3], "prepare", 2, 3);
    const two = [changeOf(0, 4, { certificate: prepared }), changeOf(1, 4, { certificate: later })];
    const all = [...two, changeOf(2, 4)];
    const base = verifyNewView({ view: 4, changes: all, certificate: later }, config, verifier);
    assert.ok(base.ok && base.value.index === 3);
    assert.ok(
      !verifyNewView({ view: 4, changes: all, certificate: prepared }, config, verifier).ok,
    );
  });

  test("a view needs a quorum of valid view changes, and a certificate for the named batch", () => {
    const opens = (said: readonly ViewChange[], certificate: VoteCertificate | undefined) =>
      verifyNewView({ view: 4, changes: said, certificate }, config, verifier).ok;
    const [first, second] = changes;
    assert.ok(first && second);
    assert.ok(!opens(changes.slice(0, 2), prepared));
    assert.ok(!opens([first, second, second], prepared));
    assert.ok(!opens([first, second, changeOf(2, 3)], prepared));
    assert.ok(!opens([first, second, { ...changeOf(2, 4), author: Author(3) }], prepared));
    assert.ok(!opens(changes, undefined));
  });
});

const proveHiddenBatch = ({ votes }: PbftConfig, vote: Vote, change: ViewChange) =>
  ({ kind: `${votes === "to-everybody" ? "" : "collector-"}hidden-batch`, vote, change }) as const;

describe("what a writer can be convicted of", () => {
  const by = { config, verifier };
  test("a writer is convicted of two votes for one index in one view", () => {
    const [one, two] = [voteOf(1, "commit", 2), voteOf(1, "commit", 2, "c")];
    const found = judgePbft(proveDoubleVote(config, one, two), by);
    assert.ok(found.ok && found.value.author === 1);
    assert.ok(!judgePbft(proveDoubleVote(config, one, one), by).ok);
    assert.ok(!judgePbft(proveDoubleVote(config, one, voteOf(1, "commit", 3, "c")), by).ok);
    assert.ok(!judgePbft(proveDoubleVote(config, one, voteOf(2, "commit", 2, "c")), by).ok);
  });

  test("old protocol versions convict a writer that hides a batch, unless it says that it forgot it", () => {
    const vote = voteOf(1, "commit", 2, "b", 7);
    assert.ok(judgePbft(proveHiddenBatch(config, vote, changeOf(1, 3)), by).ok);
    const lost = changeOf(1, 3, { isReturning: true });
    assert.ok(!judgePbft(proveHiddenBatch(config, vote, lost), by).ok);
    assert.ok(!judgePbft(proveHiddenBatch(config, vote, changeOf(1, 2)), by).ok);
    assert.ok(
      !judgePbft(proveHiddenBatch(config, voteOf(1, "prepare", 2, "b", 7), changeOf(1, 3)), by).ok,
    );
    assert.ok(!judgePbft(proveHiddenBatch(config, vote, changeOf(2, 3)), by).ok);
  });
});

test("order time stays between the honest clocks, whatever f writers say", () => {
  const time = new NetworkTime(1);
  time.observe(Author(1), 0, 50_000);
  assert.deepEqual(time.read(50_000), { low: 50_000, high: 50_000 });
  time.observe(Author(1), 60_000, 50_000);
  time.observe(Author(2), 55_000, 50_000);
  for (const lie of [0, 10 ** 12]) {
    time.observe(Author(3), lie, 50_000);
    const { low, high } = time.read(50_000);
    assert.ok(low >= 50_000 && high <= 60_000, `${low} to ${high}`);
  }
  const range = { low: 50_000, high: 60_000 };
  const after = (tsMs: number, sinceMs: number, slackMs = 2000): number =>
    timeAfter({ tsMs }, { tsMs }, { sinceMs, time: range, slackMs });
  assert.equal(after(52_000, 300), 52_300);
  assert.equal(after(1000, 300), 50_000);
  assert.equal(after(1000, 300, 125_000), 55_000, "it leaves the low end after failed views");
  assert.equal(after(1000, 300, 10 ** 6), 60_000);
  assert.equal(after(59_990, 300), 60_000);
  assert.equal(after(70_000, 300), 70_000, "it never goes back");
});

test("a host that lost its votes votes again only beyond everything that was in flight", () => {
  const back = new CrashRecovery(config, true);
  const told = { view: 5, proven: { view: 4, index: 100 } };
  back.claim(Author(1), told);
  assert.ok(!back.tryFinish({ view: 9, index: 900 }), "one answer is too few");
  back.claim(Author(2), { view: 4000, proven: { view: 4, index: 90 } });
  assert.deepEqual(
    back.floor,
    { view: 6, index: 118 },
    "one false claim does not raise the view beyond reach",
  );
  assert.ok(!back.tryFinish({ view: 7, index: 117 }), "the claim may be true");
  assert.ok(back.tryFinish({ view: 5, index: 118 }));
});

test("a log that ends between a proposal and the vote for it lost what the host signed", () => {
  const { consensus } = new World(planOf(1, { consensus: "pbft" })).network;
  const genesis = genesisBatch(config);
  const batch = nextBatch(genesis, [], 1);
  const votes = [voteOf(1, "prepare", 0)];
  const standing = { view: 0, isActive: true, newView: undefined, tip: genesisTip(config), votes };
  const is = (...records: readonly PbftRecord[]): boolean =>
    consensus.isVouchedFor(records, { guard: 1, self: Author(1) });
  assert.ok(!is(proposedRecord(batch)));
  assert.ok(is(proposedRecord(batch), viewStateRecord(standing, 0)));
  assert.ok(is(acceptedRecord(batch)));
});

test("who forgot its votes waits for a view after the last vote that anybody has of it", () => {
  const back = new CrashRecovery(config, true);
  const proven = { view: 1, index: 8 };
  back.claim(Author(1), { view: 9, proven, mine: { view: 8, index: 9 } });
  back.claim(Author(2), { view: 3, proven });
  assert.equal(back.floor?.view, 9, "several views in a row prepared nothing");
  assert.ok(!back.tryFinish({ view: 8, index: 8 }));
  assert.ok(back.tryFinish({ view: 10, index: 8 }));
});

test("evidence against writers of both PBFT algorithms decodes to itself", () => {
  const kinds = algorithms.flatMap(({ misbehaviours }) => misbehaviours);
  const { network } = new World(planOf(1));
  for (const votes of ["to-everybody", "to-the-primary"] as const) {
    const of = { ...config, votes };
    for (const proof of [
      proveDoubleVote(of, voteOf(1, "commit", 2), voteOf(1, "commit", 2, "c")),
      proveHiddenBatch(of, voteOf(1, "commit", 2, "b", 7), changeOf(1, 3)),
    ]) {
      const wire = encodeEvidence(network, { kind: "consensus", proof });
      const read = decodeEvidence(wire, kinds);
      assert.ok(read.ok, read.ok ? "" : read.error.detail);
      assert.deepEqual(
        structuredClone(read.value.evidence),
        structuredClone({ kind: "consensus", proof }),
      );
    }
  }
});

test("only votes for the same batch make a certificate", () => {
  const ballots = new Ballots(
    [0, 1, 2, 3].map((i) => Author(i)),
    3,
  );
  const certified = [..."abaa"].map((letter, i) => {
    const one = {
      author: Author(i),
      phase: "commit",
      view: 0,
      index: 1,
      digest: digestOf(letter),
      signature: new Uint8Array(64),
    } as const;
    ballots.add(one);
    return ballots.certificate(one)?.votes.map(({ author }) => author);
  });
  assert.deepEqual(certified, [undefined, undefined, undefined, [0, 2, 3]]);
});
