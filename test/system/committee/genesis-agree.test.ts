// Tier: long
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { freePorts } from "../../../src/app/host/setup/ports.ts";
import { CeremonyParticipant } from "../../../src/core/agreement/index.ts";
import { extractJsonObject, type PublicKey } from "../../../src/core/base/index.ts";
import { Ed25519Verifier, sha256 } from "../../../src/core/crypto/index.ts";
import { loadKeyFile } from "../../../src/io/files/index.ts";
import { smalti } from "../../support/hosts/net.ts";
import { createBodyServer } from "../../support/http/body-server.ts";

interface Operator {
  readonly home: string;
  readonly entry: string;
  readonly key: PublicKey;
  readonly listen: string;
}

const verifier = new Ed25519Verifier();
let directory: string;
const operators: Operator[] = [];
before(async () => {
  directory = await mkdtemp(join(tmpdir(), "smalti-agree-"));
  const ports = await freePorts(4);
  for (const [i, port] of ports.entries()) {
    const home = join(directory, `w${i}`);
    const at = ["--listen", `127.0.0.1:${8000 + i}`, "--net", `127.0.0.1:${9000 + i}`];
    const made = ["init", "--home", home, "--role", "writer", "--moniker", `w${i}`, ...at];
    const { stdout } = await smalti([...made, "-o", "json"]);
    const entry = join(directory, `w${i}.json`);
    await writeFile(entry, stdout);
    const { nodeKey } = JSON.parse(extractJsonObject(stdout));
    operators.push({ home, entry, key: nodeKey, listen: `127.0.0.1:${port}` });
  }
});
after(() => rm(directory, { recursive: true, force: true }));

const outOf = (name: string, i: number): string => join(directory, `${name}${i}.json`);
const agree = (i: number, { name, at }: { name: string; at: number }, more: string[] = []) => {
  const own = operators[i];
  assert.ok(own !== undefined);
  const others = operators.filter((one) => one !== own);
  return smalti([
    ...["genesis", "agree", "--home", own.home, "--writer", own.entry, "--listen", own.listen],
    ...["--with", ...others.map(({ key, listen }) => `${key}@http://${listen}`)],
    ...["--name", name, "--at", new Date(at).toISOString(), "--round", "2s"],
    ...["--out", outOf(name, i), ...more],
  ]);
};

test("four operators end with the same genesis", async () => {
  const at = Date.now() + 6000;
  const ran = await Promise.all(operators.map((_, i) => agree(i, { name: "friends", at })));
  for (const { code, stderr, stdout } of ran) {
    assert.equal(code, 0, stderr);
    assert.match(stdout, /all agreed after 2 rounds; the network's identity is [0-9a-f]{64}/);
  }
  const files = operators.map((_, i) => readFile(outOf("friends", i), "utf8"));
  assert.equal(new Set(await Promise.all(files)).size, 1);
});

test("different options are named before the ceremony begins", async () => {
  const at = Date.now() + 6000;
  const name = "options";
  const ran = await Promise.all(
    operators.map((_, i) => agree(i, { name, at }, i === 0 ? ["--epoch", "1d"] : [])),
  );
  assert.match(ran[1]?.stderr ?? "", /started with other options: epoch/);
  assert.ok(ran.every(({ code }) => code !== 0));
});

test("an operator who claims the address of another one is named with it", async () => {
  const [victim, thief] = operators;
  assert.ok(victim !== undefined && thief !== undefined);
  const [theirs, own] = await Promise.all(
    [victim, thief].map(async ({ entry }) =>
      JSON.parse(extractJsonObject(await readFile(entry, "utf8"))),
    ),
  );
  const entry = join(directory, "stolen.json");
  await writeFile(entry, JSON.stringify({ ...own, http: theirs.http }));
  const at = Date.now() + 6000;
  const ran = await Promise.all(
    operators.map((_, i) => agree(i, { name: "thief", at }, i === 1 ? ["--writer", entry] : [])),
  );
  for (const { code, stderr } of ran) {
    assert.equal(code, 1);
    const said = /([0-9a-f]{64}) and ([0-9a-f]{64}) have the same http/.exec(stderr)?.slice(1);
    assert.deepEqual(said?.sort(), [victim.key, thief.key].sort(), stderr);
  }
});

test("an operator who sends two entries is named by its own signatures, and the others end alike", async () => {
  const [cheater, first] = [operators[3], operators[0]];
  assert.ok(cheater !== undefined && first !== undefined);
  const { signer } = await loadKeyFile(join(cheater.home, "config", "keys", "node.json"), "node");
  const startMs = Math.ceil(Date.now() / 1000) * 1000 + 6000;
  const entry = JSON.parse(extractJsonObject(await readFile(cheater.entry, "utf8")));
  let plan: { participants: PublicKey[] } | undefined;
  let twins: CeremonyParticipant[] = [];
  const server = createBodyServer(async (_, response, body) => {
    for (const twin of twins) twin.receive(body);
    response.end(JSON.stringify({ plan, nowMs: Date.now() }));
  });
  const ran = [0, 1, 2].map((i) => agree(i, { name: "lies", at: startMs }));
  // It wants what the others want.
  while (plan === undefined) {
    await sleep(100);
    const said = await fetch(`http://${first.listen}/agree`).catch(() => undefined);
    plan = JSON.parse((await said?.text()) ?? "{}").plan;
  }
  const ceremony = { id: sha256(Buffer.from(JSON.stringify(plan))), keys: plan.participants };
  twins = ["http://127.0.0.1:1", "http://127.0.0.1:2"].map((http) => {
    const value = Buffer.from(JSON.stringify({ ...entry, http }));
    return new CeremonyParticipant({ ...ceremony, faults: 1 }, { signer, verifier, value });
  });
  const [host = "", port = ""] = cheater.listen.split(":");
  await once(server.listen(Number(port), host), "listening");
  try {
    for (let round = 1; round <= 4; round++) {
      await sleep(startMs + (round - 1) * 2000 + 200 - Date.now());
      for (const [i, { listen }] of operators.slice(0, 3).entries()) {
        const body = twins[i % 2]?.message();
        if (body !== undefined)
          await fetch(`http://${listen}/agree`, { method: "POST", body }).catch(() => undefined);
      }
      await sleep(startMs + round * 2000 - Date.now());
      for (const twin of twins) twin.endRound();
    }
    const ends = await Promise.all(ran);
    assert.equal(new Set(ends.map(({ code }) => code)).size, 1, "all or nobody");
    for (const { stderr } of ends) {
      const [, file = ""] = /signed two entries: (\S+)/.exec(stderr) ?? [];
      const { key, signed } = JSON.parse(await readFile(file, "utf8"));
      assert.deepEqual([key, signed.length], [cheater.key, 2]);
    }
    const made = ends.flatMap(({ code }, i) => (code === 0 ? [outOf("lies", i)] : []));
    const texts = await Promise.all(made.map((file) => readFile(file, "utf8")));
    assert.ok(new Set(texts).size <= 1);
  } finally {
    server.close();
    server.closeAllConnections();
  }
});
