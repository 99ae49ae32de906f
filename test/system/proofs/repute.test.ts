// Tier: long
import assert from "node:assert/strict";
import { mkdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { appendVia } from "../../support/hosts/load.ts";
import {
  type HostProcess,
  type Net,
  type Ran,
  smalti,
  startNet,
  until,
} from "../../support/hosts/net.ts";
import {
  convictedAt,
  convictionAt,
  evidenceOf,
  isQuiet,
  opinionsOf,
  publishFiles,
  setLie,
} from "../../support/hosts/repute.ts";

const noServer = "http://127.0.0.1:1";

describe("a writer that signs two blocks for one round", () => {
  let net: Net;
  let honest: readonly HostProcess[];
  let liar: HostProcess;
  let proof: string;
  /** An empty home of a client, without keys or genesis. */
  let bare: string;

  before(async () => {
    net = await startNet({ writers: 4, readers: 1, liars: new Map([["w3", "equivocate"]]) });
    honest = ["w0", "w1", "w2", "r0"].map((name) => net.host(name));
    liar = net.host("w3");
    proof = join(net.directory, "twins.evidence");
    bare = join(net.directory, "bare");
    await mkdir(bare);
  });
  after(() => net.stop());

  const offline = (...args: string[]): Promise<Ran> =>
    smalti([...args, "--genesis", net.testnet.genesisFile, "--from", noServer], { home: bare });

  test("every honest host convicts it within ten seconds", async () => {
    for (let i = 0; i < 5; i++) await appendVia(net.host("w0"), `traffic ${i}`);
    await publishFiles(net, "demo", { "a.txt": "a\n" });
    const rows = await convictedAt(honest, "w3", 10_000);
    for (const row of rows) assert.deepEqual([row.role, row.kind], ["writer", "equivocation"]);
    // Three writers would tolerate no fault, so the next epoch keeps it until another one joins.
    for (const at of honest) assert.deepEqual((await opinionsOf(at)).leaving, []);
    for (const at of honest)
      assert.deepEqual(
        (await opinionsOf(at)).convicted.map(({ host }) => host),
        ["w3"],
        "no other host is convicted",
      );
  });

  test("the network becomes idle, and all hosts have the same proofs, each once", async () => {
    await isQuiet(honest);
    const ids: string[] = [];
    for (const at of honest) {
      const rows = await evidenceOf(at);
      assert.equal(new Set(rows.map(({ id }) => id)).size, rows.length, at.host.name);
      const ordered = rows.filter(({ state }) => state === "ordered").map(({ id }) => id);
      ids.push(ordered.join(" "));
      assert.equal((await convictionAt(at, "w3"))?.count, ordered.length);
      assert.ok(ordered.length <= 16, "at most 16 proofs are ordered");
    }
    assert.equal(new Set(ids).size, 1, ids.join("\n"));
  });

  test("its proof verifies offline with only the genesis", async () => {
    const rows = JSON.parse(await net.must("evidence", "ls", "-o", "json")) as { id: string }[];
    const id = rows[0]?.id ?? "";
    assert.match(await net.must("evidence", "ls"), /w3 +w3 signed two blocks of round \d+/);
    assert.match(await net.must("evidence", "show", id.slice(0, 12)), /proven: w3 signed/);
    await net.must("evidence", "export", id.slice(0, 16), "--out", proof);
    assert.equal(
      (await net.run("evidence", "export", id, "--out", proof)).code,
      1,
      "export overwrites no file",
    );
    const verified = await offline("evidence", "verify", proof, "-o", "json");
    assert.equal(verified.code, 0, verified.stderr);
    const said = JSON.parse(verified.stdout) as Record<string, unknown>;
    assert.deepEqual([said["ok"], said["id"], said["kind"]], [true, id, "equivocation"]);
    assert.equal((await offline("evidence", "show", proof)).code, 0);
    assert.equal((await offline("evidence", "show", id)).code, 5, "no server answers");
    assert.equal((await net.run("evidence", "show", "00000000")).code, 1, "no such proof");
    assert.equal((await offline("evidence", "verify", join(bare, "none"))).code, 1);
  });

  test("a proof with a changed byte, or for another network, is refused", async () => {
    const wire = await readFile(proof);
    const file = join(net.directory, "forged.evidence");
    for (let at = 0; at < wire.length; at += 23) {
      const forged = Buffer.from(wire);
      forged.writeUInt8(forged.readUInt8(at) ^ 1, at);
      await writeFile(file, forged);
      const { code, stdout } = await offline("evidence", "verify", file);
      assert.equal(code, 3, `byte ${at}: ${stdout}`);
    }
    await writeFile(file, "");
    assert.equal((await offline("evidence", "verify", file)).code, 3);
    assert.notEqual((await net.run("evidence", "submit", file)).code, 0);
    const other = join(net.directory, "other");
    await smalti(["testnet", "-o", other]);
    const genesis = join(other, "genesis.json");
    const ran = await smalti(["evidence", "verify", proof, "--genesis", genesis], { home: bare });
    assert.equal(ran.code, 3, ran.stdout);
  });

  test("a proof that was ordered is not ordered again", async () => {
    for (const { http } of net.writers.slice(0, 3))
      await net.must("evidence", "submit", proof, "--from", http);
    await appendVia(net.host("w0"), "later");
    await isQuiet(honest);
    for (const at of honest) {
      const ordered = (await evidenceOf(at)).filter(({ state }) => state === "ordered");
      assert.equal(
        new Set(ordered.map(({ id }) => id)).size,
        ordered.length,
        "each proof is ordered once",
      );
      // The liar still equivocates: there may be new proofs meanwhile, but each counts once.
      assert.equal((await convictionAt(at, "w3"))?.count, ordered.length, at.host.name);
    }
  });

  test("the conviction survives kill -9 and a restart of all hosts", async () => {
    const before = await convictionAt(net.host("w0"), "w3");
    const ids = (await evidenceOf(net.host("w0"))).map(({ id }) => id);
    await Promise.all([...net.hosts.values()].map((host) => host.end("SIGKILL")));
    await setLie(liar, "no");
    await Promise.all([...net.hosts.values()].map((host) => host.start()));
    await appendVia(net.host("w0"), "after");
    for (const at of honest) {
      const metrics = await (await fetch(`${at.host.admin}/metrics`)).text();
      assert.match(
        metrics,
        /^smalti_evidence_total\{[^}]*offender="w3"\} [1-9]/m,
        "the metric for alerts is still set",
      );
      assert.deepEqual(await convictionAt(at, "w3"), before, at.host.name);
      const rows = await evidenceOf(at);
      assert.deepEqual(new Set(rows.map(({ id }) => id)), new Set(ids), at.host.name);
    }
  });

  test("opinion explain states the proof and its consequences", async () => {
    const told = await net.must("opinion", "explain", "w3");
    assert.match(told, /^corrupt: w3 \(writer\): equivocation/);
    assert.match(told, /signed two blocks of round \d+/);
    assert.match(told, /smalti evidence verify/);
    assert.match(told, /do not wait for it/);
    assert.match(await net.must("opinion", "explain", "w1"), /nothing is proven/);
    assert.equal((await net.run("opinion", "explain", "w9")).code, 2);
  });

  test("only an administrator can pardon it", async () => {
    const key = join(net.directory, "stranger.json");
    await net.must("keys", "gen", "administrator", "--out", key);
    const appeal = ["opinion", "appeal", "w3", "--why", "a disk was copied"];
    const stranger = await net.run(...appeal, "--key", key);
    assert.notEqual(stranger.code, 0, stranger.stderr);
    assert.match(stranger.stderr, /not an administrator's/);
    const publisher = await net.run(...appeal, "--key", net.testnet.publisherKey);
    assert.equal(publisher.code, 2, publisher.stderr);
    assert.equal((await net.run("opinion", "appeal", "w1", "--why", "no")).code, 1);
    for (const at of honest) assert.equal((await convictionAt(at, "w3"))?.pardon, "");
  });

  test("once pardoned, it takes part again, and the old proof does not convict it", async () => {
    await net.must("opinion", "appeal", "w3", "--why", "a disk was copied");
    for (const at of [...honest, liar])
      await until(
        async () => (await convictionAt(at, "w3"))?.pardon === "a disk was copied",
        10_000,
        `${at.host.name} knows of the pardon`,
      );
    await appendVia(liar, "it is heard again");
    await net.must("evidence", "submit", proof);
    await appendVia(liar, "still");
    for (const at of honest) {
      assert.equal((await convictionAt(at, "w3"))?.pardon, "a disk was copied");
      assert.deepEqual((await opinionsOf(at)).leaving, []);
    }
    assert.match(await net.must("opinion", "explain", "w3"), /^pardoned/);
    const again = await net.run("opinion", "appeal", "w3", "--why", "again");
    assert.equal(again.code, 1, again.stderr);
  });

  test("a new equivocation convicts it again", async () => {
    await liar.end("SIGKILL");
    await setLie(liar, "equivocate");
    await liar.start();
    // It takes part only once it has caught up, and can equivocate only while there are messages to order.
    const isKnown = async (): Promise<boolean> => {
      await appendVia(net.host("w1"), "more");
      return (await convictionAt(net.host("w1"), "w3"))?.pardon === "";
    };
    await until(isKnown, 60_000, "w3 cheats again");
    await convictedAt(honest, "w3");
    await publishFiles(net, "demo", { "a.txt": "b\n" });
  });
});
