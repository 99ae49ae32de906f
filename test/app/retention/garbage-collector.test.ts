// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { UploadLeases } from "../../../src/app/host/retention/index.ts";
import { MarkFilter } from "../../../src/app/host/retention/mark-filter.ts";
import { writeSkippedHeights } from "../../../src/app/host/retention/skipped-heights.ts";
import { Height } from "../../../src/core/base/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import {
  encodeChanges,
  type SignedUpdate,
  signUpdate,
  stateKeys,
  updateBody,
} from "../../../src/core/mirror/index.ts";
import { encodeLeaf } from "../../../src/core/mirror/leaves.ts";
import { encodeOutcome } from "../../../src/core/mirror/records.ts";
import { encodeSigning, type Signing } from "../../../src/core/mirror/threshold/key-state.ts";
import { realSigner } from "../../support/consensus/dag-world.ts";
import { tier } from "../../support/scope.ts";
import { changeTo, digestOfText, RetainingHost } from "../../support/storage/retaining-host.ts";

const dayMs = 86_400_000;

async function hostWithGarbage(): Promise<RetainingHost> {
  const host = new RetainingHost({ retain: { heights: "1" } });
  await host.store(["garbage"]);
  await host.publish("demo", { a: "live" });
  return host;
}

test("a collection requested during a dry run really removes the blobs", async () => {
  const host = await hostWithGarbage();
  const collector = host.collector();
  const [dry, again, real] = await Promise.all([
    collector.run({ isDry: true }),
    collector.run({ isDry: true }),
    collector.run(),
  ]);
  assert.equal(dry, again, "concurrent dry runs share one run");
  assert.deepEqual([dry.removed, real.removed], [1, 1]);
  assert.deepEqual([host.has("garbage"), host.has("live")], [false, true]);
  await collector.stop();
  await assert.rejects(collector.run(), { name: "AbortError" });
});

test("an update is kept while a signature share for it may be outstanding", async () => {
  const host = await hostWithGarbage();
  const bytes = encodeChanges({ tree: "demo", baseHeight: 0, changes: [changeTo("b", "garbage")] });
  const digest = sha256(bytes);
  const body = updateBody({
    group: digest,
    publisher: realSigner().publicKey,
    tree: "demo",
    changes: { digest, bytes: bytes.length },
    nonce: "00".repeat(16),
  });
  await host.blobs.putSmall([{ digest, bytes }]);
  host.executed.signings.set(digest, { isDone: false });
  const removable = async (attempts: Signing["attempts"]): Promise<number> => {
    const [waiting, commitmentCounts, abandonCounts] = [new Map(), new Map(), new Map()];
    const signing = { waiting, commitmentCounts, abandonCounts, attempts, signatures: undefined };
    const stored = encodeSigning({
      ...signing,
      payload: { kind: "update", body },
      faulty: new Set(),
    });
    host.state.write([[stateKeys.signing(digest), stored]]);
    return (await host.collector().run({ isDry: true })).removed;
  };
  assert.equal(await removable([]), 2, "one writer's request keeps nothing");
  assert.equal(await removable([{ signers: new Map(), responses: new Map() }]), 0);
});

for (const phase of ["unfinished", "refused"])
  test(`an update that is ${phase} keeps its change list, but no other file that it names as one`, async () => {
    const host = await hostWithGarbage();
    const signer = realSigner();
    const list = encodeChanges({
      tree: "demo",
      baseHeight: 0,
      changes: [changeTo("a", undefined)],
    });
    await host.blobs.putSmall([{ digest: sha256(list), bytes: list }]);
    for (const bytes of [list, Buffer.from("garbage")]) {
      const digest = sha256(bytes);
      const origin = { publisher: signer.publicKey, tree: "demo" };
      const changes = { digest, bytes: bytes.length };
      const update = signUpdate(
        { ...origin, group: digest, changes, nonce: "00".repeat(16) },
        signer,
      );
      const { id } = update;
      const leaf = encodeLeaf({
        ...origin,
        kind: "update",
        id,
        changes: digest,
        outcome: "expired",
        height: Height(0),
        conflicts: [],
        source: "",
      });
      if (phase === "unfinished") host.executed.pending.set(id, update);
      else host.state.write([[stateKeys.leaf(host.executed.log.size++), leaf]]);
    }
    await host.collector().run();
    assert.deepEqual([host.blobs.has(sha256(list)), host.has("garbage")], [true, false]);
  });

