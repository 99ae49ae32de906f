// Tier: long
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdir, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, test } from "node:test";
import type { CausalRelation } from "../../../src/app/client/health/causality.ts";
import {
  confirmedUpdates,
  explainUpdate,
  findWaitResolver,
  type PendingReports,
} from "../../../src/app/client/health/waiting.ts";
import type { Timeline } from "../../../src/app/shared/api/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { type Net, startNet } from "../../support/hosts/net.ts";
import { publishText } from "../../support/hosts/publishing.ts";
import { largePath } from "../../support/storage/large-files.ts";

let net: Net;
before(async () => {
  // Only the DAG records which blocks a writer had seen.
  net = await startNet({ writers: 4, readers: 0, consensus: "dag" });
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

/** Publishes a new tree through one writer. */
async function publishThrough(
  writer: string,
  tree: string,
): Promise<{ readonly id: string; readonly height: number }> {
  const directory = join(net.directory, tree);
  await mkdir(directory);
  await writeFile(join(directory, "x"), tree);
  const flags = ["--key", net.testnet.publisherKey, "--from", net.host(writer).http, "-o", "json"];
  return JSON.parse(await net.must("publish", directory, tree, ...flags));
}

/** Compares two updates. `ways` holds their timelines. */
async function compare(
  a: string,
  b: string,
): Promise<CausalRelation & { readonly ways: readonly [Timeline, Timeline] }> {
  return JSON.parse(await net.must("why", a, "--before", b, "-o", "json"));
}

/** Asserts that a chain of blocks leads from one writer to another, through ascending rounds. */
function assertChain(chain: readonly string[], from: string, to: string): void {
  const blocks = chain.map((block) => /^(w\d) \(round (\d+)\)$/.exec(block) ?? assert.fail(block));
  assert.deepEqual([blocks[0]?.[1], blocks.at(-1)?.[1]], [from, to]);
  const rounds = blocks.map(([, , round]) => Number(round));
  assert.deepEqual(
    rounds,
    [...new Set(rounds)].sort((a, b) => a - b),
  );
}

test("a finished update has a timeline", async () => {
  const { id, height } = await publishThrough("w0", "finished");
  const text = await net.must("why", id);
  assert.match(text, new RegExp(`published at height ${height}\\n.* accepted through w0\\n`));
  assert.match(text, /w\d stored all content\n.*w\d was the last writer/);
});

test("an update happened before one that was sent after its receipt", async () => {
  const { id: first } = await publishThrough("w0", "first");
  const { id: second } = await publishThrough("w1", "second");
  const [forward, backward] = [await compare(first, second), await compare(second, first)];
  assert.deepEqual([forward.relation, backward.relation], ["before", "after"]);
  assertChain(forward.chain, "w0", "w1");
  assert.deepEqual(backward.chain, forward.chain);
  const sentence = new RegExp(`^${first.slice(0, 16)} happened before ${second.slice(0, 16)}`);
  assert.match(await net.must("why", first, "--before", second), sentence);
  assert.match(await net.must("why", second, "--before", first), sentence);
  assert.equal((await compare(first, first)).relation, "together");
});

test("the relation of two racing updates is symmetric, and agrees with the commit order", async () => {
  // Timing decides the relation, but the blocks of two writers are never the same block.
  const opposites: Readonly<Record<string, string>> = {
    before: "after",
    after: "before",
    concurrent: "concurrent",
  };
  for (let i = 0; i < 4; i++) {
    const [a, b] = await Promise.all([
      publishThrough("w2", `a${i}`),
      publishThrough("w3", `b${i}`),
    ]);
    const [forward, backward] = await Promise.all([compare(a.id, b.id), compare(b.id, a.id)]);
    const { relation, chain, ways } = forward;
    assert.equal(backward.relation, opposites[relation], `the opposite of ${relation}`);
    assert.deepEqual(backward.chain, chain);
    if (relation === "concurrent") {
      assert.deepEqual(chain, []);
      continue;
    }
    const [inA, inB] = [ways[0].in, ways[1].in];
    const isAFirst = (inA.commit - inB.commit || inA.payload - inB.payload) < 0;
    assert.equal(relation, isAFirst ? "before" : "after", "a cause is committed before its effect");
    assertChain(chain, isAFirst ? "w2" : "w3", isAFirst ? "w3" : "w2");
  }
});

test("the whole network is checked, and silent hosts are listed", async () => {
  const { height } = await publishThrough("w0", "checked");
  await net.agree(height);
  const healthy = {
    ok: true,
    verdict: "healthy",
    height,
    silent: [],
    mirrors: [],
    problems: [],
  };
  const { checked, notes, ...report } = JSON.parse(await net.must("check", "-o", "json"));
  assert.deepEqual([report, checked.downloads.length], [healthy, 4]);
  assert.deepEqual(
    notes.map(({ code }: { code: string }) => code),
    ["algorithm-old"],
  );
  await net.host("w3").end("SIGKILL");
  try {
    const expected = new RegExp(
      `^degraded: .* height ${height},.*warning: w3 does not respond`,
      "s",
    );
    assert.match(await net.must("check"), expected);
    assert.equal((await net.run("check", "--strict")).code, 7);
  } finally {
    await net.host("w3").start();
  }
});

test("a published file that all writers have lost is a problem", async () => {
  const text = randomBytes(400_000);
  await net.agree(await publishText(net, { tree: "large", name: "file", text }));
  const everything = ["check", "--sample", "300"];
  assert.match(await net.must(...everything), /^healthy/);
  for (const { host } of net.writers)
    await rm(largePath(join(host.home, "data"), sha256(text)), { force: true });
  const { code, stdout } = await net.run(...everything);
  assert.equal(code, 7);
  assert.match(stdout, /large\/file is published, but only 0 of 4 writers have it/);
});

test("a register that too few writers answer for names them", async () => {
  const key = ["--key", net.testnet.publisherKey];
  await net.must("ref", "set", "stable", "1", ...key);
  assert.match(
    await net.must("why", "ref:stable"),
    /stable was written 1 times.*a quorum responds/,
  );
  for (const name of ["w2", "w3"]) await net.host(name).end("SIGKILL");
  const said = await net.must("why", "ref:stable");
  assert.match(
    said,
    /stable cannot be read: too few writers respond, and is waiting:\n- writer [23].*\n- writer [23]/,
  );
});
