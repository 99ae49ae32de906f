import assert from "node:assert/strict";
import { describe, test } from "node:test";
import type { Author } from "../../src/core/base/index.ts";
import { decode, encode } from "../../src/core/codec/index.ts";
import type { AcceptedBatch, CertifiedBatch } from "../../src/core/consensus/index.ts";
import { assertBatchesAgree, batchContent, textsOf } from "./batches.ts";
import {
  type Candidate,
  ConformanceNet,
  ConformanceReader,
  type ConformanceWriter,
} from "./net.ts";

const seeds = [1, 2, 3];

/** Submits `perWriter` messages through each running writer, and returns their texts. */
async function submitLoad(net: ConformanceNet, perWriter: number): Promise<Set<string>> {
  const sent = new Set<string>();
  for (let i = 0; i < perWriter; i++) {
    for (const writer of net.writers) {
      if (!writer.isUp) continue;
      const text = `${writer.author}/${i}/${sent.size}`;
      sent.add(text);
      writer.submit(1 + i, text);
    }
    await net.run(5 + net.random.below(60));
  }
  return sent;
}

async function startNet(candidate: Candidate, seed: number): Promise<ConformanceNet> {
  const net = new ConformanceNet(candidate, seed);
  await net.boot();
  return net;
}

/** Asserts that no host stopped, and that no writer was accused, since all are honest. */
const assertNoFailures = (net: ConformanceNet): void =>
  assert.deepEqual([...net.failed, ...net.accused], []);
const firstWriter = (net: ConformanceNet): ConformanceWriter => {
  const [writer] = net.writers;
  assert.ok(writer !== undefined);
  return writer;
};

function rangeFrom(
  net: ConformanceNet,
  { store }: Pick<ConformanceWriter, "store">,
  after: number,
): Promise<object> {
  assert.ok(store !== undefined);
  return net.during(store.batches.range(after));
}

/**
 * Tests an algorithm in the real host, loop and store. One that passes may be named in a genesis. `isCrashSafe`: the
 * algorithm claims that its writers may crash and lose their disks.
 */
