// Plays a story in simulated time, as a process of its own: a bug makes a network skip an update and a client's record,
// and a release without the bug then computes the same state from that history. Exits with 1 if a step fails.
import "./install.ts";
import assert from "node:assert/strict";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { Appender, BroadcastReader } from "../../src/app/client/broadcast/index.ts";
import { EpochTrust, fetchSkips } from "../../src/app/client/verify/index.ts";
import { Archive } from "../../src/app/host/store/index.ts";
import { allCommands } from "../../src/cli/command-table.ts";
import type { Signer } from "../../src/core/crypto/index.ts";
import { type LogLeaf, signAppend, stateKeys } from "../../src/core/mirror/index.ts";
import { Ledger } from "../../src/core/mirror/ledger.ts";
import { until } from "../support/until.ts";
import { statusOf, World } from "../walk/world.ts";
import { simulated } from "./ground.ts";

// Loading a module takes real time, in which the simulated one would go on.
await Promise.all([
  ...allCommands.map(({ load }) => load()),
  import("../../src/app/shared/import/index.ts"),
  import("../../src/cli/lib/failure.ts"),
  import("../../testing/faults/index.ts"),
]);

/** Makes execution throw for the tree `poison` and for the records of one client. Returns the fix. */
function plantBug(client: Signer): () => void {
  const { append, get } = Ledger.prototype;
  Ledger.prototype.append = function (leaf: LogLeaf) {
    assert.ok(leaf.kind !== "update" || leaf.tree !== "poison", "planted");
    return append.call(this, leaf);
  };
  Ledger.prototype.get = function (key: string) {
    assert.notEqual(key, stateKeys.appender(client.publicKey), "planted");
    return get.call(this, key);
  };
  return () => void Object.assign(Ledger.prototype, { append, get });
}

async function publish(world: World, tree: string): Promise<string> {
  const directory = await world.tree(new Map([["a", tree]]));
  return world.type("publish", directory, tree, "--key", world.net.publisherKey);
}

/** Submits one record once. */
async function submit(world: World, client: Signer): Promise<void> {
  const { group } = world.net.trust.network;
  const message = { lengths: Uint8Array.of(1, 0, 0, 0), data: Uint8Array.of(0) };
  const { wire } = signAppend({ group, client: client.publicKey, sequence: 1, ...message }, client);
  const headers = { "content-type": "application/octet-stream" };
  await fetch(`${world.writers[0]}/.smalti/v1/log/once`, { method: "POST", headers, body: wire });
}

async function firstMessage(reader: BroadcastReader): Promise<string> {
  for await (const { index, bytes } of reader.messages()) return `${index}: ${Buffer.from(bytes)}`;
  return "none";
}

/** Waits until all running hosts serve one root at a height. */
async function agree(world: World, height: number): Promise<void> {
  await until(
    async () => {
      assert.deepEqual(simulated.failures, []);
      const all = await Promise.all(world.servers.map(statusOf));
      return all.every((status) => status?.height === height && status.root === all[0]?.root);
    },
    60_000,
    `one root at height ${height}`,
  );
}

async function restartWithout(world: World, name: string, directory: string): Promise<void> {
  const host = world.host(name);
  await host.kill();
  await rm(join(host.home, directory), { recursive: true });
  await host.start();
}

async function skipWithBug(world: World): Promise<void> {
  const { trust } = world.net;
  const [{ signer: bad }, { signer }] = [
    await world.newKey("publisher"),
    await world.newKey("publisher"),
  ];
  const fix = plantBug(bad);
  await world.host("w3").kill();
  const live = firstMessage(new BroadcastReader({ trust, servers: world.servers }));
  await assert.rejects(publish(world, "poison"), /refused/);
  await submit(world, bad);
  const appender = new Appender({ writers: world.writers, group: trust.network.group, signer });
  await appender.append([Buffer.from("good")]);
  await publish(world, "t");
  await agree(world, 1);
  assert.equal(await live, "0: good", "a reader with the bug waits for the certified skip");
  const units: string[] = [];
  await fetchSkips([world.host("r0").url], {
    trust: new EpochTrust(trust),
    from: 0,
    onPage: (page) => void units.push(...page.map(({ skip }) => skip.unit)),
  });
  assert.deepEqual(units, ["update", "message"]);
  await assert.rejects(
    world.type("check"),
    /skipped a message of kind append from w0 in commit \d+.*skipped and refused update/s,
  );
  fix();
}

async function replayWithoutBug(world: World): Promise<void> {
  const reader = new BroadcastReader({ trust: world.net.trust, servers: world.servers });
  assert.equal(await firstMessage(reader), "0: good");
  // A writer that was down, and a new reader, learn the skips from others.
  await world.host("w3").start();
  await restartWithout(world, "r0", "data");
  await agree(world, 1);
  // A host that rebuilds its state needs nobody.
  Archive.prototype.skips = () => [];
  await restartWithout(world, "w2", "data/state");
  await publish(world, "poison");
  await agree(world, 2);
  // If every source withholds them, a new reader halts once its log is as long as a certified one.
  await restartWithout(world, "r0", "data").catch(() => undefined);
  await publish(world, "u");
  await until(() => simulated.failures?.length === 1, 60_000, "the reader halts");
  assert.match(String(simulated.failures), /^r0: .*safety violation/s);
}

await simulated.play(1, async () => {
  const world = await World.start({ seed: 1, consensus: "dag" }, simulated);
  try {
    await skipWithBug(world);
    await replayWithoutBug(world);
  } finally {
    await world.close();
  }
});
process.exit(0);
