// Tier: ci
// Execution takes time here, so ordering can run ahead of it.
import assert from "node:assert/strict";
import { test } from "node:test";
import { limits } from "../../../src/core/base/index.ts";
import { segmentOf } from "../../../src/core/consensus/index.ts";
import { pbft } from "../../../src/core/pbft/index.ts";
import { ConformanceNet } from "../../../testing/conformance/index.ts";
import { tierFor } from "../../support/scope.ts";

/** About ten slices of execution, without an effect. */
const costly = segmentOf(200, Array(limits.protocolMessagesMax).fill(Buffer.of(0)));

async function start(n: number, sliceMs: number, seed: number): Promise<ConformanceNet> {
  const faults = { n, f: Math.floor((n - 1) / 3), c: 0, k: 0 };
  const net = new ConformanceNet({ algorithm: pbft, parameters: {}, faults, protocol: 6 }, seed);
  for (const writer of net.writers) writer.sliceMs = sliceMs;
  await net.boot();
  return net;
}

for (const n of [4, 7])
  test(
    `writers that fill every height, and report no lag, starve none of ${n}`,
    tierFor(n),
    async () => {
      for (const sliceMs of [5, 30, 60]) {
        const net = await start(n, sliceMs, sliceMs);
        const f = Math.floor((n - 1) / 3);
        const [faulty, honest] = [net.writers.slice(0, f), net.writers.slice(f)];
        for (const writer of faulty) {
          writer.sliceMs = 0;
          for (let i = 0; i < 1000; i++)
            writer.push({ type: "submit", ticket: 0, segment: costly });
        }
        for (let ticket = 1; ticket <= 3; ticket++) {
          for (const writer of honest) writer.submit(ticket, `${ticket}`);
          // The longest backlog is 16 384 messages, and a few heights more.
          await net.run(3000 + 250 * sliceMs);
          for (const { accepted } of honest) {
            const tickets = accepted.flatMap(({ payloads }) =>
              payloads.flatMap((one) => one.tickets),
            );
            assert.ok(
              tickets.includes(ticket),
              `${sliceMs} ms for a slice: ${ticket} is not ordered`,
            );
          }
        }
        assert.deepEqual(net.failed, []);
      }
    },
  );

test("submissions that follow each other share a batch, while earlier ones wait for execution", async () => {
  const net = await start(1, 100, 1);
  const [writer = assert.fail()] = net.writers;
  const segment = segmentOf(200, Array(200).fill(Buffer.of(0)));
  let longest = 0;
  for (let ticket = 1; ticket <= 50; ticket++) {
    writer.push({ type: "submit", ticket, segment });
    await net.run(30);
    longest = Math.max(longest, writer.host?.vitals.backlog ?? 0);
  }
  assert.equal(longest, 3, "two, and one that was on its way");
  await net.run(30_000);
  assert.deepEqual(writer.host?.outstanding, []);
});

for (const n of [4, 7])
  test(
    `the slowest of ${n} writers keeps up, although the faulty ones make a quorum without it`,
    tierFor(n),
    async () => {
      const net = await start(n, 0, 1);
      const slow = net.writers.at(-1) ?? assert.fail();
      // That is 0.4 ms for each message.
      slow.sliceMs = 40;
      for (const writer of net.writers.slice(0, Math.floor((n - 1) / 3)))
        for (let i = 0; i < 1000; i++) writer.push({ type: "submit", ticket: 0, segment: costly });
      await net.run(20_000);
      assert.ok(slow.accepted.length > 15);
      assert.ok((slow.host?.vitals.backlog ?? Number.NaN) <= 3);
    },
  );
