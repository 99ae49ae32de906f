// Tier: quick
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { SimStateStore } from "../../sim/index.ts";
import { advanceByAll, fetchNewestBase } from "../../src/app/client/verify/index.ts";
import { encodeGroupEpoch } from "../../src/app/host/store/epochs/group-epoch.ts";
import { logKeys } from "../../src/app/host/store/keys.ts";
import { HopGate } from "../../src/app/host/sync/index.ts";
import { signDocument } from "../../src/cli/members/refound-document.ts";
import { chooseBase, encodeReport } from "../../src/cli/members/refound-reports.ts";
import { bigEndian, defined } from "../../src/core/base/index.ts";
import { type Member, networkOf, signJoinRequest } from "../../src/core/committee/index.ts";
import { Ed25519Verifier, inclusionProof, sha256 } from "../../src/core/crypto/index.ts";
import { dag, dagGenesisSettings } from "../../src/core/dag/index.ts";
import { encodeLeaf, encodeState, stateKeys } from "../../src/core/mirror/index.ts";
import {
  encodeBase,
  isAliveAfter,
  type Refounding,
  type RefoundingBase,
  readRefounding,
  signRefounding,
} from "../../src/core/proof/index.ts";
import { initialState } from "../../src/core/replica/index.ts";
import { newKey } from "../../src/io/files/index.ts";
import { Log } from "../support/mirror/made-log.ts";

const verifier = new Ed25519Verifier();
const [anna, ben] = [newKey(), newKey()];

