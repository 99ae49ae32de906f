// Tier: quick
import assert from "node:assert/strict";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, beforeEach, describe, test } from "node:test";
import { Command } from "commander";
import { ForkError } from "../../../src/app/client/verify/index.ts";
import { formatGenesis, withSplit } from "../../../src/app/shared/genesis/index.ts";
import { commandFor } from "../../../src/cli/command-table.ts";
import { saveEvidence } from "../../../src/cli/lib/context.ts";
import { admitGroup, heightsAfter } from "../../../src/cli/members/rejoin.ts";
import { encodeEvidence, evidenceId } from "../../../src/core/accountability/index.ts";
import { Author, type Digest, toBase64 } from "../../../src/core/base/index.ts";
import { encode } from "../../../src/core/codec/index.ts";
import { changeRecordValue } from "../../../src/core/committee/index.ts";
import {
  changesDigest,
  encodeChanges,
  readApproval,
  readPardon,
  type SignedUpdate,
  signChange,
  signUpdate,
} from "../../../src/core/mirror/index.ts";
import { signStatement } from "../../../src/core/opinion/index.ts";
import { encodeGroup, encodePlan, readGroup, signJoin } from "../../../src/core/split/index.ts";
import { createKeyFile, loadKeyFile } from "../../../src/io/files/index.ts";
import { ScriptedServer } from "../../support/http/scripted-server.ts";
import { misbehaviours } from "../../support/mirror/evidence-cases.ts";
import { castOf, digestOf, logOf, noteOf } from "../../support/mirror/evidence-cast.ts";
import { type Printed, printed } from "../../support/printed.ts";

const cast = castOf(4, { isReal: true });
const { network, verifier, signer } = cast;

