// Tier: quick
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { keyFindings, type SecretFinding } from "../../../src/app/client/health/secret-findings.ts";
import { ExposureScan } from "../../../src/app/host/accountability/index.ts";
import { encodeEvidence } from "../../../src/core/accountability/index.ts";
import { Author, type Digest } from "../../../src/core/base/index.ts";
import type { Network } from "../../../src/core/committee/index.ts";
import { isKeyLost } from "../../../src/core/committee/index.ts";
import { type Segment, segmentOf } from "../../../src/core/consensus/index.ts";
import { writeMultiple } from "../../../src/core/crypto/index.ts";
import { messageKinds, readThresholdMessage, signChange } from "../../../src/core/mirror/index.ts";
import { signThresholdMessage } from "../../../src/core/mirror/threshold/messages.ts";
import { initialState } from "../../../src/core/replica/index.ts";
import { scalarProofBytes } from "../../../src/core/secret/index.ts";
import { castOf } from "../../support/mirror/evidence-cast.ts";

const { network: first, verifier, signer } = castOf();
const { group } = first;

/** The next epoch, after `commit` batches of one leaf each. */
function after(network: Network, commit: number, more: object = {}): Network {
  const at = { size: commit, commit: { index: commit, digest: group }, ...more };
  return { ...network, epoch: network.epoch + 1, parent: { network, at } } as Network;
}

function complaintWire(point: number, by = "w0 block"): Uint8Array {
  const value = writeMultiple(BigInt(point));
  const proof = new Uint8Array(scalarProofBytes);
  const body = { kind: "complains", dealer: 2, dealing: group, value, proof } as const;
  const message = { key: "other", changeId: group, round: 0, epoch: 0, index: 1, body };
  return signThresholdMessage(message, signer(by), group);
}

const complaint = (point: number, by?: string): Segment =>
  segmentOf(messageKinds.joint, [complaintWire(point, by)]);

const changeOf = (name: string): ReturnType<typeof signChange> =>
  signChange({ group, nonce: "00".repeat(16), untilMs: 1, change: { kind: "joint-key", name } }, [
    signer("administrator"),
  ]);

interface History {
  /** One for each batch: a message, or the name of a key that begins there. */
  readonly batches: readonly (Segment | string)[];
  readonly network?: Network;
  readonly dropped?: number;
  readonly evidence?: readonly Uint8Array[];
  readonly protocol?: number;
  readonly stored?: Map<string, Uint8Array>;
}

/** Scans a history. Returns the exposure of each key, and how many batches were read. */
async function scanned(history: History): Promise<Record<string, string | number>> {
  const { batches, network = first, dropped = 0, evidence = [], protocol = 1 } = history;
  const { stored = new Map<string, Uint8Array>() } = history;
  const names = batches.filter((batch) => typeof batch === "string");
  const thresholdKeys = new Map(names.map((name) => [name, { changeId: changeOf(name).id }]));
  let read = 0;
  const batch = (index: number): Promise<object> => {
    const item = batches[index - 1] ?? "";
    const segment =
      typeof item === "string" ? segmentOf(messageKinds.change, [changeOf(item).wire]) : item;
    read++;
    return Promise.resolve({ index, payloads: [{ author: Author(0), segments: [segment] }] });
  };
  const deps = {
    network,
    verifier,
    role: {
      state: { ...initialState(first), protocol, thresholdKeys, commit: { index: batches.length } },
    },
    store: {
      state: {
        get: (key: string) => stored.get(key),
        write: (entries: [string, Uint8Array][]) => entries.map((entry) => stored.set(...entry)),
      },
      batches: { batch, nextStored: (index: number) => Math.max(index, dropped + 1) },
      past: { isBackfilling: false },
    },
    archive: {
      evidence: () => evidence.map((wire) => [group, wire]),
      outcome: (id: Digest) => ({
        leaf: batches.findIndex((item) => typeof item === "string" && changeOf(item).id === id),
      }),
    },
  };
  const scan = new ExposureScan(deps as unknown as ConstructorParameters<typeof ExposureScan>[0]);
  assert.ok(await scan.scan(new AbortController().signal));
  const exposures = names.map((name) => [name, scan.exposureOf(changeOf(name).id)] as const);
  return { ...Object.fromEntries(exposures), read };
}

test("a complaint exposes every key that began before it, and no later one", async () => {
  const batches = ["a", "b", complaint(1), "c"];
  assert.deepEqual(await scanned({ batches }), { a: "exposed", b: "exposed", c: "none", read: 4 });
});

test("a complaint that another writer signed exposes nothing", async () => {
  const batches = ["a", complaint(1, "w3 block")];
  assert.deepEqual(await scanned({ batches }), { a: "none", read: 2 });
});

test("a repeated complaint, or one of an earlier epoch, does not expose a new key", async () => {
  assert.equal((await scanned({ batches: [complaint(1), "a", complaint(1)] }))["a"], "none");
  assert.equal((await scanned({ batches: [complaint(1), "a", complaint(2)] }))["a"], "exposed");
  const late = { batches: ["a", "b", complaint(1)], network: after(first, 1) };
  assert.deepEqual(await scanned(late), { a: "exposed", b: "none", read: 3 });
});

