// Tier: ci
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  encodeEvidence,
  judgeForOrder,
  judgeOrdered,
} from "../../../src/core/accountability/index.ts";
import { defined } from "../../../src/core/base/index.ts";
import {
  collector,
  decodePbftMessage,
  encodePbftMessage,
  makeBatch,
  type PbftMessage,
  readBatch,
  type Vote,
  voteBytes,
  votingConfigOf,
} from "../../../src/core/pipelined-pbft/index.ts";
import { type ViewChange, viewChangeBytes } from "../../../src/core/pipelined-pbft/view-change.ts";
import { ConformanceNet } from "../../../testing/conformance/index.ts";
import { pipelinedPbft as pbft } from "../../support/consensus/pipelined.ts";

type Proposal = Extract<PbftMessage, { type: "propose" }>;

/** The liar is the primary of the view with its number. */
const [liar, victim] = [3, 6];

/** The same proposal for another batch. */
function twinOf(first: Proposal, net: ConformanceNet): Proposal {
  const read = readBatch(first.batch);
  assert.ok(read.ok);
  const { wire, digest } = makeBatch({ ...read.value, tsMs: read.value.tsMs + 1 });
  const vote = { ...first.vote, digest };
  const bytes = voteBytes(votingConfigOf(net.network), vote);
  const signature = net.signatures.signer(`w${liar} block`).sign(bytes);
  return { ...first, batch: wire, vote: { ...vote, signature } };
}

for (const algorithm of [pbft, collector])
  test(`${algorithm.name}: after three empty views, a false friend gets no second vote from a writer that lost its disk`, async () => {
    const faults = { n: 7, f: 2, c: 0, k: 0 };
    const net = new ConformanceNet({ algorithm, parameters: {}, faults }, 5);
    /** What the victim told the liar in the liar's view. */
    const votes: Vote[] = [];
    let first: Proposal | undefined;
    let isTroubled = false;
    const carry = net.carry.bind(net);
    net.carry = (from, to, frame) => {
      const read = decodePbftMessage(frame);
      if (!read.ok) return carry(from, to, frame);
      const said = read.value;
      if (from === victim && said.type === "vote") {
        if (to === liar && said.vote.view === liar) votes.push(said.vote);
        // Nobody else can remind it of this vote.
        if (isTroubled) return;
      }
      if (from === liar && said.type === "hello")
        return carry(from, to, encodePbftMessage({ ...said, recipientNewest: undefined }));
      if (said.type === "propose" && said.vote.view === liar) {
        first ??= said;
        if (to === victim && votes.length === 0) carry(from, to, frame);
      } else if (!isTroubled || !["vote", "certificate", "propose"].includes(said.type))
        carry(from, to, frame);
    };
    await net.boot();
    isTroubled = true;
    net.writers[1]?.submit(1, "m");
    for (let i = 0; i < 400 && votes.length === 0; i++) await net.run(50);
    assert.equal(votes.length, 1, "the victim has voted in the liar's view");

    const writer = defined(net.writers[victim], "the victim");
    writer.crash("kill");
    writer.disk.remove("/data");
    writer.state.clear();
    isTroubled = false;
    await net.run(50);
    void writer.boot();
    const frame = encodePbftMessage(twinOf(defined(first, "the liar has proposed"), net));
    for (let i = 0; i < 300; i++) {
      if (writer.isUp) writer.push({ type: "message", peer: liar, frame } as never);
      await net.run(10);
    }
    assert.equal(new Set(votes.map(({ digest }) => digest)).size, 1);
    await net.run(60_000);
    assert.deepEqual(net.failed, []);
    assert.equal(writer.host?.vitals.isSigning, true, "it votes again in the end");
  });

