// Tier: ci
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { describe, test } from "node:test";
import { probeOrder } from "../../sim/epochs/epoch-probe.ts";
import { drawEpoch, EpochWorld, refound } from "../../sim/index.ts";
import { readHops, readOfferedSnapshot } from "../../src/app/host/store/index.ts";
import { decode, encode, type Value } from "../../src/core/codec/index.ts";
import {
  decodeConfiguration,
  encodeConfiguration,
  type Network,
} from "../../src/core/committee/index.ts";
import {
  type Checkpoint,
  cosign,
  readNote,
  verifyNote,
  writeNote,
} from "../../src/core/crypto/index.ts";
import { messageKinds, signAppend } from "../../src/core/mirror/index.ts";
import { verifyCertified, verifyHop } from "../../src/core/proof/index.ts";

async function untilEpoch(world: EpochWorld, epoch: number): Promise<void> {
  // A host is no writer while it opens an epoch, and all may do so at once.
  const isBehind = (): boolean =>
    world.writers.length === 0 || world.writers.some((host) => host.epoch < epoch);
  for (let i = 0; i < 400 && isBehind(); i++) await world.run(50);
  assert.deepEqual(world.failed, []);
  assert.ok(world.newest.epoch >= epoch, `the network is in epoch ${world.newest.epoch}`);
}