test("a host reads no batch without a secret, none twice, and none after the upgrade", async () => {
  assert.deepEqual(await scanned({ batches: [complaint(1)] }), { read: 0 });
  const history = { batches: ["a", complaint(1), "b"], stored: new Map<string, Uint8Array>() };
  await scanned(history);
  const later = { ...history, network: after(first, 3), dropped: 3 };
  assert.deepEqual(await scanned(later), { a: "exposed", b: "none", read: 0 });
  const upgraded = { batches: ["a", complaint(1), "b"], network: after(first, 2), protocol: 2 };
  assert.deepEqual(await scanned(upgraded), { a: "exposed", b: "none", read: 2 });
});

test("without its history, a host finds complaints in stored evidence, or says that it cannot know", async () => {
  const batches = ["a", complaint(1), "b", "c"];
  const history = { batches, network: after(after(first, 2), 3), dropped: 3 };
  const unknown = "history-dropped";
  assert.deepEqual(await scanned(history), { a: unknown, b: unknown, c: "none", read: 1 });
  const word = readThresholdMessage(complaintWire(1));
  assert.ok(word.ok);
  const proof = { kind: "false-part", message: word.value, about: new Uint8Array(0) } as const;
  const found = await scanned({ ...history, evidence: [encodeEvidence(first, proof)] });
  assert.deepEqual(found, { a: "exposed", b: unknown, c: "none", read: 1 });
});

test("a host scans again the commit indexes that a refounding reuses", async () => {
  const stored = new Map<string, Uint8Array>();
  await scanned({ batches: ["a", complaint(1, "w3 block"), "void"], stored });
  const network = after(first, 1, { refounded: {} });
  const found = await scanned({ batches: ["a", complaint(1), "b"], network, stored });
  assert.deepEqual(found, { a: "exposed", b: "none", read: 2 });
});

test("a key is lost only after a refounding that keeps too few of its holders", () => {
  const custody = { epoch: 0, holders: { threshold: 3 } };
  const keeping = (count: number, more: object): Network => ({
    ...after(first, 1, more),
    writers: first.writers.slice(0, count),
  });
  const refounded = { refounded: {} };
  assert.equal(isKeyLost(keeping(2, refounded), custody), true);
  assert.equal(isKeyLost(after(keeping(2, refounded), 2), custody), true);
  assert.equal(isKeyLost(keeping(3, refounded), custody), false);
  assert.equal(isKeyLost(keeping(2, {}), custody), false);
  assert.equal(isKeyLost(keeping(2, refounded), { ...custody, epoch: 1 }), false);
});

/** The findings about one key, if each of four hosts reports these fields. */
async function findingsFor(
  fields: readonly object[],
  network = first,
): Promise<readonly SecretFinding[]> {
  const row = { name: "k", publicKey: signer("k").publicKey, epoch: 0, exposure: "none" };
  const servers = fields.map((own) =>
    // Each host lists the key twice, and must count once.
    createServer((_, response) =>
      response.end(JSON.stringify({ keys: [0, 1].map(() => ({ ...row, ...own })) })),
    ),
  );
  try {
    for (const server of servers) await once(server.listen(0, "127.0.0.1"), "listening");
    const urls = servers.map(
      (server) => `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    );
    return await keyFindings({ network, servers: urls });
  } finally {
    for (const server of servers) {
      server.closeAllConnections();
      server.close();
    }
  }
}

async function kindsFor(fields: readonly object[], network = first): Promise<readonly string[]> {
  return (await findingsFor(fields, network)).map(({ kind }) => kind);
}

const allBut = (most: object, last: object): readonly object[] => [most, most, most, last];

test("one host neither raises nor hides an exposure", async () => {
  const exposed = { exposure: "exposed" };
  assert.deepEqual(await kindsFor(allBut({}, exposed)), []);
  assert.deepEqual(await kindsFor(allBut(exposed, {})), ["exposed"]);
  assert.deepEqual(await kindsFor(allBut({ exposure: "history-dropped" }, {})), ["uncertain"]);
  assert.deepEqual(await kindsFor(allBut({ exposure: undefined }, exposed)), ["uncertain"]);
});

test("only dropped history or a complaint leads to the advice to replace a key", async () => {
  const adviceFor = async (exposure: string | undefined, last = {}): Promise<string> =>
    (await findingsFor(allBut({ exposure }, last)))[0]?.next ?? "";
  assert.match(await adviceFor(undefined), /^upgrade the hosts .* and check again$/);
  assert.equal(await adviceFor("scanning"), "check again later");
  assert.match(await adviceFor("history-dropped"), /^to be safe, replace it/);
  const complaint = { exposure: "exposed" };
  assert.match(await adviceFor(undefined, complaint), /^upgrade .*; or, to be safe, replace it/);
});

test("a key that the writers have not received, or do not finish, is reported", async () => {
  const next = after(first, 1);
  assert.deepEqual(await kindsFor(allBut({}, { epoch: 1 }), next), ["not-received"]);
  assert.deepEqual(await kindsFor(allBut({ epoch: 1 }, {}), next), []);
  const unconfirmed = { unconfirmed: ["w1"], isBlamed: false };
  const blamed = { ...unconfirmed, isBlamed: true };
  assert.deepEqual(await kindsFor(allBut(blamed, {})), ["not-received"]);
  assert.deepEqual(await kindsFor(allBut(unconfirmed, blamed)), ["unconfirmed"]);
  const making = (waitsFor: readonly string[], requestedMs = Date.now()): readonly object[] =>
    allBut({ publicKey: undefined, waitsFor, requestedMs }, {});
  assert.deepEqual(await kindsFor(making(["w3"])), []);
  assert.deepEqual(await kindsFor(making(["w2", "w3"])), ["unfinished"]);
  assert.deepEqual(await kindsFor(making(["w3"], 0)), ["unfinished"]);
});
