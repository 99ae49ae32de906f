// Tier: quick
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import * as fc from "fast-check";
import { DiskTrend } from "../../../src/app/host/monitor/index.ts";
import { assessHosts, healthVerdict, observation } from "../../../src/app/shared/health/index.ts";
import type { Network } from "../../../src/core/committee/index.ts";

const names = ["w0", "w1", "w2", "w3"];
const network = {
  group: "g",
  epoch: 0,
  quorum: 3,
  faults: { n: 4, f: 1, c: 0 },
  configuration: { consensus: { algorithm: "pbft" }, administrators: [] },
  writers: names.map((name) => ({ name, nodeKey: name, address: name })),
} as unknown as Network;
const health = { nowMs: 0, symptoms: [], unreachable: [] };
const having = (code: string) => ({
  health: { ...health, symptoms: [{ code, evidence: "x\n  rm -rf" }] },
});

function observe(...changes: object[]) {
  return names.map((name, i) => {
    const peers = names.filter((other) => other !== name);
    const sound = {
      moniker: name,
      nodeKey: name,
      group: "g",
      version: "1",
      height: 5,
      isSigning: true,
      peers,
      health,
    };
    return observation(name, { ...sound, ...changes[i] }, 0);
  });
}

const assess = (...changes: object[]) =>
  assessHosts(network, { writers: observe(...changes), others: [], height: 5 });

test("a reader that names a writer's key is assessed all the same", () => {
  const others = observe({ height: 4 }).slice(0, 1);
  assert.equal(
    assessHosts(network, { writers: observe(), others, height: 5 })[0]?.code,
    "host-behind",
  );
});

test("the cure for a host that does not respond follows from the error", () => {
  for (const [failure, cure] of [
    ["CERT_HAS_EXPIRED", /^renew the certificate/],
    ["UNABLE_TO_VERIFY_LEAF_SIGNATURE", /SSL_CERT_FILE$/],
    ["HTTP 502, without a status", /\[http\] listen/],
    ["ECONNREFUSED", /smalti start.*member replace/],
  ] as const) {
    const writers = observe().with(0, { url: "w", report: undefined, atMs: 0, failure });
    const findings = assessHosts(network, { writers, others: [], height: 5 });
    assert.match(findings.find(({ code }) => code === "host-unreachable")?.next ?? "", cure);
  }
});

const faults = [
  ...[
    "disk-full",
    "ordering-stalled",
    "content-damaged",
    "registers-missing",
    "of-a-later-release",
    "constructor",
  ].map(having),
  { peers: [] },
  { height: 4 },
  { height: "5" },
  { epoch: 9 },
  { nodeKey: "other" },
  { version: "2" },
  { isSigning: false },
  { health: undefined },
  { health: { ...health, nowMs: 60_000 } },
  { health: { ...health, unreachable: names } },
];
const lie = fc
  .subarray<object>([...faults, { opinions: { w1: "corrupt" } }])
  .map((some) => Object.assign({}, ...some));

test("one liar can neither hide an honest writer's fault, nor fail a sound network, nor add a line", async () => {
  assert.deepEqual(assess(), []);
  await fc.assert(
    fc.property(lie, (claim) => {
      assert.notEqual(healthVerdict(assess(claim)), "failing");
      assert.ok(assess(claim).every(({ why }) => !why.includes("\n")));
      for (const fault of faults)
        for (const first of [claim, {}])
          assert.notEqual(healthVerdict(assess(first, fault)), "healthy");
    }),
  );
});

test("different faults of two writers add up, and an earlier release is unknown", () => {
  assert.equal(
    assess(having("disk-full"), having("ordering-stalled"))[0]?.code,
    "publishing-halted",
  );
  assert.equal(healthVerdict(assess({ health: undefined })), "unknown");
});

test("a disk is low if it is small or fills within a week, and no longer once space is added", () => {
  let freeBytes = 500e9;
  const trend = new DiskTrend(() => ({ freeBytes, totalBytes: 1e12 }));
  const after = (days: number, free: number) => {
    freeBytes = free;
    const { daysLeft, isLow } = trend.read(days * 86_400_000) ?? {};
    return [daysLeft, isLow];
  };
  assert.deepEqual(after(0, 19e9), [undefined, true]);
  assert.deepEqual(after(0, 500e9), [undefined, false]);
  assert.deepEqual(after(1, 490e9), [49, false]);
  assert.deepEqual(after(2, 300e9), [3, true]);
  assert.deepEqual(after(3, 900e9), [undefined, false]);
});

test("the reference lists exactly the codes of the catalogue", () => {
  const read = (path: string) =>
    readFileSync(new URL(`../../../../${path}`, import.meta.url), "utf8");
  const codes = read("src/app/shared/health/catalogue.ts").match(
    /(?<=^ {2}"?)[a-z-]+(?="?: [[{])/gm,
  );
  assert.deepEqual(
    read("docs/reference/findings.md")
      .match(/(?<=^\| `)[a-z-]+(?=`)/gm)
      ?.sort(),
    codes?.sort() ?? [],
  );
});