/** Serves the responses in a map, by the beginning of the path. Returns its URL. */
async function serve(t: TestContext, responses: ReadonlyMap<string, Uint8Array>): Promise<string> {
  const server = createServer(({ url = "" }, response) => {
    const [, body] = [...responses].find(([path]) => url.startsWith(`/.smalti/${path}`)) ?? [];
    response.writeHead(body === undefined ? 404 : 200).end(body);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => {
    server.closeAllConnections();
    server.close();
  });
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

function hostAt(name: string, http: string) {
  const keys = { node: newKey().signer, block: newKey().signer, cosign: newKey().signer };
  const member: Member = {
    name,
    address: `${name}:1`,
    http,
    labels: {},
    nodeKey: keys.node.publicKey,
    blockKey: keys.block.publicKey,
    cosignKey: keys.cosign.publicKey,
  };
  return { keys, member };
}

/** A network whose writers report their keys, but do not sign. Its log has commits at 0 and 250, and 300 leaves. */
async function lostNetwork(t: TestContext) {
  t.mock.method(process.stderr, "write", () => true);
  const hosts = [];
  for (const name of ["a", "b", "c", "d"]) {
    const responses = new Map<string, Uint8Array>();
    const host = hostAt(name, await serve(t, responses));
    responses.set("status.json", Buffer.from(JSON.stringify(host.member)));
    hosts.push(host);
  }
  const writers = hosts.map(({ member }) => member);
  const administrators = [anna.publicKey, ben.publicKey];
  const genesis = { name: "lost", timeMs: 1, publishers: [], administrators, threshold: 2 };
  const made = networkOf({ ...genesis, ...dagGenesisSettings(4), writers }, [dag]);
  assert.ok(made.ok);
  const network = made.value;
  const cosigners = hosts.map(({ keys }) => keys.cosign);
  const log = new Log({ network, cosigner: (i) => defined(cosigners[i], "a writer") });
  const digest = sha256(Buffer.from("any"));
  const leaves = Array.from({ length: 300 }, (_, index) =>
    encodeLeaf(
      index % 250 === 0
        ? { kind: "commit", index: index + 1, digest, tsMs: 5 }
        : { kind: "pardon", id: digest, culprit: anna.publicKey },
    ),
  );
  for (const leaf of leaves) log.add(leaf);
  const note = log.note();
  const baseAt = (leafIndex: number): RefoundingBase => ({
    note,
    leafIndex,
    leaf: defined(leaves[leafIndex], "a leaf"),
    hashes: inclusionProof(leafIndex, leaves.length, log.read),
  });
  const bundleOf = (some: readonly Uint8Array[]): Uint8Array =>
    Buffer.concat(some.flatMap((leaf) => [bigEndian(leaf.length, 2), leaf]));
  const serverWith = (base: RefoundingBase, served = leaves): Promise<string> =>
    serve(
      t,
      new Map([
        ["v1/refounding", encodeBase(0, base)],
        ["tile/entries/000", bundleOf(served.slice(0, 256))],
        ["tile/entries/001.p/44", bundleOf(served.slice(256))],
      ]),
    );
  const directory = await mkdtemp(join(tmpdir(), "smalti-refound-"));
  t.after(() => rm(directory, { recursive: true }));
  const [trust, file] = [{ network, verifier }, join(directory, "document")];
  const sign = async (key: typeof anna, options: object) => {
    const context = { trust, keys: [key], options: { out: file, ...options } };
    const read = readRefounding(trust, await signDocument([], context as never));
    return read.ok ? read.value : assert.fail(read.error.detail);
  };
  const keep = ["a", "b", "c", "d"];
  const draft = (from: readonly string[]) => sign(anna, { from, keep });
  const countersign = async (document: Refounding, options: object) => {
    await writeFile(file, signRefounding(document, [anna.signer]));
    return sign(ben, { sign: file, yes: true, ...options });
  };
  const honest = await serverWith(baseAt(250));
  return { network, log, leaves, baseAt, serverWith, honest, keep, draft, countersign };
}

test("a server cannot make a refounding continue from another commit than the last", async (t) => {
  const { leaves, baseAt, serverWith, honest, draft } = await lostNetwork(t);
  for (const liar of [
    await serverWith(baseAt(0)),
    await serverWith(baseAt(0), leaves.with(250, defined(leaves[1], "a leaf"))),
    await serverWith({ ...baseAt(250), hashes: [] }),
    await serverWith({ ...baseAt(250), leafIndex: 251 }),
    await serverWith(baseAt(250), []),
  ]) {
    assert.equal((await draft([liar, honest])).refounding.leafIndex, 250);
    await assert.rejects(draft([liar]), { code: "NO_HONEST_SERVER" });
  }
});

test("a host refuses a refounding whose commit is not the last one in its own log", async (t) => {
  const { network, log, leaves, baseAt, honest, draft } = await lostNetwork(t);
  const { refounding } = await draft([honest]);
  const state = new SimStateStore((work) => queueMicrotask(work));
  state.write(
    leaves.map((leaf, index) => [stateKeys.leaf(index), leaf]),
    [[stateKeys.mirror, encodeState({ ...initialState(network), log: log.frontier })]],
    [[logKeys.group, encodeGroupEpoch(network)]],
  );
  const gate = new HopGate({ store: { state }, ports: { clock: { nowMs: Date.now } } } as never);
  const faults = [0, 250].map((leafIndex) => {
    const wire = signRefounding({ ...refounding, ...baseAt(leafIndex) }, [anna.signer, ben.signer]);
    const read = readRefounding({ network, verifier }, wire);
    return gate.refoundingFault((read.ok && read.value.network) || assert.fail())?.code;
  });
  assert.deepEqual(faults, ["WRONG_PROOF", undefined]);
});

test("a slow clock does not date a refounding before its checkpoint", async (t) => {
  const { honest, draft, countersign } = await lostNetwork(t);
  const clock = t.mock.method(Date, "now", () => 10);
  const { refounding } = await draft([honest]);
  clock.mock.restore();
  const { network } = await countersign(refounding, { from: [honest] });
  assert.equal(isAliveAfter(defined(network, "a network"), refounding.note, verifier), false);
});

test("an administrator signs only the draft that it would have made", async (t) => {
  const { network, log, baseAt, serverWith, honest, keep, draft, countersign } =
    await lostNetwork(t);
  const { refounding: good } = await draft([honest]);
  const [a, ...others] = network.configuration.members as [Member, ...Member[]];
  const withConfiguration = (change: object): Refounding => ({
    ...good,
    configuration: { ...good.configuration, ...change },
  });
  const withWriterAt = (http: string): Refounding => {
    const { member, keys } = hostAt("a", http);
    const joining = [signJoinRequest(network.group, member, keys)];
    return { ...withConfiguration({ members: [member, ...others] }), joining };
  };
  const from = [await serverWith({ ...baseAt(250), leafIndex: 251 }), honest];
  log.add(baseAt(0).leaf);
  const unknownBase = {
    ...baseAt(250),
    note: log.note(),
    hashes: inclusionProof(250, 301, log.read),
  };
  for (const options of [{ from, keep }, { from }]) {
    for (const [code, bad] of [
      ["BAD_CHANGE", withConfiguration({ threshold: 1 })],
      [
        "BAD_CHANGE",
        withConfiguration({ members: [{ ...a, cosignKey: newKey().publicKey }, ...others] }),
      ],
      ["BAD_CHANGE", withWriterAt(a.http)],
      ["BAD_CHANGE", { ...good, joining: withWriterAt(honest).joining }],
      [
        "BAD_CHANGE",
        { ...good, note: `${good.note}— example.org/witness ${btoa("x".repeat(80))}\n` },
      ],
      ["WRONG_PROOF", { ...good, ...unknownBase }],
      ["BAD_CHANGE", { ...good, timeMs: Date.now() + 3_600_000 }],
      ["REFOUNDED_EARLIER", { ...good, timeMs: 10 }],
      ["REFOUNDED_EARLIER", { ...good, ...baseAt(0) }],
    ] as const)
      await assert.rejects(countersign(bad, options), { code });
    assert.equal((await countersign(good, options)).network?.epoch, 1);
  }
  await assert.rejects(countersign(withWriterAt(honest), { from, keep }), { code: "BAD_CHANGE" });
});

test("a refounding waits for the slowest server's epoch, and then asks that epoch's writers", async () => {
  const epochs = new Map([
    ["slow", 1],
    ["writer of 1", 2],
  ]);
  const networkIn = (epoch: number) => ({ epoch, writers: [{ http: `writer of ${epoch}` }] });
  const trust = {
    network: networkIn(0),
    advance: async (server: string) => {
      if (server === "down") throw new Error("no response");
      if (server === "slow") await setImmediate();
      trust.network = networkIn(Math.max(trust.network.epoch, epochs.get(server) ?? 0));
    },
  };
  await advanceByAll(trust as never, ["down", "stale", "slow"]);
  assert.equal(trust.network.epoch, 2);
});

test("a participant of a ceremony accepts only a proven state that is as new as its own", async (t) => {
  const { network, log, leaves, baseAt, honest } = await lostNetwork(t);
  const trust = { network, verifier };
  const own = defined((await fetchNewestBase(trust, [honest])).newest, "a base");
  const reportOf = (base: RefoundingBase, laterLeaves: readonly Uint8Array[]): Uint8Array =>
    encodeReport(trust, { ...own, base, laterLeaves });
  const sizeOf = async (values: readonly Uint8Array[], mine = own, servers = [honest]) =>
    (await chooseBase(values, { trust, own: mine, servers })).certified.checkpoint.size;
  // Its own leaves do not fit into a report.
  const tooMany = reportOf(own.base, leaves);
  assert.equal(await sizeOf([tooMany]), 300);
  await assert.rejects(sizeOf([tooMany], own, []), { code: "NO_AGREEMENT" });

  const { leaf } = baseAt(0);
  log.add(leaf);
  const later = (leafIndex: number): RefoundingBase => ({
    note: log.note(),
    leafIndex,
    leaf: leaves[leafIndex] ?? leaf,
    hashes: inclusionProof(leafIndex, 301, log.read),
  });
  const [right, wrong] = [
    reportOf(later(300), []),
    reportOf(later(250), [...leaves.slice(251), leaf]),
  ];
  assert.deepEqual([await sizeOf([tooMany, right]), await sizeOf([tooMany, wrong])], [301, 300]);
  const newer = await chooseBase([right], { trust, own, servers: [] });
  await assert.rejects(sizeOf([tooMany], { ...newer, laterLeaves: [] }), { code: "NO_AGREEMENT" });
});