describe("changing the epoch", () => {
  test("all writers get new keys, and a new epoch rejects signatures of old ones", async () => {
    const world = new EpochWorld(71);
    await world.boot();
    world.send();
    await world.run(1000);
    const [first] = world.writers;
    assert.ok(first !== undefined);
    const before = first.network;
    world.change({ kind: "end-epoch" });
    await untilEpoch(world, 1);
    world.send();
    await world.run(3000);
    const { network, head } = world.newest;
    for (const host of world.writers) {
      assert.ok(
        ![...host.keys].some((pair) => pair.endsWith(" 0")),
        `${host.name} still has old keys`,
      );
      for (const { blockKey, cosignKey, name } of network.writers) {
        const old = before.writers.find((writer) => writer.name === name);
        assert.notEqual(blockKey, old?.blockKey);
        assert.notEqual(cosignKey, old?.cosignKey);
      }
    }
    assert.equal(world.newest.machine?.state.membership.erased.size, 4);
    assert.ok(head !== undefined);
    assert.ok(verifyCertified({ network, verifier: world.verifier }, head.note).ok);
    // A client that still is in the first epoch does not mistake it for a checkpoint of that committee.
    const known = verifyCertified({ network: before, verifier: world.verifier }, head.note);
    assert.ok(!known.ok && known.error.code === "OTHER_EPOCH");
    // A log that continues beyond the end of the epoch, signed with the old keys, is not accepted.
    const size = (network.parent?.at.size ?? 0) + 5;
    const checkpoint = { origin: before.origin, epoch: 0, size, root: new Uint8Array(32) };
    const lines = before.writers.map(({ name }) => {
      const signer = world.signer(`${name} 0 cosign`);
      const cosigner = before.cosigners.find((candidate) => candidate.key === signer.publicKey);
      return { name: cosigner?.name ?? "", timeS: 1_800_000_000, signer };
    });
    const forged = writeNote(
      checkpoint,
      lines.map((by) => cosign(checkpoint, by)),
      before.cosigners,
    );
    assert.ok(
      verifyNote(forged, { ...before, verifier: world.verifier }).ok,
      "valid before the end of the epoch",
    );
    assert.ok(
      !verifyCertified({ network, verifier: world.verifier }, forged).ok,
      "refused after it",
    );
  });

  test("an epoch ends although one writer is silent, and that writer follows later", async () => {
    const world = new EpochWorld(72);
    await world.boot();
    const silent = world.host("h3");
    silent.crash("kill");
    world.change({ kind: "end-epoch" });
    await untilEpoch(world, 1);
    const waitedMs = world.scheduler.nowMs;
    assert.ok(waitedMs > 10_000 && waitedMs < 16_000, `after ${waitedMs} ms`);
    void silent.boot();
    await world.run(5000);
    assert.deepEqual(world.failed, []);
    assert.equal(silent.epoch, 1);
    assert.ok(silent.writer !== undefined, "it is a writer, with the keys that it kept");
  });

  test("a new writer that crashes after announcing readiness stops no epoch", async () => {
    const world = new EpochWorld(73);
    await world.boot();
    const joiner = world.host("h4");
    void joiner.boot();
    world.change({
      kind: "replace",
      nodeKey: world.host("h0").member.nodeKey,
      join: world.joinRequestFor(joiner),
    });
    for (let i = 0; i < 100 && world.newest.machine?.state.membership.ready.size === 0; i++)
      await world.run(100);
    joiner.crash("kill");
    world.change({ kind: "end-epoch" });
    await untilEpoch(world, 1);
    for (let i = 0; i < 10; i++) world.send();
    await world.run(5000);
    assert.deepEqual(world.unordered, []);
    assert.deepEqual(world.failed, []);
  });

  test("all founders are replaced one by one, and the log continues", async () => {
    const world = new EpochWorld(74);
    await world.boot();
    for (let i = 0; i < 4; i++) {
      const joiner = world.host(`h${i + 4}`);
      void joiner.boot();
      world.change({
        kind: "replace",
        nodeKey: world.host(`h${i}`).member.nodeKey,
        join: world.joinRequestFor(joiner),
      });
      for (let k = 0; k < 100 && world.newest.machine?.state.membership.ready.size === 0; k++) {
        world.send();
        await world.run(100);
      }
      world.change({ kind: "end-epoch" });
      await untilEpoch(world, i + 1);
      await world.run(1000);
    }
    assert.deepEqual(
      world.newest.network.writers.map(({ name }) => name),
      ["h4", "h5", "h6", "h7"],
    );
    assert.deepEqual(world.unordered, []);
    assert.equal(world.newest.network.origin, world.genesis.origin);
  });

  test("a hop with any altered part is refused", async () => {
    const world = new EpochWorld(75);
    await world.boot();
    world.change({ kind: "end-epoch" });
    await untilEpoch(world, 1);
    const { genesis: network, verifier } = world;
    const [wire] = readHops(world.newest.state, network);
    assert.ok(wire !== undefined);
    assert.ok(wire.length <= 2048, `${wire.length} bytes at n = 4`);
    const good = verifyHop({ network, verifier }, wire);
    assert.ok(good.ok && good.value.epoch === 1);
    assert.equal(good.value.origin, network.origin);
    const again = verifyHop({ network: good.value, verifier }, wire);
    assert.ok(!again.ok && again.error.code === "OTHER_EPOCH", "it starts from one epoch only");
    const read = decode(wire);
    assert.ok(read.ok);
    const parts = read.value as Value[];
    const [, , , note, leafIndex, , , next] = parts as [
      ...[number, Uint8Array, number, string, number, Uint8Array, Uint8Array[], Uint8Array],
    ];
    const alter = (index: number, value: Value): string => {
      const verified = verifyHop(
        { network, verifier },
        encode(parts.map((part, i) => (i === index ? value : part))),
      );
      return verified.ok ? "accepted" : verified.error.code;
    };
    assert.equal(alter(1, new Uint8Array(32)), "WRONG_GROUP");
    assert.equal(alter(2, 1), "OTHER_EPOCH");
    assert.equal(alter(4, leafIndex - 1), "WRONG_PROOF", "another leaf");
    const lines = note.split("\n");
    assert.equal(
      alter(3, `${lines.slice(0, -2).join("\n")}\n`),
      "NO_QUORUM",
      "one cosignature missing",
    );
    const configuration = decodeConfiguration(next);
    assert.ok(configuration.ok);
    const others = configuration.value.members.slice(1);
    const forged = { ...configuration.value, members: [world.host("h7").member, ...others] };
    assert.equal(alter(7, encodeConfiguration(forged)), "WRONG_PROOF", "another member");
    const far = { ...configuration.value, epoch: 2 };
    assert.equal(alter(7, encodeConfiguration(far)), "WRONG_PROOF", "a skipped epoch");
  });
});

