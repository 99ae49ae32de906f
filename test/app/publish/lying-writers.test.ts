// Tier: quick

import assert from "node:assert/strict";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, describe, type TestContext, test } from "node:test";
import { changePublisher, resubmit } from "../../../src/app/client/publish/index.ts";
import { Upload } from "../../../src/app/client/publish/upload.ts";
import { UploadProgress } from "../../../src/app/client/publish/upload-progress.ts";
import { waitForWitnesses } from "../../../src/app/client/publish/witnesses.ts";
import { Height, type PublicKey, toBase64 } from "../../../src/core/base/index.ts";
import { inclusionProof, sha256 } from "../../../src/core/crypto/index.ts";
import {
  encodeChanges,
  encodeLeaf,
  encodeStateBody,
  type LogLeaf,
  policyDigest,
  readPolicy,
  signUpdate,
  stateDigest,
} from "../../../src/core/mirror/index.ts";
import { soleAttempt } from "../../support/http/attempt.ts";
import { type Answers, JsonServers, Refusal } from "../../support/http/json-servers.ts";
import { serveFor } from "../../support/http/local-server.ts";
import { castOf } from "../../support/mirror/evidence-cast.ts";
import { Log } from "../../support/mirror/made-log.ts";
import { tier } from "../../support/scope.ts";

const { network, verifier, signer } = castOf();
const trust = { network, verifier };
const committee = { network, cosigner: (writer: number) => signer(`w${writer} cosign`) };

const servers = new JsonServers();
afterEach(() => servers.close());
const serve = (answers: Answers): Promise<string> => servers.serve(answers);

/** Adds a leaf to a certified log. Returns the proof that it is the last one. */
function proofOf(leaf: LogLeaf): Readonly<Record<string, unknown>> {
  const log = new Log(committee);
  log.add(Buffer.from("before"));
  const bytes = encodeLeaf(leaf);
  const leafIndex = log.add(bytes);
  const proof = inclusionProof(leafIndex, log.frontier.size, log.read).map(toBase64);
  return { leaf: toBase64(bytes), leafIndex, proof, checkpoint: log.note() };
}

const update = signUpdate(
  {
    group: network.group,
    publisher: signer("alice").publicKey,
    tree: "demo",
    changes: { digest: sha256(Buffer.from("changes")), bytes: 7 },
    nonce: "00".repeat(16),
  },
  signer("alice"),
);

/** What an administrator signs if the state is certified with some administrators, and the writers name others. */
async function versionsSigned(administrators: readonly PublicKey[]): Promise<readonly unknown[]> {
  const policy = { version: 3, administrators, publishers: [] };
  const body = {
    height: Height(1),
    trees: undefined,
    policy: policyDigest(policy),
    configuration: undefined,
  };
  const state = { kind: "state", height: body.height, state: stateDigest(body), tsMs: 1 } as const;
  const head = { ...proofOf(state), body: toBase64(encodeStateBody(body)) };
  const signed: unknown[] = [];
  const writer = (version: number): Answers => {
    return ({ url, body: wire }) => {
      if (url === "/.smalti/head") return head;
      if (url !== "/.smalti/v1/policy") return undefined;
      if (wire.length === 0)
        return { ...policy, version, administrators: [signer("admin").publicKey] };
      const change = readPolicy(wire, network.group, verifier);
      signed.push(change.ok && change.value.record.version);
      return new Refusal("NOT_PERMITTED");
    };
  };
  const writers = [await serve(writer(9)), await serve(writer(3))];
  const grant = { publisher: signer("bob").publicKey, name: "bob", trees: ["demo"] };
  await assert.rejects(changePublisher({ trust, writers, signer: signer("admin"), ...grant }));
  return signed;
}

test("an administrator signs for the certified policy, whatever a writer reports", async () => {
  assert.deepEqual(await versionsSigned([signer("admin").publicKey]), [3, 3]);
});

test("writers may name the next administrators before a state with them is certified", async () => {
  assert.deepEqual(await versionsSigned(network.configuration.administrators), [3, 3]);
});

