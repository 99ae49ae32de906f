import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdir, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, test } from "node:test";
import {
  confirmedUpdates,
  explainUpdate,
  findWaitResolver,
  type PendingReports,
} from "../../../src/cli/diagnostics/waiting.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { type Net, startNet } from "../../support/hosts/net.ts";
import { publishText } from "../../support/hosts/publishing.ts";

let net: Net;
before(async () => {
  net = await startNet({ writers: 4, readers: 0 });
});
after(() => net?.stop());

const digest = (letter: string): string => letter.repeat(64);

const one = {
  id: digest("a"),
  tree: "t",
  publisher: digest("b"),
  acceptedMs: 1,
  heldBy: ["w0"],
  missingApprovals: 0,
  isCompared: true,
};
const lacksOf = (letter: string) => ({ lacks: { path: `${letter}.iso`, digest: digest(letter) } });
const waitingFor = (
  writers: readonly (readonly [string, object | undefined])[],
  heldBy = one.heldBy,
): PendingReports => ({
  needed: 3,
  updates: [],
  busy: new Set(["w9"]),
  opinions: new Map([["w2", "dead: silent since 14:02"]]),
  isSettled: true,
  writers: new Map(
    writers.map(([name, own]) => [name, own && { updates: [{ ...one, heldBy, ...own }] }]),
  ),
});

test("an update waits for writers that are silent, and for content that one or nobody has", () => {
  const told = (writers: readonly (readonly [string, object | undefined])[]): string =>
    explainUpdate(one, waitingFor(writers))
      .reasons.map(({ why, next = "" }) => `${why} ${next}`)
      .join("\n");
  const usual = told([
    ["w0", {}],
    ["w1", lacksOf("c")],
    ["w2", undefined],
    ["w3", { witness: { state: "refused", detail: "another Release" } }],
    ["w4", { isCompared: false }],
    ["w9", undefined],
  ]);
  assert.match(usual, /until 2 more of the writers store all of its content; w0 has it/);
  assert.match(usual, /w1 is missing c\.iso; fetching it from w0, w3, w4, w9/);
  assert.match(usual, /w2 does not respond: dead: silent since 14:02 restart it/);
  assert.match(usual, /w3 has not seen the same content at its source: another Release/);
  assert.match(usual, /w4 is working on it; too many updates/);
  assert.match(usual, /w9 is too busy/);
  const lost = told([
    ["w0", undefined],
    ["w1", lacksOf("c")],
    ["w2", lacksOf("c")],
    ["w3", lacksOf("c")],
  ]);
  assert.match(lost, /only the unreachable writers/);
  assert.match(lost, /w1 is missing .* and so is every reachable writer/);
});

test("nobody can end a wait only if all lack the same content", () => {
  const hope = (...letters: readonly string[]) => {
    const writers = letters.map((letter, i) => [`w${i}`, lacksOf(letter)] as const);
    return findWaitResolver({ ...one, heldBy: [] }, waitingFor(writers, []));
  };
  assert.equal(hope("c", "c", "c", "c"), "none");
  assert.equal(hope("c", "d", "c", "c"), "some", "the first two help one another");
});

test("one writer that lies decides nothing of what waits", () => {
  const honest = { updates: [one] };
  const heldByAll = { ...one, heldBy: ["w0", "w1", "w2", "w3"], missingApprovals: 9 };
  const invented = { ...one, id: digest("f") };
  for (const lie of [[], [heldByAll], [invented, invented], [{ ...one, tree: "other" }]]) {
    const found = confirmedUpdates([{ updates: lie }, honest, honest, honest], 2);
    assert.deepEqual(found, [one]);
  }
});

test("what is done, what waits for signatures, and what nobody knows", async () => {
  const published = await publishText(net, { tree: "t", name: "x", text: "1" });
  await net.agree(published);
  assert.match(await net.must("why", "t"), /no update of t is pending/);
  const [first] = JSON.parse(await net.must("log", "t", "-o", "json")).heights;
  assert.ok(first !== undefined);
  const administrators = ["--sign-with", net.testnet.administratorKey];
  const { id } = JSON.parse(
    await net.must("epoch", "length", "48h", "-o", "json", ...administrators),
  );
  assert.match(await net.must("why", id), /is planned, and is waiting:\n- until the epoch ends/);
  assert.match((await net.run("why", digest("d"))).stderr, /no pending update or change has an id/);
});

test("the way of an update through the order is told, and which of two can have caused the other", async () => {
  const publish = async (tree: string, from: string): Promise<string> => {
    const directory = join(net.directory, tree);
    await mkdir(directory);
    await writeFile(join(directory, "x"), tree);
    const key = ["--key", net.testnet.publisherKey, "--from", net.host(from).http, "-o", "json"];
    return JSON.parse(await net.must("publish", directory, tree, ...key)).id;
  };
  const first = await publish("first", "w0");
  const then = await publish("then", "w1");
  const told = await net.must("why", first);
  assert.match(told, /it is done: published at height 2\n.* accepted through w0\n/);
  assert.match(told, /w\d stored all content\n.*w\d was the last writer/);
  assert.match(
    await net.must("why", first, "--before", then),
    new RegExp(`${first.slice(0, 16)} happened before`),
  );
  assert.match(
    await net.must("why", then, "--before", first),
    new RegExp(`${first.slice(0, 16)} happened before`),
  );
  const { chain } = JSON.parse(await net.must("why", first, "--before", then, "-o", "json"));
  assert.match(chain[0], /^w0 \(round \d+\)$/);
  assert.match(chain.at(-1), /^w1 \(round \d+\)$/);
  const relations = new Set<string>();
  for (let i = 0; i < 4; i++) {
    const [a = "", b = ""] = await Promise.all([publish(`a${i}`, "w2"), publish(`b${i}`, "w3")]);
    relations.add(JSON.parse(await net.must("why", a, "--before", b, "-o", "json")).relation);
  }
  assert.ok(
    relations.size > 0 &&
      [...relations].every((one) => /^(before|after|concurrent|together)$/.test(one)),
  );
});

test("the whole network is checked, and silent hosts are listed", async () => {
  assert.match(await net.must("check"), /healthy: a quorum serves height 11/);
  await net.host("w3").end("SIGKILL");
  assert.match(await net.must("check"), /healthy: .*\nno response from w3/);
  await net.host("w3").start();
});

test("a published file that all writers have lost is a problem", async () => {
  const text = randomBytes(400_000);
  await net.agree(await publishText(net, { tree: "large", name: "file", text }));
  const everything = ["check", "--sample", "300"];
  assert.match(await net.must(...everything), /^healthy/);
  for (const { host } of net.writers)
    await rm(join(host.home, "data", "blobs", "large", sha256(text)), { force: true });
  const { code, stdout } = await net.run(...everything);
  assert.equal(code, 7);
  assert.match(stdout, /large\/file is published, but only 0 of 4 writers have it/);
});

test("a register that too few writers answer for names them", async () => {
  const key = ["--key", net.testnet.publisherKey];
  await net.must("ref", "set", "stable", "1", ...key);
  assert.match(await net.must("why", "ref:stable"), /stable was written 1 times.*a quorum responds/);
  for (const name of ["w2", "w3"]) await net.host(name).end("SIGKILL");
  const said = await net.must("why", "ref:stable");
  assert.match(
    said,
    /stable cannot be read: too few writers respond, and is waiting:\n- writer [23].*\n- writer [23]/,
  );
});