test("a host without heights collects no garbage: it may have the last copies", async () => {
  const host = new RetainingHost({ retain: { heights: "1" } });
  await host.store(["garbage"]);
  await assert.rejects(host.collector().run(), { code: "INCOMPLETE" });
  assert.ok(host.has("garbage"));
});

test("nor does one that still executes its log: later heights may name anything", async () => {
  const host = await hostWithGarbage();
  host.recoveredUntil = 1;
  await assert.rejects(host.collector().run(), { code: "INCOMPLETE" });
  assert.ok(host.has("garbage"));
});

test("nor does one that cannot read a directory", async () => {
  const host = await hostWithGarbage();
  const tree = host.archive.directories.get(host.executed.trees, "demo");
  assert.ok(tree?.kind === "directory");
  host.state.write([[stateKeys.node(tree.root), undefined]]);
  await assert.rejects(host.collector().run(), { code: "STORAGE_STATE_CORRUPT" });
  assert.ok(host.has("live"));
});

test(
  "property: a collection keeps exactly the mirrored files of retained heights",
  tier("ci"),
  async () => {
    // With forty names, directories change between one bucket and several.
    const path = fc
      .tuple(fc.constantFrom("", "x/", "y/"), fc.nat(40))
      .map(([at, n]) => `${at}${n}`);
    const text = fc.option(fc.nat(300).map(String), { nil: undefined, freq: 2 });
    const files = fc.array(fc.tuple(path, text), { maxLength: 90, size: "max" });
    const updates = fc.array(fc.tuple(fc.constantFrom("a", "b", "a~s0000000"), files), {
      minLength: 1,
    });
    const trees = fc.constantFrom([], ["a"], ["a/x", "b"]);
    const check = fc.property(updates, fc.nat(3), trees, async (all, older, trees) => {
      const host = new RetainingHost({ retain: { heights: String(older + 1) }, trees });
      const isMirrored = (at: string): boolean =>
        trees.length === 0 || trees.some((tree) => at.replace(/~\w+/, "").startsWith(`${tree}/`));
      const [current, expected] = [new Map<string, string | undefined>(), new Set<string>()];
      for (const [i, [tree, changes]] of all.entries()) {
        await host.publish(tree, Object.fromEntries(changes));
        for (const [at, content] of changes) current.set(`${tree}/${at}`, content);
        for (const [at, content] of i + older + 1 < all.length ? [] : current)
          if (content !== undefined && isMirrored(at)) expected.add(digestOfText(content));
      }
      await host.collector().run();
      const left = new Set<string>();
      for await (const { digest } of host.blobs.all()) left.add(digest);
      assert.deepEqual(left, expected);
    });
    await fc.assert(check, { numRuns: 25 });
  },
);

test("content that a height names again during the sweep stays", async () => {
  const host = await hostWithGarbage();
  const all = host.blobs.all.bind(host.blobs);
  host.blobs.all = async function* () {
    yield* all();
    host.execute("demo", { b: "garbage" });
  };
  assert.equal((await host.collector().run()).removed, 0);
});

test(
  "a periodic run reads only what the dropped heights changed, until that is worth a collection",
  tier("ci"),
  async () => {
    const host = new RetainingHost({ retain: { heights: "2" } });
    const files = (count: number, version: string): Record<string, string> =>
      Object.fromEntries(Array.from({ length: count }, (_, i) => [`${i % 400}/${i}`, version + i]));
    await host.publish("demo", files(4000, "first"));
    assert.ok(await host.collector().runIfDue(), "nothing is known about the store yet");
    const readsOfRun = async (): Promise<number> => {
      host.nodeReads = 0;
      assert.equal(await host.collector().runIfDue(), undefined);
      return host.nodeReads;
    };
    assert.ok((await readsOfRun()) <= 1);
    for (const version of ["a", "b", "c"]) await host.publish("demo", files(1, version));
    const reads = await readsOfRun();
    assert.ok(reads <= 30, `${reads} nodes were read`);
    // Neither of these two is enough by itself, and the host restarts between them.
    await host.publish("demo", files(60, "d"));
    await host.publish("demo", files(60, "e"));
    await readsOfRun();
    await host.publish("demo", { other: "other" });
    await host.publish("demo", files(60, "f"));
    await host.publish("demo", { other: undefined });
    assert.equal((await host.collector().runIfDue())?.removed, 3 * 60 + 3);
  },
);