export function conformance(
  candidate: Candidate,
  { isCrashSafe }: { readonly isCrashSafe: boolean },
): void {
  const { name } = candidate.algorithm;

  describe(`${name}: without faults`, () => {
    for (const seed of seeds)
      test(`every submission is ordered exactly once, in the same order on all hosts (seed ${seed})`, async () => {
        const net = await startNet(candidate, seed);
        const sent = await submitLoad(net, 20);
        await net.run(3000);
        assertNoFailures(net);
        for (const { accepted, author } of net.writers) {
          const indices = accepted.map(({ index }) => index);
          assert.deepEqual(
            indices,
            [...indices.keys()].map((i) => i + 1),
            "without gaps",
          );
          for (const [i, { tsMs }] of accepted.entries()) {
            const beforeMs = accepted[i - 1]?.tsMs ?? net.network.startMs;
            assert.ok(tsMs >= beforeMs, "order time is monotonic");
          }
          const texts = textsOf(accepted);
          assert.equal(texts.length, sent.size, `at ${author}`);
          assert.deepEqual(new Set(texts), sent);
          assertBatchesAgree(firstWriter(net).accepted, accepted);
        }
      });

    test("only the submitter gets the ticket of a submission back", async () => {
      const net = await startNet(candidate, 11);
      await submitLoad(net, 5);
      await net.run(3000);
      for (const { accepted, author } of net.writers) {
        const tickets = accepted.flatMap(({ payloads }) =>
          payloads.flatMap((payload) => (payload.author === author ? payload.tickets : [])),
        );
        assert.deepEqual(tickets.filter((ticket) => ticket > 0).sort(), [1, 2, 3, 4, 5]);
        const testLossyLinks = accepted.flatMap(({ payloads }) =>
          payloads.filter((payload) => payload.author !== author),
        );
        assert.ok(testLossyLinks.every(({ tickets: theirs }) => theirs.length === 0));
      }
    });
  });

  describe(`${name}: the log`, () => {
    test("returns the batches that were accepted", async () => {
      const net = await startNet(candidate, 21);
      await submitLoad(net, 10);
      await net.run(3000);
      for (const { store, accepted } of net.writers) {
        const last = accepted.at(-1)?.index ?? 0;
        assert.ok(last > 0);
        assert.ok(store !== undefined);
        const stored = await net.during(store.batches.batches(0, last));
        assert.deepEqual(stored.map(batchContent), accepted.map(batchContent));
      }
    });

    test("is verified by a reader, starting at any index", async () => {
      const net = await startNet(candidate, 22);
      await submitLoad(net, 10);
      await net.run(3000);
      const writer = firstWriter(net);
      const reader = new ConformanceReader(net);
      await net.during(reader.boot());
      for (let before = -1; before < reader.accepted.length;) {
        before = reader.accepted.length;
        const range = await rangeFrom(net, writer, before);
        if (!net.network.consensus.isEmptyRange(range)) reader.take(range);
        await net.run(500);
      }
      assertNoFailures(net);
      assert.ok(reader.faults.every((code) => code === undefined));
      assert.ok(reader.accepted.length > 0);
      const { accepted } = writer;
      assert.deepEqual(
        reader.accepted.map(batchContent),
        accepted.slice(0, reader.accepted.length).map(batchContent),
      );
      // A reader can serve the ranges that it accepted.
      const served = await rangeFrom(net, reader, 0);
      assert.ok(!net.network.consensus.isEmptyRange(served));
    });

    test("is refused if a bit of it was flipped, unless that changes no batch", async () => {
      const net = await startNet(candidate, 23);
      await submitLoad(net, 3);
      await net.run(3000);
      const { consensus } = net.network;
      const { verifier } = net.signatures;
      const range = await rangeFrom(net, firstWriter(net), 0);
      assert.ok(!consensus.isEmptyRange(range));
      const after = { index: 0, digest: consensus.genesisDigest };
      const genuine = consensus.verifyRange(range, after, { verifier });
      assert.ok(genuine.ok);
      const wire = encode(consensus.rangeValue(range));
      for (let i = 0; i < 200; i++) {
        const corrupted = Uint8Array.from(wire);
        const at = net.random.below(corrupted.length);
        corrupted[at] = (corrupted[at] ?? 0) ^ (1 << net.random.below(8));
        const value = decode(corrupted);
        let verified: ReturnType<typeof consensus.verifyRange> | undefined;
        try {
          const parsed = value.ok ? consensus.rangeShape(value.value, "range") : undefined;
          verified = parsed && consensus.verifyRange(parsed, after, { verifier });
        } catch {
          continue;
        }
        // Surplus votes may be damaged: the accepted batches are the same.
        if (verified?.ok)
          assertBatchesAgree(
            genuine.value.batches.map(({ batch }) => batch),
            verified.value.batches.map(({ batch }) => batch),
          );
      }
    });

    test("ends at a batch that is known to be the last, which needs no endorsement", async () => {
      const net = await startNet(candidate, 25);
      await submitLoad(net, 5);
      await net.run(3000);
      const { consensus } = net.network;
      const { verifier } = net.signatures;
      const range = await rangeFrom(net, firstWriter(net), 0);
      const after = { index: 0, digest: consensus.genesisDigest };
      const full = consensus.verifyRange(range, after, { verifier });
      assert.ok(full.ok && full.value.batches.length > 1);
      const [{ batch: last }] = full.value.batches as [CertifiedBatch];
      const truncated = consensus.verifyRange(range, after, { verifier, until: last });
      assert.ok(truncated.ok);
      assert.deepEqual(
        truncated.value.batches.map(({ batch }) => batchContent(batch)),
        [batchContent(last)],
      );
      assert.equal(truncated.value.certificate, undefined, "its endorsement is not checked");
      const empty = consensus.verifyRange(range, last, { verifier, until: last });
      assert.ok(empty.ok && empty.value.batches.length === 0);
    });

    test("gives an empty range while nothing is certified, which is not a fault", async () => {
      const net = await startNet(candidate, 24);
      const range = await rangeFrom(net, firstWriter(net), 0);
      assert.ok(net.network.consensus.isEmptyRange(range));
      const after = { index: 0, digest: net.network.consensus.genesisDigest };
      const verified = net.network.consensus.verifyRange(range, after, net.signatures);
      assert.ok(verified.ok && verified.value.batches.length === 0);
    });
  });

  test(`${name}: every kind of misbehaviour has a unique number and code`, () => {
    const { misbehaviours } = candidate.algorithm;
    for (const field of ["kind", "code"] as const)
      assert.equal(
        new Set(misbehaviours.map((misbehaviour) => misbehaviour[field])).size,
        misbehaviours.length,
      );
  });

  test(`${name}: equal seeds give equal executions`, async () => {
    const traces = new Set<string>();
    for (let i = 0; i < 2; i++) {
      const net = await startNet(candidate, 31);
      await submitLoad(net, 5);
      await net.run(2000);
      traces.add(net.trace);
    }
    assert.equal(traces.size, 1);
  });

  if (isCrashSafe) {
    testCrashes(candidate);
    testLossyLinks(candidate);
  }
}