test("a commit vote that a writer lost with its disk convicts it neither now nor in an old release", async () => {
  const net = new ConformanceNet(
    { algorithm: pbft, parameters: {}, faults: { n: 4, f: 1, c: 0, k: 0 } },
    5,
  );
  const [author, carry] = [3, net.carry.bind(net)];
  let [vote, change] = [] as [Vote?, ViewChange?];
  await net.boot();
  net.carry = (from, to, frame) => {
    const read = decodePbftMessage(frame);
    const said = read.ok ? read.value : undefined;
    if (from === author && said?.type === "view-change" && said.change.view === 2)
      change = said.change;
    if (said?.type === "vote" && said.vote.view === 0) {
      if (from === author && said.vote.phase === "commit") vote = said.vote;
      // Only this writer learns that the batch is prepared.
      if (said.vote.phase === "prepare" && (to !== author || vote !== undefined)) return;
    }
    if (said?.type !== "propose" || said.vote.view !== 1) carry(from, to, frame);
  };
  net.writers[1]?.submit(1, "m");
  for (let i = 0; i < 400 && vote === undefined; i++) await net.run(5);
  await net.run(100);
  const writer = defined(net.writers[author], "the writer");
  writer.crash("kill");
  writer.disk.remove("/data");
  writer.state.clear();
  void writer.boot();
  await net.run(60_000);
  assert.ok(vote && change && change.tip.index < vote.index, "the view change omits the batch");

  const { network } = net;
  const { verifier } = net.signatures;
  const codes = (said: ViewChange) => {
    const proof = { kind: "hidden-batch", vote, change: said };
    const wire = encodeEvidence(network, { kind: "consensus", proof });
    return [4, 5].flatMap((protocol) =>
      [judgeOrdered, judgeForOrder].map((judge) => {
        const verdict = judge(wire, { network, verifier, ordered: { protocol, tsMs: 0 } });
        return verdict.ok ? "ok" : verdict.error.code;
      }),
    );
  };
  assert.deepEqual(codes(change), Array(4).fill("NOT_PROVEN"));
  const old = { ...change, isReturning: false };
  const signature = net.signatures
    .signer(`w${author} block`)
    .sign(viewChangeBytes(votingConfigOf(network), old));
  assert.deepEqual(codes({ ...old, signature }), [
    "ok",
    "NOT_ORDERABLE",
    "NOT_PROVEN",
    "NOT_PROVEN",
  ]);
});

/** A network whose primary has lost its power, and whose disk is six batches old. Counts its repeated proposals. */
async function withRestoredPrimary(
  onFrame: (from: number, to: number, said: PbftMessage) => readonly PbftMessage[],
) {
  const net = new ConformanceNet(
    { algorithm: pbft, parameters: {}, faults: { n: 4, f: 1, c: 0, k: 0 } },
    1,
  );
  const [carry, primary] = [net.carry.bind(net), defined(net.writers[0], "the primary")];
  const proposals = new Map<string, string>();
  const repeated = new Set<string>();
  net.carry = (from, to, frame) => {
    const read = decodePbftMessage(frame);
    if (!read.ok) return carry(from, to, frame);
    if (read.value.type === "propose") {
      const { view, index, digest } = read.value.vote;
      const slot = `${view}/${index}`;
      if ((proposals.get(slot) ?? digest) !== digest) repeated.add(slot);
      proposals.set(slot, digest);
    }
    for (const said of onFrame(from, to, read.value)) carry(from, to, encodePbftMessage(said));
  };
  let ticket = 0;
  const order = async (count: number): Promise<void> => {
    for (let i = 0; i < count; i++) {
      net.writers[1]?.submit(++ticket, `m${ticket}`);
      await net.run(400);
    }
  };
  await net.boot();
  await order(3);
  const [files, state] = [primary.disk.backup(), primary.state.backup()];
  await order(6);
  primary.crash("power");
  primary.disk.restore(files);
  primary.state.restore(state);
  // Keeps the primary from catching up before it proposes.
  const push = primary.push.bind(primary);
  primary.push = (input) => (input.type === "commits" ? undefined : push(input));
  await net.run(100);
  return { net, primary, repeated };
}

/** Makes the primary propose at once. */
const hurrying = (said: PbftMessage): readonly PbftMessage[] => [said, { type: "nudge", until: 9 }];

test("a restored primary notices it by the tips of peers that have lost its votes", async () => {
  let isBack = false;
  const { net, primary, repeated } = await withRestoredPrimary((_, to, said) =>
    isBack && to === 0
      ? hurrying(said.type === "hello" ? { ...said, recipientNewest: undefined } : said)
      : [said],
  );
  isBack = true;
  void primary.boot();
  await net.run(2000);
  assert.deepEqual([...repeated], []);
});

test("a restored primary notices it although its own votes are replayed to it", async () => {
  const votes: PbftMessage[] = [];
  let oldHello: PbftMessage | undefined;
  let isBack = false;
  const { net, primary, repeated } = await withRestoredPrimary((from, to, said) => {
    if (!isBack && from === 0 && "vote" in said)
      votes.push({ type: "vote", vote: said.vote, accepted: 0, clockMs: said.clockMs });
    if (to === 0 && said.type === "hello") oldHello ??= said;
    if (!isBack || to !== 0) return [said];
    return said.type === "hello" && oldHello ? [oldHello, ...votes.slice(-6)] : hurrying(said);
  });
  isBack = true;
  void primary.boot();
  await net.run(100);
  primary.submit(1, "new");
  await net.run(2000);
  assert.deepEqual([...repeated], []);
});