describe("the outcome of an update", () => {
  const { id, record, wire } = update;
  const { publisher, tree } = record;
  const conflict = {
    outcome: "conflict",
    height: Height(0),
    conflicts: ["a"],
    source: "",
  } as const;
  const leaf = { kind: "update", id, publisher, tree, changes: record.changes.digest } as const;
  const receipt = { ...proofOf({ ...leaf, ...conflict }), record: toBase64(wire) };
  const settled = { state: "settled", receipt };
  const lacks = (missingApprovals: number) => ({ state: "pending", missingApprovals });

  async function outcome(said: readonly unknown[]): Promise<string> {
    const answers = said.map((one) =>
      serve(({ url }) => (url.includes(id) ? one : { state: "ordered" })),
    );
    const writers = await Promise.all(answers);
    const { verified } = await resubmit({
      trust,
      writers,
      update,
      changes: wire,
      files: new Map(),
    });
    return verified.outcome;
  }

  test("one writer's claim that approvals are missing is ignored", async () => {
    assert.equal(await outcome([lacks(1), settled, lacks(0), settled]), "conflict");
  });

  test("the claim of more than f writers that approvals are missing is accepted", async () => {
    const missing = outcome([lacks(1), lacks(2), lacks(2), lacks(2)]);
    await assert.rejects(missing, { code: "APPROVAL_NEEDED", missing: 2 });
  });

  /** Returns how often an update is uploaded whose receipt comes only after six checks of the writers' progress. */
  async function uploadsWhile(storedBytes: (check: number) => number): Promise<number> {
    let [uploads, checks] = [0, 0];
    const answers: Answers = ({ url }) => {
      if (url.endsWith("/uploads")) uploads++;
      if (!url.includes(id)) return { state: "ordered" };
      if (url.endsWith("/stored")) return { storedBytes: storedBytes(Math.floor(checks++ / 4)) };
      return checks >= 24 ? settled : lacks(0);
    };
    const urls = await Promise.all(network.writers.map(() => serve(answers)));
    const writers = network.writers.map((writer, i) => ({ ...writer, http: urls[i] ?? "" }));
    const leaf = { kind: "file", digest: id, size: 1e7, executable: false } as const;
    const list = { tree, baseHeight: 0, changes: [{ path: "f", leaf, expect: "absent" }] } as const;
    const sent = { update, changes: encodeChanges(list), files: new Map() };
    await resubmit({
      trust: { verifier, network: { ...network, writers } },
      writers: urls,
      ...sent,
    });
    return uploads;
  }

  test(
    "a late receipt causes a second upload only if the writers make no progress",
    tier("ci"),
    async () => {
      const counts = await Promise.all([
        uploadsWhile((check) => check * 1e6),
        uploadsWhile(() => 5),
      ]);
      assert.deepEqual(counts, [1, 2]);
    },
  );

  const witnessed = async (said: readonly unknown[]): Promise<void> => {
    const writers = await Promise.all(said.map((one) => serve(() => one)));
    await waitForWitnesses({ writers, id, observers: 3, believed: 2, timeoutMs: 0 });
  };
  const unknown = { state: "unknown" };

  test("a malformed report of a witness does not count", async () => {
    const done = { state: "finished" };
    for (const odd of [null, 5, { state: "pending", witness: null }])
      await witnessed([odd, done, done, done]);
  });

  test("an update that one writer alone calls finished or pending is not ordered", async () => {
    for (const lie of [{ state: "finished" }, { state: "pending" }])
      await assert.rejects(witnessed([lie, unknown, unknown, unknown]), { code: "NO_QUORUM" });
    const refused = { state: "pending", witness: { state: "refused", detail: "" } };
    await assert.rejects(witnessed([unknown, refused, refused, refused]), {
      code: "NOT_WITNESSED",
    });
  });
});

test("an upload fails if the writer keeps asking for the same content", async () => {
  const directory = await mkdtemp(join(tmpdir(), "smalti-upload-"));
  const names = ["a", "b"];
  const files = new Map(names.map((name) => [sha256(Buffer.from(name)), join(directory, name)]));
  for (const name of names) await writeFile(join(directory, name), name);
  let lists = 0;
  const writer = await serve(({ url }) => {
    if (!url.endsWith("/missing")) return { state: "open" };
    const digest = [...files.keys()][lists++ % 2];
    return { missing: lists > 10 ? [] : [{ digest, size: 1 }] };
  });
  try {
    const changes = new Uint8Array(7);
    const [bases, sizes, progress] = [new Map(), new Map(), new UploadProgress(undefined)];
    const upload = new Upload({ update, changes, files, bases, sizes, progress });
    await assert.rejects(upload.sendTo(writer, soleAttempt()), { code: "INCOMPLETE" });
    assert.equal(lists, 3);
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
});

test("an upload starts again, once, if the partial file that it resumed was wrong", async (t) => {
  const directory = await mkdtemp(join(tmpdir(), "smalti-upload-"));
  t.after(() => rm(directory, { recursive: true }));
  const [file, bytes] = [join(directory, "file"), Buffer.alloc(200_000)];
  await writeFile(file, bytes);
  const digest = sha256(bytes);
  const sentKb: number[] = [];
  const writer = await serveFor(t, async (request, response) => {
    const kb = Math.floor(Buffer.concat(await request.toArray()).length / 1000);
    const open = {
      id: update.id,
      state: "open",
      missing: "AQ==",
      partial: [{ digest, bytes: 50_000 }],
    };
    if (kb > 0) sentKb.push(kb);
    response
      .writeHead(kb > 0 ? 400 : 200)
      .end(JSON.stringify(kb > 0 ? { code: "BLOB_CORRUPT" } : open));
  });
  const upload = new Upload({
    update,
    changes: new Uint8Array(7),
    files: new Map([[digest, file]]),
    bases: new Map(),
    sizes: new Map([[digest, bytes.length]]),
    progress: new UploadProgress(undefined),
  });
  await assert.rejects(upload.sendTo(writer, soleAttempt()), { code: "BLOB_CORRUPT" });
  assert.deepEqual(sentKb, [150, 200]);
});

describe("a refusal of a publisher", () => {
  const send = (writers: readonly string[]) =>
    resubmit({ trust, writers, update, changes: Buffer.from("changes"), files: new Map() });
  const refusing = () => serve(() => new Refusal("NOT_PERMITTED"));
  const failing = (t: TestContext) => serveFor(t, ({ socket }) => socket.destroy());

  test("is told although one writer is dead", async (t) => {
    const dead = await failing(t);
    const writers = await Promise.all([refusing(), refusing()]);
    await assert.rejects(send([dead, ...writers]), { code: "NOT_PERMITTED" });
  });

  test("is not believed of one writer while others are dead", async (t) => {
    const dead = await failing(t);
    const writers = [await refusing(), dead, dead];
    await assert.rejects(send(writers), { code: "NO_QUORUM" });
  });
});
