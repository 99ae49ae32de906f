// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { logKeys } from "../../../src/app/host/store/keys.ts";
import { Author, defined } from "../../../src/core/base/index.ts";
import { networkOf } from "../../../src/core/committee/index.ts";
import {
  collector,
  decodePbftMessage,
  encodePbftMessage,
} from "../../../src/core/pipelined-pbft/index.ts";
import { ConformanceNet } from "../../../testing/conformance/index.ts";

test("a writer that left its view alone remembers that after a restart long afterwards", async () => {
  const faults = { n: 4, f: 1, c: 0, k: 0 };
  const net = new ConformanceNet({ algorithm: collector, parameters: {}, faults }, 1);
  const writerOf = (index: number) => defined(net.writers[index], "a writer");
  const [primary, leaver, carry] = [writerOf(0), writerOf(2), net.carry.bind(net)];
  const [held, views]: [Parameters<typeof carry>[], Set<number>] = [[], new Set()];
  let [isDelayed, hasLeft, ticket] = [false, false, 0];
  net.carry = (from, to, frame) => {
    const read = decodePbftMessage(frame);
    const message = read.ok ? read.value : undefined;
    if (from === 2 && message?.type === "view-change") hasLeft = true;
    if (from === 2 && message?.type === "vote" && hasLeft) views.add(message.vote.view);
    if (isDelayed && to === 2) held.push([from, to, frame]);
    else carry(from, to, frame);
  };
  // Fetched batches would make it log its state. It can also follow by certificates alone.
  const push = leaver.push.bind(leaver);
  leaver.push = (input) => (input.type === "commits" ? undefined : push(input));
  const order = async (count: number): Promise<void> => {
    for (let i = 0; i < count; i++) {
      primary.submit(++ticket, `m${ticket}`);
      await net.run(400);
    }
  };
  await net.boot();
  isDelayed = true;
  leaver.submit(++ticket, "late");
  await net.run(1500);
  isDelayed = false;
  for (const message of held) carry(...message);
  await order(70);
  await net.run(1000);
  assert.equal(leaver.accepted.length, primary.accepted.length);

  leaver.crash("kill");
  await net.run(50);
  void leaver.boot();
  await net.run(10_000);
  await order(3);
  assert.deepEqual([hasLeft, [...views]], [true, []]);
  assert.ok(primary.accepted.length < 80, "no needless recovery");

  writerOf(3).crash("kill");
  const before = primary.accepted.length;
  await order(1);
  await net.run(10_000);
  assert.ok(primary.accepted.length > before, "the three order without the fourth");
  assert.deepEqual([...views], [1]);
});

test("after a crash of all others, a writer that lags far behind catches up and votes", async () => {
  const faults = { n: 4, f: 1, c: 0, k: 0 };
  const net = new ConformanceNet({ algorithm: collector, parameters: {}, faults }, 1);
  const network = networkOf({ ...net.network.genesis, protocol: 5 }, net.network.algorithms);
  assert.ok(network.ok);
  Object.assign(net, { network: network.value });
  const [silent, first, second, lagging] = net.writers;
  assert.ok(silent && first && second && lagging);
  await net.boot();
  lagging.crash("kill");
  await net.run(3000);
  for (let ticket = 1; first.accepted.length < 44; ticket++) {
    first.submit(ticket, "early");
    await net.run(300);
  }
  silent.crash("kill");
  for (const writer of [first, second]) {
    writer.store?.state.write([[logKeys.newestCertificate, undefined]]);
    await net.during(writer.store?.state.flushed() ?? Promise.reject());
    writer.crash("kill");
  }
  for (const writer of [first, second, lagging]) void writer.boot();
  await net.run(3000);
  const before = first.host?.vitals.lastCommit ?? Number.NaN;
  first.submit(1000, "late");
  await net.run(20_000);
  assert.deepEqual(net.failed, []);
  assert.ok((first.host?.vitals.lastCommit ?? 0) > before);
});

test("a writer serves the batches that it replays after a power cut, even empty ones", async () => {
  const faults = { n: 4, f: 1, c: 0, k: 0 };
  const net = new ConformanceNet({ algorithm: collector, parameters: {}, faults }, 1);
  const writer = defined(net.writers[1], "a writer");
  await net.boot();
  writer.submit(1, "first");
  await net.run(1500);
  const state = writer.state.backup();
  const last = writer.accepted.length + 1;
  net.carry(writer.author, Author(0), encodePbftMessage({ type: "nudge", until: last }));
  await net.run(300);
  assert.equal(writer.accepted.length, last);
  for (const one of net.writers) one.crash("kill");
  writer.state.restore(state);
  void writer.boot();
  await net.run(500);
  assert.ok(writer.store?.batches.has(last));
});