test(
  "a periodic run collects if a retained height was skipped, although there is no garbage",
  tier("ci"),
  async () => {
    const host = new RetainingHost({ retain: { heights: "2" } });
    const files = Array.from({ length: 4000 }, (_, i) => [`${i % 400}/${i}`, `content ${i}`]);
    await host.publish("demo", Object.fromEntries(files));
    await host.publish("demo", { other: "other" });
    await host.collector().run();
    assert.equal(await host.collector().runIfDue(), undefined);
    writeSkippedHeights(host.state, { from: 1, to: 2 });
    assert.ok(await host.collector().runIfDue());
    assert.equal(await host.collector().runIfDue(), undefined);
  },
);

test("the content of an upload outlives a restart, until it is published or idle for two weeks", async () => {
  const host = await hostWithGarbage();
  const leases = new UploadLeases(host.state, host.archive);
  const upload = async (text: string, idleMs: number): Promise<SignedUpdate> => {
    const bytes = encodeChanges({ tree: "demo", baseHeight: 0, changes: [changeTo("a", text)] });
    const changes = { digest: sha256(bytes), bytes: bytes.length };
    await host.blobs.putSmall([{ digest: changes.digest, bytes }]);
    await host.store([text]);
    const update = { id: digestOfText(text), record: { publisher: text, changes } } as never;
    leases.renew(update, Date.now() - 30 * dayMs);
    leases.renew(update, Date.now() - idleMs);
    return update;
  };
  await upload("running", 13 * dayMs);
  await upload("abandoned", 15 * dayMs);
  for (const outcome of ["published", "conflict"] as const) {
    const record = { outcome, height: Height(0), leaf: 0, conflicts: [], wire: new Uint8Array(0) };
    host.state.write([[stateKeys.update((await upload(outcome, 0)).id), encodeOutcome(record)]]);
  }
  await host.collector().run();
  const kept = ["running", "abandoned", "published", "conflict"].filter((text) => host.has(text));
  assert.deepEqual(kept, ["running", "conflict"]);
});

test("a publisher's leases replace only its own", () => {
  const host = new RetainingHost({ retain: {} });
  const leases = new UploadLeases(host.state, host.archive);
  for (let i = 0; i < 300; i++) {
    const digest = digestOfText(String(i));
    const record = { publisher: i === 0 ? "bob" : "alice", changes: { digest } };
    leases.renew({ id: digest, record } as never, i);
  }
  const lists = leases.lists(300);
  assert.equal(lists.length, 257);
  assert.ok(["0", "299"].every((text) => lists.includes(digestOfText(text))));
});

test("a filter that has grown misses no mark, and invents few", () => {
  const filter = new MarkFilter();
  const hashes = Array.from({ length: 90_000 }, (_, i) => digestOfText(String(i)));
  const others = hashes.splice(70_000);
  for (const hash of hashes) filter.add(hash);
  assert.ok(hashes.every((hash) => filter.has(hash)));
  assert.ok(others.filter((hash) => filter.has(hash)).length < 100);
});

test("a name counts before its height is served", async () => {
  const host = new RetainingHost({ retain: { heights: "1" } });
  for (const text of ["named", "dropped", "live"]) await host.publish("demo", { a: text });
  await host.publish("snapshots", { old: "1\n" });
  host.lag = 1;
  await host.collector().run();
  assert.deepEqual([host.has("named"), host.has("dropped")], [true, false]);
});
