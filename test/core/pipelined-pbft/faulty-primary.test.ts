// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { Author } from "../../../src/core/base/index.ts";
import { encodePayload, messagesOf, segmentOf } from "../../../src/core/consensus/index.ts";
import { readRequest } from "../../../src/core/pipelined-pbft/batch.ts";
import {
  collector,
  decodePbftMessage,
  encodePbftMessage,
  type PbftMessage,
  requestSigner,
  votingConfigOf,
} from "../../../src/core/pipelined-pbft/index.ts";
import { ConformanceNet, type ConformanceWriter } from "../../../testing/conformance/index.ts";
import { pipelinedPbft as pbft } from "../../support/consensus/pipelined.ts";

const textsOf = ({ accepted }: Pick<ConformanceWriter, "accepted">): readonly string[] =>
  accepted.flatMap(({ payloads }) =>
    payloads.flatMap(({ segments }) =>
      segments
        .filter(({ kind }) => kind === 0)
        .flatMap((segment) => [...messagesOf(segment)].map((m) => Buffer.from(m).toString())),
    ),
  );

/** The correct backups that get 2f+1 prepares before the primary fails. */
for (const [prepared, what] of [
  [[1, 2, 3], "all"],
  [[1, 2], "f+1"],
  [[1], "fewer than f+1"],
] as const)
  test(`a primary fails after ${what} backups prepared: the request is ordered once`, async () => {
    const net = new ConformanceNet(
      { algorithm: pbft, parameters: {}, faults: { n: 4, f: 1, c: 0, k: 0 } },
      prepared.length,
    );
    const [primary, backup] = net.writers;
    assert.ok(primary && backup);
    await net.boot();
    let isFaulty = true;
    net.isLost = (from, to, frame) => {
      const message = decodePbftMessage(frame);
      if (!isFaulty || !message.ok || message.value.type !== "vote" || from === to) return false;
      // All commit votes get lost, and prepares reach only some of the backups.
      const isHeard = prepared.some((author) => author === to);
      return message.value.vote.phase === "commit" || !isHeard;
    };
    backup.submit(1, "the operation");
    await net.run(300);
    assert.ok(net.writers.every((writer) => textsOf(writer).length === 0));
    primary.crash("kill");
    isFaulty = false;
    await net.run(5000);
    assert.deepEqual(net.failed, []);
    for (const writer of net.writers.slice(1))
      assert.deepEqual(textsOf(writer), ["the operation"], `at w${writer.author}`);
    const places = net.writers
      .slice(1)
      .map(
        ({ accepted }) =>
          accepted.find((batch) => textsOf({ accepted: [batch] }).length > 0)?.index,
      );
    assert.equal(new Set(places).size, 1);
  });

test("a primary that censors one writer is replaced, although others make progress", async () => {
  const net = new ConformanceNet(
    { algorithm: pbft, parameters: {}, faults: { n: 4, f: 1, c: 0, k: 0 } },
    4,
  );
  const [primary, censored, other] = net.writers;
  assert.ok(primary && censored && other);
  await net.boot();
  // The primary ignores w1's requests, whichever host forwards them.
  net.isLost = (_, to, frame) => {
    const message = decodePbftMessage(frame);
    if (to !== primary.author || !message.ok || message.value.type !== "request") return false;
    const request = readRequest(message.value.wire);
    return request.ok && request.value.author === censored.author;
  };
  censored.submit(1, "unwelcome");
  let others = 0;
  const isOrdered = (): boolean => textsOf(other).includes("unwelcome");
  for (; others < 400 && !isOrdered(); others++) {
    other.submit(others, `welcome ${others}`);
    await net.run(50);
  }
  assert.deepEqual(net.failed, []);
  assert.ok(isOrdered(), "the next primary orders the request");
  assert.ok(textsOf(other).length > others / 2, "the others' requests were ordered meanwhile");
});

test("a collector that withholds certificates delays the order without a view change", async () => {
  const net = new ConformanceNet(
    { algorithm: collector, parameters: {}, faults: { n: 4, f: 1, c: 0, k: 0 } },
    5,
  );
  const [first, backup, ...others] = net.writers;
  assert.ok(first && backup);
  await net.boot();
  let left = 0;
  net.isLost = (from, _, frame) => {
    const message = decodePbftMessage(frame);
    if (message.ok && message.value.type === "view-change") left++;
    return from === first.author && message.ok && message.value.type === "certificate";
  };
  backup.submit(1, "the operation");
  await net.run(5000);
  assert.deepEqual(net.failed, []);
  for (const writer of [backup, ...others])
    assert.deepEqual(textsOf(writer), ["the operation"], `at w${writer.author}`);
  assert.equal(left, 0);
});

for (const what of ["requests", "nudges"] as const)
  test(`a writer that sends its ${what} only to the backups does not end the view`, async () => {
    const faults = { n: 4, f: 1, c: 0, k: 0 };
    const net = new ConformanceNet({ algorithm: pbft, parameters: {}, faults }, 6);
    await net.boot();
    await net.run(1500);
    const sign = (bytes: Uint8Array) => net.signatures.signer("w3 block").sign(bytes);
    const make = requestSigner(votingConfigOf(net.network), Author(3), sign);
    const messageOf = (number: number): PbftMessage =>
      what === "nudges"
        ? { type: "nudge", until: 1e9 }
        : {
            type: "request",
            wire: make(number, encodePayload([segmentOf(0, [Buffer.of(1)])])).wire,
          };
    for (const number of [1, 2, 3, 4])
      for (const to of [1, 2])
        net.carry(Author(3), Author(to), encodePbftMessage(messageOf(number)));
    await net.run(10_000);
    assert.deepEqual(net.failed, []);
    assert.ok((net.writers[1]?.accepted.length ?? 0) >= 4);
    assert.deepEqual(net.writers[1]?.host?.vitals.own, { view: 0 });
  });

test("a request that the backups dropped and the primary ignores is ordered in the next view", async () => {
  const faults = { n: 4, f: 1, c: 0, k: 0 };
  const net = new ConformanceNet({ algorithm: pbft, parameters: {}, faults }, 7);
  const [, author, other] = net.writers;
  assert.ok(author && other);
  await net.boot();
  let isDropped = true;
  net.isLost = (_, to, frame) => {
    const message = decodePbftMessage(frame);
    return message.ok && message.value.type === "request" && (isDropped || to === 0);
  };
  author.submit(1, "unwelcome");
  await net.run(1500);
  isDropped = false;
  await net.run(10_000);
  assert.deepEqual(textsOf(other), ["unwelcome"]);
});