/** Tests of correct hosts whose peers lose or repeat frames. */
function testLossyLinks(candidate: Candidate): void {
  const { name } = candidate.algorithm;
  const { f } = candidate.faults;

  test(`${name}: a writer whose frames do not reach f others still gets its submissions ordered`, async () => {
    const net = await startNet(candidate, 41);
    const [writer, ...rest] = net.writers;
    assert.ok(writer !== undefined);
    const unreachable = new Set(rest.slice(0, f).map(({ author }) => author));
    net.isLost = (from, to) => from === writer.author && unreachable.has(to);
    for (let i = 0; i < 3; i++) {
      writer.submit(1 + i, `mine ${i}`);
      await submitLoad(net, 2);
    }
    await net.run(12_000);
    assertNoFailures(net);
    const texts = textsOf(rest.at(-1)?.accepted ?? writer.accepted);
    assert.deepEqual(
      texts.filter((text) => text.startsWith("mine")),
      ["mine 0", "mine 1", "mine 2"],
    );
  });

  test(`${name}: a writer that missed the last messages gets them, although nothing follows`, async () => {
    const net = await startNet(candidate, 43);
    const writer = net.writers.at(-1) ?? assert.fail();
    await net.run(500);
    net.isLost = (_, to) => to === writer.author;
    writer.submit(1, "mine");
    await net.run(1000);
    net.isLost = () => false;
    await net.run(12_000);
    assertNoFailures(net);
    for (const { accepted } of net.writers) assert.deepEqual(textsOf(accepted), ["mine"]);
  });

  test(`${name}: repeated messages do not exceed the memory bounds`, async () => {
    const net = await startNet(candidate, 42);
    const recorded: { readonly from: Author; readonly to: Author; readonly frame: Uint8Array }[] =
      [];
    net.isLost = (from, to, frame) => {
      recorded.push({ from, to, frame });
      return false;
    };
    await submitLoad(net, 10);
    net.isLost = () => false;
    for (let i = 0; i < 2000; i++) {
      const { from, to, frame } = recorded[net.random.below(recorded.length)] ?? assert.fail();
      net.writers[to]?.push({ type: "message", peer: from, frame });
      if (i % 100 === 0) await net.run(20);
    }
    await net.run(2000);
    for (const { host, author } of net.writers)
      for (const [name, { size, most }] of Object.entries(host?.vitals.bounds ?? {}))
        assert.ok(size <= most, `w${author} keeps ${size} of ${name}, not ${most}`);
    assert.deepEqual(net.accused, [], "repetition is not misbehaviour");
  });
}

