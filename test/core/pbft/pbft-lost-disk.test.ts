import assert from "node:assert/strict";
import { test } from "node:test";
import { defined } from "../../../src/core/base/index.ts";
import {
  collector,
  decodePbftMessage,
  encodePbftMessage,
  makeBatch,
  type PbftMessage,
  pbft,
  pbftConfigOf,
  readBatch,
  type Vote,
  voteBytes,
} from "../../../src/core/pbft/index.ts";
import { ConformanceNet } from "../../../testing/conformance/index.ts";

type Proposal = Extract<PbftMessage, { type: "propose" }>;

/** The liar is the primary of the view with its number. */
const [liar, victim] = [3, 6];

/** The same proposal for another batch. */
function twinOf(first: Proposal, net: ConformanceNet): Proposal {
  const read = readBatch(first.batch);
  assert.ok(read.ok);
  const { wire, digest } = makeBatch({ ...read.value, tsMs: read.value.tsMs + 1 });
  const vote = { ...first.vote, digest };
  const bytes = voteBytes(pbftConfigOf(net.network), vote);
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
