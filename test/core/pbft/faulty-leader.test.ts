// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Author } from "../../../src/core/base/index.ts";
import { messagesOf } from "../../../src/core/consensus/index.ts";
import { decodeMessage, type PbftMessage, pbft } from "../../../src/core/pbft/index.ts";
import { ConformanceNet, type ConformanceWriter } from "../../../testing/conformance/index.ts";

const textsOf = ({ accepted }: Pick<ConformanceWriter, "accepted">): readonly string[] =>
  accepted
    .flatMap(({ payloads }) => payloads.flatMap(({ segments }) => segments))
    .filter(({ kind }) => kind === 0)
    .flatMap((segment) => [...messagesOf(segment)].map((bytes) => Buffer.from(bytes).toString()));

/** Starts four writers. Writer 0 leads the first round. */
async function start(
  seed: number,
  isLost: (from: Author, to: Author, message: PbftMessage) => boolean,
) {
  const faults = { n: 4, f: 1, c: 0, k: 0 };
  const net = new ConformanceNet({ algorithm: pbft, parameters: {}, faults, protocol: 6 }, seed);
  const [leader, ...backups] = net.writers;
  const [first, second] = backups;
  assert.ok(leader && first && second);
  net.isLost = (from, to, frame) => {
    const message = decodeMessage(frame);
    return message.ok && isLost(from, to, message.value);
  };
  await net.boot();
  return { net, leader, backups, first, second };
}

for (const [prepared, what] of [
  [[1, 2, 3], "all"],
  [[1, 2], "f+1"],
  [[1], "fewer than f+1"],
] as const)
  test(`a leader fails after ${what} backups prepared: the request is ordered once`, async () => {
    let isFaulty = true;
    /** The writers that have sent a commit vote in round 0 → its header. */
    const commits = new Map<Author, string>();
    const { net, leader, backups, first } = await start(prepared.length, (from, to, message) => {
      if (!isFaulty) return false;
      if (message.type === "commit") commits.set(from, message.vote.digest);
      return (
        message.type === "commit" ||
        (message.type === "prepare" && !prepared.some((author) => author === to))
      );
    });
    first.submit(1, "the operation");
    await net.run(400);
    assert.deepEqual([...commits.keys()].sort(), prepared);
    assert.deepEqual(net.writers.flatMap(textsOf), []);
    leader.crash("kill");
    isFaulty = false;
    await net.run(5000);
    assert.deepEqual(net.failed, []);
    for (const writer of backups) {
      assert.deepEqual(textsOf(writer), ["the operation"], `at w${writer.author}`);
      assert.equal(
        writer.accepted[0]?.digest,
        commits.get(first.author),
        "the prepared header is kept",
      );
    }
  });

test("a leader that ignores one writer's requests delays them by one height", async () => {
  const { net, first, second } = await start(
    4,
    (from, to, { type }) => to === 0 && from === 1 && ["request", "records"].includes(type),
  );
  first.submit(1, "unwelcome");
  second.submit(1, "welcome");
  await net.run(900);
  assert.deepEqual(net.failed, []);
  const texts = second.accepted.map((batch) => textsOf({ accepted: [batch] }));
  assert.deepEqual(texts.slice(0, 2), [["welcome"], ["unwelcome"]]);
});

test("a dead writer costs one failed round, and then leads no more", async () => {
  const failed = new Set<string>();
  const { net, leader, first } = await start(5, (_from, _to, message) => {
    if (message.type === "round-change") failed.add(`${message.vote.height}/${message.vote.round}`);
    return false;
  });
  leader.crash("kill");
  for (let i = 1; i <= 12; i++) {
    first.submit(i, `message ${i}`);
    await net.run(1000);
  }
  assert.equal(textsOf(first).length, 12);
  assert.deepEqual([...failed], ["1/1"]);
});