function testCrashes(candidate: Candidate): void {
  const { name } = candidate.algorithm;
  const { f, c } = candidate.faults;

  describe(`${name}: while f + c writers crash and restart`, () => {
    for (const seed of seeds.slice(1))
      for (const cause of ["kill", "power"] as const)
        test(`no host revokes what it accepted, and all make progress (${cause}, seed ${seed})`, async () => {
          const net = await startNet(candidate, 100 + seed);
          const acceptedBefore: AcceptedBatch[] = [];
          for (let i = 0; i < 4; i++) {
            await submitLoad(net, 3);
            const down = net.random.shuffled(net.writers).slice(0, f + c);
            for (const writer of down) {
              acceptedBefore.push(...writer.accepted);
              writer.crash(cause);
            }
            await submitLoad(net, 3);
            for (const writer of down) void writer.boot();
            await net.run(500);
          }
          const before = firstWriter(net).accepted.length;
          const sent = await submitLoad(net, 3);
          await net.run(8000);
          assertNoFailures(net);
          for (const { accepted } of net.writers) {
            assertBatchesAgree(acceptedBefore, accepted);
            assertBatchesAgree(firstWriter(net).accepted, accepted);
            const texts = new Set(textsOf(accepted));
            for (const text of sent) assert.ok(texts.has(text), `${text} is ordered`);
          }
          assert.ok(firstWriter(net).accepted.length > before);
        });

    for (const what of ["crash-before", "crash-after"] as const)
      test(`a host that crashes at each of its first durable steps continues where it was (${what})`, async () => {
        const net = await startNet(candidate, 300);
        const victim = net.writers.at(-1);
        assert.ok(victim !== undefined);
        const acceptedBefore: AcceptedBatch[] = [];
        for (let step = 1; step <= 12; step++) {
          acceptedBefore.push(...victim.accepted);
          victim.disk.plan({ step, what });
          victim.disk.onCrash = () => victim.crash("power");
          await submitLoad(net, 2);
          await net.run(300);
          if (victim.isUp) victim.crash("power");
          void victim.boot();
          await net.run(300);
        }
        await net.run(6000);
        assertNoFailures(net);
        assertBatchesAgree(acceptedBefore, victim.accepted);
        assertBatchesAgree(firstWriter(net).accepted, victim.accepted);
        assert.equal(victim.accepted.at(-1)?.index, firstWriter(net).accepted.at(-1)?.index);
      });

    test("a writer that lost its disk catches up from the others, and signs again", async () => {
      const net = await startNet(candidate, 200);
      await submitLoad(net, 10);
      await net.run(2000);
      const lost = net.writers.at(-1);
      assert.ok(lost !== undefined);
      lost.crash("kill");
      lost.disk.remove("/data");
      lost.state.clear();
      await submitLoad(net, 10);
      void lost.boot();
      await net.run(5000);
      const sent = await submitLoad(net, 2);
      await net.run(8000);
      assertNoFailures(net);
      assertBatchesAgree(firstWriter(net).accepted, lost.accepted);
      assert.equal(lost.accepted.at(-1)?.index, firstWriter(net).accepted.at(-1)?.index);
      assert.equal(lost.host?.vitals.isSigning, true);
      const texts = new Set(textsOf(firstWriter(net).accepted));
      for (const text of sent) assert.ok(texts.has(text), `${text} is ordered`);
    });

    test("a writer that lost its disk counts in quorums as soon as it signs again", async () => {
      const net = await startNet(candidate, 201);
      await submitLoad(net, 5);
      await net.run(3000);
      const lost = net.writers.at(-1);
      assert.ok(lost !== undefined);
      lost.crash("kill");
      lost.disk.remove("/data");
      lost.state.clear();
      void lost.boot();
      await net.run(5000);
      assert.equal(lost.host?.vitals.isSigning, true);
      for (const other of net.writers.slice(1, 1 + f + c)) other.crash("kill");
      const sent = await submitLoad(net, 2);
      await net.run(8000);
      assertNoFailures(net);
      const texts = new Set(textsOf(lost.accepted));
      for (const text of sent) assert.ok(texts.has(text), `${text} is ordered`);
    });
  });
}