describe("commands that query lying servers", () => {
  let directory: string;
  let genesis: string;
  /** The writers, by their index. The first one lies. */
  let servers: readonly ScriptedServer[];
  let liar: ScriptedServer;

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), "smalti-lying-"));
    genesis = join(directory, "genesis.json");
    for (const role of ["publisher", "administrator"] as const)
      await createKeyFile(join(directory, "keys", `${role}.json`), role);
    servers = await Promise.all([0, 1, 2, 3].map(() => ScriptedServer.open()));
    liar = servers[0] ?? assert.fail();
  });
  beforeEach(async () => {
    for (const { answers, posted } of servers) {
      answers.clear();
      posted.clear();
    }
    const writers = network.genesis.writers.map((writer, i) => ({
      ...writer,
      http: servers[i]?.url ?? "",
    }));
    await writeFile(genesis, formatGenesis({ ...network.genesis, writers }));
  });
  after(async () => {
    for (const server of servers) server.close();
    await rm(directory, { recursive: true, force: true });
  });

  /** Runs a command in this process. */
  function smalti(...args: readonly string[]): Promise<Printed> {
    const where = ["--home", directory, "--genesis", genesis, "--state", join(directory, "state")];
    return printed(async () => {
      const program = new Command().exitOverride().enablePositionalOptions();
      (await commandFor(args)?.load())?.(program);
      await program.parseAsync([...args, ...where], { from: "user" });
    });
  }

  // ── what keys sign ──

  const listOf = (path: string): Uint8Array =>
    encodeChanges({
      tree: "shared",
      baseHeight: 0,
      changes: [{ path, leaf: undefined, expect: "anything" }],
    });
  const updateOf = (changes: Uint8Array): SignedUpdate => {
    const by = signer("ann");
    const { group } = network;
    const ref = { digest: changesDigest(changes), bytes: changes.length };
    const about = { group, publisher: by.publicKey, tree: "shared", nonce: "00".repeat(16) };
    return signUpdate({ ...about, changes: ref }, by);
  };
  const harmless = updateOf(listOf("old.txt"));
  const harmful = updateOf(listOf("key.txt"));
  /** An update as servers list it, under `id`. */
  const rowOf = ({ record, wire }: SignedUpdate, id: Digest): object => {
    const { publisher, tree, changes } = record;
    const signed = { record: toBase64(wire), approvedBy: [publisher], missingApprovals: 1 };
    return { id, publisher, tree, changes, ...signed };
  };
  const serveUpdate = (row: object, { digest }: SignedUpdate["record"]["changes"], of: string) => {
    liar.answers.set("/.smalti/status.json", { height: 0 });
    liar.answers.set("/.smalti/v1/pending", { pending: [row] });
    liar.answers.set(`/.smalti/blob/sha256/${digest}`, listOf(of));
    liar.answers.set("/.smalti/v1/approvals", {});
  };
  const approve = ({ id }: SignedUpdate): Promise<Printed> =>
    smalti("publisher", "approve", id.slice(0, 16), "--from", liar.url);

  test("a publisher signs the update whose changes were shown", async () => {
    serveUpdate(rowOf(harmless, harmless.id), harmless.record.changes, "old.txt");
    const { signer: own } = await loadKeyFile(join(directory, "keys", "publisher.json"));
    const row = { ...rowOf(harmless, harmless.id), approvedBy: [own.publicKey] };
    liar.answers.set("/.smalti/v1/pending", { pending: [row] });
    const { stderr, error } = await approve(harmless);
    assert.equal(error, undefined);
    assert.match(stderr, /^D shared\/old\.txt$/m);
    const [wire = assert.fail()] = liar.posted.get("/.smalti/v1/approvals") ?? [];
    const read = readApproval(wire, verifier);
    assert.equal(read.ok && read.value.update, harmless.id);
  });

  test("a publisher signs nothing if the server shows the changes of another update", async () => {
    serveUpdate(rowOf(harmless, harmful.id), harmless.record.changes, "old.txt");
    assert.equal((await approve(harmful)).error?.code, "NOT_FOUND");
    serveUpdate(rowOf(harmful, harmful.id), harmful.record.changes, "old.txt");
    assert.match(String((await approve(harmful)).error), /not the one that the publisher signed/);
    assert.equal(liar.posted.size, 0);
  });

  test("an administrator sees the change to be signed, not the server's description", async () => {
    const administrators = [signer("mallory").publicKey];
    const change = { kind: "administrators", administrators, threshold: 1 } as const;
    const record = { group: network.group, nonce: "00".repeat(16), untilMs: 2 ** 47, change };
    const { id } = signChange(record, []);
    const body = encode(changeRecordValue(record));
    const { configuration } = network;
    liar.answers.set("/.smalti/epoch.json", {
      version: 1,
      host: "w0",
      network: network.group,
      configuration,
      planned: [],
      sinceMs: 0,
      sinceSize: 0,
      nowMs: 0,
      next: { fault: "" },
      joining: [],
      warnings: [],
      convictedKept: [],
      isEnding: false,
      announced: [],
      erased: [],
      proposals: [
        {
          id,
          change: "end the epoch",
          record: toBase64(body),
          signers: [],
          missing: 1,
          untilMs: 0,
        },
      ],
    });
    const key = join(directory, "keys", "administrator.json");
    const at = ["--from", liar.url, "--sign-with", key];
    const { stderr } = await smalti("member", "sign", id.slice(0, 16), ...at);
    assert.match(stderr, new RegExp(`1 of 1 administrators: ${administrators[0]?.slice(0, 16)}`));
    assert.doesNotMatch(stderr, /end the epoch/);
  });

  test("a pardon is signed only if the proof is against the named host", async () => {
    const proof = encodeEvidence(network, misbehaviours.equivocation(cast));
    const evidence = evidenceId(proof);
    const key = network.writers[1]?.nodeKey;
    const row = { key, evidence, role: "writer", kind: "equivocation", count: 1, pardon: "" };
    liar.answers.set(`/.smalti/evidence/${evidence}`, proof);
    liar.answers.set("/.smalti/v1/pardons", { id: evidence });
    const appeal = (host: string): Promise<Printed> => {
      liar.answers.set("/.smalti/opinions.json", { convicted: [{ ...row, host }] });
      return smalti("opinion", "appeal", host, "--why", "a reason", "--from", liar.url);
    };
    assert.equal((await appeal("w2")).error?.code, "VERIFICATION_FAILED");
    assert.equal(liar.posted.size, 0);
    assert.equal((await appeal("w1")).error, undefined);
    const [wire = assert.fail()] = liar.posted.get("/.smalti/v1/pardons") ?? [];
    const read = readPardon(wire, network.group, verifier);
    assert.deepEqual(read.ok && [read.value.record.culprit, read.value.record.evidence], [
      key,
      evidence,
    ]);
  });

  // ── output ──

  test("one server cannot invent a majority of mirrors", async () => {
    const mirror = await ScriptedServer.open();
    const listed = [...servers, mirror].map(({ url }) => ({ url }));
    for (const { answers } of [...servers, mirror]) {
      answers.set("/.smalti/mirrors.json", { mirrors: listed });
      answers.set("/.smalti/status.json", { height: 7 });
    }
    const invented = Array.from({ length: 20 }, (_, i) => `/invented/${i}`);
    for (const at of ["", ...invented])
      liar.answers.set(`${at}/.smalti/status.json`, { height: 999 });
    const mirrors = [...listed, ...invented.map((at) => ({ url: `${liar.url}${at}` }))];
    liar.answers.set("/.smalti/mirrors.json", { mirrors });
    const { stdout, error } = await smalti("mirrors", "poll", "-o", "json");
    mirror.close();
    assert.equal(error, undefined);
    const { height, of } = JSON.parse(stdout) as { height: number; of: number };
    assert.deepEqual([height, of], [7, 5]);
  });

  test("proofs of a fork are saved even if the working directory is not writable", async () => {
    const before = process.cwd();
    const gone = await mkdtemp(join(directory, "gone-"));
    process.chdir(gone);
    await rm(gone, { recursive: true });
    const files = await saveEvidence(new ForkError("two heads", [Buffer.from("proof")])).finally(
      () => process.chdir(before),
    );
    const [file = assert.fail()] = files;
    assert.equal(await readFile(file, "utf8"), "proof");
    await rm(file);
  });

  // ── splits ──

  /** The founding documents of both groups of a split. */
  function foundedGroups(): readonly Uint8Array[] {
    const { root } = logOf(6);
    const { group, origin } = network;
    const parent = {
      group,
      epoch: 0,
      size: 6,
      root,
      height: 8,
      tsMs: 1_700_000_009_000,
      note: noteOf(cast, { origin, epoch: 0, size: 6, root }),
      commit: { index: 9, digest: digestOf("commit 9") },
    };
    const reason = { code: "silent", sinceMs: 5, rounds: 6, unanswered: 7 } as const;
    const dead = { by: Author(0), about: Author(2), opinion: "dead", reason, serial: 1 } as const;
    const statements = [signStatement(network, dead, signer("w0 node")).wire];
    const sides = [[0, 1].map(Author), [2, 3].map(Author)] as const;
    const plan = encodePlan({ parent, sides, statements, evidence: [] });
    return ([0, 1] as const).map((side) => {
      const joins = sides[side].map(
        (author) => [author, signJoin(plan, side, signer(`w${author} node`))] as const,
      );
      return encodeGroup(plan, side, new Map(joins));
    });
  }

  test("a malformed report of splits does not hide those of the other servers", async () => {
    const [first = assert.fail()] = foundedGroups();
    const groups = [{ wire: toBase64(first), members: [{ name: "mallory" }], height: 1 }];
    for (const [i, report] of [{}, { plans: [null], groups: [] }, null].entries())
      servers[i]?.answers.set("/.smalti/splits.json", report);
    servers[3]?.answers.set("/.smalti/splits.json", { network: network.group, plans: [], groups });
    const { stdout, error } = await smalti("split", "show");
    assert.equal(error, undefined);
    assert.match(stdout, / w0 w1 +8 /);
  });

  test("a client that follows one group of a split cannot switch to the other", async () => {
    const [first = assert.fail(), second = assert.fail()] = foundedGroups();
    const groups = [{ wire: toBase64(second) }];
    liar.answers.set("/.smalti/splits.json", { network: network.group, plans: [], groups });
    const before = withSplit(await readFile(genesis, "utf8"), first, []);
    await writeFile(genesis, before);
    const read = readGroup(second, { network, verifier });
    assert.ok(read.ok);
    const { error } = await smalti("split", "follow", read.value.group, "--from", liar.url);
    assert.equal(error?.code, "WRONG_GROUP");
    assert.equal(await readFile(genesis, "utf8"), before);
  });

  test("a writer that is down does not stop others from admitting the other group", async () => {
    const { url, answers } = liar;
    const sibling = { group: digestOf("sibling"), wire: new Uint8Array(1) };
    answers.set("/.smalti/v1/origins", {});
    answers.set(`/.smalti/v1/origins/${sibling.group}`, { admitted: true });
    const down = await ScriptedServer.open();
    const gone = down.url;
    down.close();
    await admitGroup([gone, url], sibling);
    await assert.rejects(admitGroup([gone], sibling));
  });

  test("all heights since the split are listed, and a gap is an error", async () => {
    const updateAt = (height: number): string => `update ${height}`;
    const missing = new Set<number>();
    liar.answers.set("/.smalti/v1/heights", (query: URLSearchParams) => {
      const [below, limit] = ["below", "limit"].map((name) => Number(query.get(name)));
      const heights = [];
      for (let height = (below ?? 0) - 1; height > 0 && heights.length < (limit ?? 0); height--)
        if (!missing.has(height)) heights.push({ height, update: updateAt(height) });
      return { heights };
    });
    const listed = async (): Promise<number[]> => {
      const heights: number[] = [];
      for await (const { height } of heightsAfter(liar.url, { since: 8, newest: 2500 }))
        heights.push(height);
      return heights;
    };
    assert.deepEqual(
      await listed(),
      Array.from({ length: 2492 }, (_, i) => 9 + i),
    );
    missing.add(2000);
    await assert.rejects(listed, { code: "INCOMPLETE" });
  });
});