describe("an old committee that is compromised later", () => {
  /**
   * Returns a network in its second epoch, the knowledge of a client that has been offline since the first, and a
   * forgery by all old writers.
   */
  async function afterEpochChange(): Promise<{
    readonly world: EpochWorld;
    readonly before: Network;
    readonly old: string;
    readonly signedByOld: (checkpoint: Checkpoint, timeS: number) => string;
    readonly forged: () => string;
  }> {
    const world = new EpochWorld(81);
    await world.boot();
    world.send();
    await world.run(1000);
    const before = world.newest.network;
    const old = world.newest.head?.note ?? assert.fail();
    world.change({ kind: "end-epoch" });
    await untilEpoch(world, 1);
    world.send();
    await world.run(3000);
    const size = (world.newest.network.parent?.at.size ?? 0) + 5;
    const checkpoint = { origin: before.origin, epoch: 0, size, root: new Uint8Array(32) };
    const signedByOld = (checkpoint: Checkpoint, timeS: number): string => {
      const lines = before.writers.map(({ name }) => {
        const signer = world.signer(`${name} 0 cosign`);
        const cosigner = before.cosigners.find((candidate) => candidate.key === signer.publicKey);
        return cosign(checkpoint, { name: cosigner?.name ?? "", timeS, signer });
      });
      return writeNote(checkpoint, lines, before.cosigners);
    };
    const forged = (): string => signedByOld(checkpoint, Math.floor(world.nowMs / 1000));
    return { world, before, old, signedByOld, forged };
  }

  test("a client that knows the hop rejects forgeries by the old committee", async () => {
    const { world, before, forged } = await afterEpochChange();
    const { verifier } = world;
    assert.ok(
      verifyCertified({ network: before, verifier }, forged()).ok,
      "a client that does not know the hop accepts it",
    );
    const { network } = world.newest;
    const seen = verifyCertified({ network, verifier }, forged());
    assert.ok(!seen.ok && seen.error.code === "OTHER_EPOCH");
  });

  test("the old committee cannot renew the lease of its last state after its epoch", async () => {
    const { world, before, old, signedByOld } = await afterEpochChange();
    const leaseS = (network: Network, note: string): number => {
      const seen = verifyCertified({ network, verifier: world.verifier }, note);
      return seen.ok ? seen.value.leaseS : assert.fail(seen.error.code);
    };
    const read = readNote(old);
    assert.ok(read.ok);
    const { network } = world.newest;
    const dayLaterS = Math.floor(world.nowMs / 1000) + 86_400;
    const renewed = signedByOld(read.value.checkpoint, dayLaterS);
    assert.equal(leaseS(before, renewed), dayLaterS, "a client that does not know the hop");
    const mostS = Math.ceil(network.startMs / 1000) + 60;
    assert.equal(leaseS(network, renewed), mostS, "the end of the epoch, and a minute of skew");
    assert.equal(leaseS(network, old), leaseS(before, old), "an honest lease stays");
  });
});

