// Tier: ci
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { afterEach, beforeEach, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { isSignedBy } from "../../../src/app/shared/signatures/signature-formats.ts";
import { Author, defined } from "../../../src/core/base/index.ts";
import {
  type Change,
  encodeHeld,
  fingerprint,
  messageKinds,
  type OrderedMessage,
  stateKeys,
} from "../../../src/core/mirror/index.ts";
import { cpuMs } from "../../support/cpu-time.ts";
import { ThresholdHosts } from "../../support/mirror/threshold-hosts.ts";
import { verifier } from "../../support/mirror/threshold-world.ts";
import { draws, tier } from "../../support/scope.ts";
import { until } from "../../support/until.ts";

const deleted = ({ path }: Change): Change => ({ path, leaf: undefined, expect: "anything" });

describe("writers that sign together", () => {
  let hosts: ThresholdHosts;
  const isThere = (path: string) => async () => hosts.files.has(path);

  beforeEach(async () => {
    hosts = new ThresholdHosts();
    await hosts.start();
    await hosts.makeKey("archive");
  });
  afterEach(() => hosts.stop());

  test("a rule that is removed and set again signs again", async () => {
    assert.equal(await hosts.publish(await hosts.file("a", "text")), "published");
    hosts.rule("archive", "sign:ssh:files/*");
    await until(isThere("a.sshsig"), 20_000, "the file is signed");
    hosts.rule("archive", "sign:");
    await hosts.publish(deleted(await hosts.file("a.sshsig", "")));
    assert.ok(!hosts.files.has("a.sshsig"));
    hosts.rule("archive", "sign:ssh:files/*");
    await until(isThere("a.sshsig"), 20_000, "it is signed once more");
  });

  async function deleteWhileRenewed(names: readonly string[], kept: number): Promise<void> {
    hosts.rule("archive", "sign:openpgp,days=7:files/dists/*/Release");
    const files = await Promise.all(names.map((name) => hosts.file(name, "Suite: a\n")));
    assert.equal(await hosts.publish(...files), "published");
    const signed = () => [...hosts.files].filter(([path]) => path.endsWith("InRelease"));
    const before = JSON.stringify(signed());
    assert.equal(signed().length, names.length);
    hosts.pass(86_400_000);
    await until(async () => JSON.stringify(signed()) !== before, 20_000, "renewals have begun");
    const update = hosts.world.update("files", files.slice(kept).map(deleted));
    const id = await hosts.submit(update, [0, 1, 2, 3]);
    assert.equal(await hosts.outcomeOf(id, 120_000), "published");
    assert.equal(signed().length, kept);
  }

  test("a deletion while the signatures are renewed is no conflict", () =>
    deleteWhileRenewed(
      Array.from({ length: 40 }, (_, i) => `dists/a-suite-with-a-name-${i}/Release`),
      20,
    ));

  // In a long list, the removal of a short name says what is there.
  test("a deletion of many short names meanwhile is none either", tier("ci"), () =>
    deleteWhileRenewed(
      Array.from({ length: 100 }, (_, i) => `dists/${i}/Release`),
      15,
    ),
  );

  test("nor one that meets another signature, which is then put back", tier("ci"), async (t) => {
    const { world } = hosts;
    hosts.rule("archive", "sign:ssh:files/*");
    const files = await Promise.all(Array.from({ length: 70 }, (_, i) => hosts.file(`${i}`, "a")));
    await hosts.publish(...files);
    const other = await hosts.file("0.sshsig", "another signature");
    const [there, back] = [other, { ...other, leaf: hosts.files.get(other.path) }].map((change) => {
      const { wire, id } = world.update("files", [change]);
      const held = { kind: messageKinds.held, bytes: encodeHeld([id]) };
      const all = [{ kind: messageKinds.update, bytes: wire }, held, held, held];
      return all.map((one, author) => ({ ...one, author: Author(author) }));
    });
    const expect = fingerprint(defined(files[0]?.leaf, "a file"));
    const update = world.update(
      "files",
      files.map((file) => ({ ...deleted(file), expect })),
    );
    const order = world.order.bind(world);
    const racing = t.mock.method(world, "order", (...messages: OrderedMessage[]) => {
      const [state, data] = [world.state, new Map(world.data)];
      const events = order(...messages);
      if (!world.data.has(stateKeys.update(update.id))) return events;
      // These messages apply the deletion. Undo them, and order them between the two others.
      racing.mock.restore();
      world.state = state;
      for (const key of [...world.data.keys()]) if (!data.has(key)) world.data.delete(key);
      for (const [key, value] of data) world.data.set(key, value);
      return order(...(there ?? []), ...messages, ...(back ?? []));
    });
    assert.equal(await hosts.outcomeOf(await hosts.submit(update, [0, 1, 2, 3])), "published");
    assert.equal(hosts.files.size, 0);
  });

  test("a file that is deleted soon after it appeared is gone in seconds", tier("ci"), async () => {
    hosts.rule("archive", "sign:ssh:files/*");
    for (let i = 0; i < draws(0, 8, 40); i++) {
      const file = await hosts.file(`f${i}`, "text");
      const ids = [await hosts.submit(hosts.world.update("files", [file]), [0, 1, 2, 3])];
      await sleep(20 * (i % 8));
      const deletion = hosts.world.update("files", [deleted(file)]);
      ids.push(await hosts.submit(deletion, [0, 1, 2, 3]));
      for (const id of ids) assert.equal(await hosts.outcomeOf(id), "published");
    }
  });

  test("files that are deleted while others are signed get none any more", tier("ci"), async () => {
    const names = Array.from({ length: 240 }, (_, i) => `a-file-with-an-ordinary-name-${i}`);
    const files = await Promise.all(names.map((name) => hosts.file(name, name)));
    assert.equal(await hosts.publish(...files), "published");
    hosts.rule("archive", "sign:ssh:files/*");
    const signed = () => [...hosts.files.keys()].filter((path) => path.endsWith(".sshsig"));
    await until(async () => signed().length > 20, 20_000, "some files are signed");
    const gone = files.filter((_, i) => i % 3 === 0);
    assert.equal(await hosts.publish(...gone.map(deleted)), "published");
    const isDone = async () => signed().length >= 160;
    await until(isDone, 300_000, "the others are signed");
    const alone = signed().filter((path) => !hosts.files.has(path.replace(/\.sshsig$/, "")));
    // Only those whose last part was on its way.
    assert.ok(alone.length < 12, `${alone.length} of ${gone.length}`);
  });

  test("writers agree on a deletion, though files are signed meanwhile", async () => {
    const names = Array.from({ length: 60 }, (_, i) => `a-file-with-an-ordinary-name-${i}`);
    const files = await Promise.all(names.map((name) => hosts.file(name, name)));
    assert.equal(await hosts.publish(...files), "published");
    hosts.readMs = [0, 0, 300, 300];
    hosts.rule("archive", "sign:ssh:files/*");
    const isSigned = async () => [...hosts.files.keys()].some((path) => path.endsWith(".sshsig"));
    await until(isSigned, 20_000, "some files are signed");
    const outcomes = await Promise.all(files.slice(0, 6).map((one) => hosts.publish(deleted(one))));
    assert.deepEqual(outcomes, Array(6).fill("published"));
  });

  test("a description that nix signs is signed by others as it appears", async () => {
    hosts.rule("archive", "sign:nix:files/*.narinfo", "sign:ssh:files/*.narinfo");
    const lines = ["StorePath: /nix/store/a-b", `NarHash: sha256:${"0".repeat(52)}`, "NarSize: 1"];
    const file = await hosts.file("a.narinfo", `${lines.join("\n")}\n`);
    assert.equal(await hosts.publish(file), "published");
    const text = await hosts.textOf("a.narinfo");
    assert.match(text, /^Sig: archive:/m);
    const signature = Buffer.from(
      (await hosts.textOf("a.narinfo.sshsig")).replace(/-----[^\n]+-----|\n/g, ""),
      "base64",
    );
    const { publicKey = "" } = hosts.world.state.thresholdKeys.get("archive") ?? {};
    const long = (bytes: Uint8Array) => {
      const size = Buffer.alloc(4);
      size.writeUInt32BE(bytes.length);
      return Buffer.concat([size, bytes]);
    };
    const parts = ["file", "", "sha512"].map((one) => long(Buffer.from(one)));
    const digest = createHash("sha512").update(text).digest();
    const message = Buffer.concat([Buffer.from("SSHSIG"), ...parts, long(digest)]);
    assert.ok(verifier.verify(publicKey as never, message, signature.subarray(-64)));
  });
});

test("updates that one writer cannot sign yet do not hold up others", async () => {
  const hosts = new ThresholdHosts();
  try {
    await hosts.start();
    await hosts.makeKey("archive");
    hosts.rule("archive", "sign:ssh:files/*");
  } finally {
    await hosts.stop();
  }
  await hosts.start([3]);
  try {
    const updateOf = async (name: string) =>
      hosts.world.update("files", [await hosts.file(name, name)]);
    // The silent one says that it has them, and another one still fetches them.
    const slow = [];
    for (const name of ["a", "b", "c", "d", "e", "f"])
      slow.push(await hosts.submit(await updateOf(name), [0, 1, 3]));
    assert.equal(await hosts.publish(await hosts.file("small", "small")), "published");
    assert.ok(hosts.files.has("small.sshsig") && !hosts.files.has("a"));
    for (const id of slow) hosts.say(2, messageKinds.held, encodeHeld([id]));
    for (const id of slow) assert.equal(await hosts.outcomeOf(id), "published");
  } finally {
    await hosts.stop();
  }
});

test("a false signature file costs little, however long it is", () => {
  const publicKey = Buffer.alloc(32, 7);
  const by = { name: "a", publicKey, createdS: 1, number: undefined };
  const startedMs = cpuMs();
  for (let i = 0; i < 10; i++)
    for (const form of ["minisign", "note", "openpgp", "ssh", "signify"] as const)
      assert.ok(!isSignedBy(form, Buffer.alloc(8192, 10), by));
  assert.ok(cpuMs() - startedMs < 5000);
});