describe("costs and effects of an epoch", () => {
  /** Two of four hosts are lost, and the network is refounded from a checkpoint that the other two have passed. */
  async function refoundBehind(world: EpochWorld): Promise<void> {
    const epoch = world.newest.epoch + 1;
    const [lost, survivors, joining] = [
      world.hosts.slice(0, 2),
      world.hosts.slice(2, 4),
      world.hosts.slice(4, 6),
    ];
    for (const host of lost) host.destroy();
    for (const host of joining) void host.boot();
    const executedSize = Math.max(...survivors.map(({ machine }) => machine?.state.log.size ?? 0));
    // They executed more, but do not know it to be certified. They would not give up what they know to be certified.
    for (const host of survivors) host.head = undefined;
    refound(world, survivors, { joining, back: 5 });
    await world.run(5000);
    assert.ok(
      (world.newest.network.parent?.at.size ?? 0) < executedSize - 5,
      "the remaining hosts had executed more",
    );
    world.send();
    await world.run(6000);
    assert.deepEqual(
      [...survivors, ...joining].map((host) => [host.epoch, host.writer !== undefined]),
      Array(4).fill([epoch, true]),
    );
    await probeOrder(world);
    assert.deepEqual(world.failed, []);
  }

  test("a host that executed more than the refounded network includes drops the rest", async () => {
    const world = new EpochWorld(91);
    await world.boot();
    const client = world.signer("client");
    const { group } = world.genesis;
    for (let sequence = 0; sequence < 30; sequence++) {
      world.send();
      const content = { lengths: Uint8Array.of(1, 0, 0, 0), data: Uint8Array.of(sequence) };
      const record = { group, client: client.publicKey, sequence, ...content };
      world.submitToAll(messageKinds.append, signAppend(record, client).wire);
      await world.run(200);
    }
    await refoundBehind(world);
  });

  test("a crashed host with an older snapshot drops what a refounding excludes", async () => {
    const world = new EpochWorld(92);
    await world.boot();
    for (const epoch of [1, 2]) {
      world.change({ kind: "end-epoch" });
      await untilEpoch(world, epoch);
    }
    for (let i = 0; i < 30; i++) {
      world.send();
      await world.run(200);
    }
    world.host("h2").state.write([["meta/made-snapshot", undefined]]);
    await refoundBehind(world);
  });

  test("an idle network changes its epoch with at most 20 n² messages", async () => {
    const world = new EpochWorld(82);
    await world.boot();
    await world.run(2000);
    const before = world.links.frames;
    world.change({ kind: "end-epoch" });
    await untilEpoch(world, 1);
    await world.run(3000);
    assert.equal(world.newest.machine?.state.membership.transferred.size, 4);
    const n = world.newest.network.writers.length;
    assert.ok(
      world.links.frames - before <= 20 * n ** 2,
      `${world.links.frames - before} messages, n = ${n}`,
    );
  });

  test("all writers make the same snapshot, and a late host starts from it", async () => {
    const world = new EpochWorld(83);
    await world.boot();
    for (let i = 0; i < 60; i++) {
      world.send();
      await world.run(50);
    }
    world.change({ kind: "end-epoch" });
    await untilEpoch(world, 1);
    await world.run(5000);
    const names = new Set(world.writers.map(({ state }) => readOfferedSnapshot(state)?.digest));
    assert.ok(names.size === 1 && !names.has(undefined));
    const late = world.host("h4");
    void late.boot();
    await world.run(5000);
    assert.deepEqual(world.failed, []);
    assert.equal(late.epoch, 1);
    assert.ok(readOfferedSnapshot(late.state) !== undefined, "it started from a snapshot");
    assert.equal(late.machine?.state.log.size, world.newest.machine?.state.log.size);
  });

  test("an epoch ends after its maximum length, without any message", async () => {
    const world = new EpochWorld(84, { lengthMs: 60_000 });
    await world.boot();
    await world.run(50_000);
    assert.equal(world.newest.epoch, 0);
    await world.run(30_000);
    assert.deepEqual(world.failed, []);
    assert.equal(world.newest.epoch, 1);
  });

  test("docs/concepts/epoch.svg matches the simulated run", async () => {
    const file = new URL("../../../docs/concepts/epoch.svg", import.meta.url);
    assert.equal(await drawEpoch(), readFileSync(file, "utf8"), "redraw it: npm run situations");
  });
});
