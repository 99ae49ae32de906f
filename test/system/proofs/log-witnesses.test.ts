// Tier: long
import assert from "node:assert/strict";
import { appendFile, cp, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, type TestContext, test } from "node:test";
import { readLink } from "../../../src/app/client/links/index.ts";
import type { LogWitnessRow } from "../../../src/app/shared/api/index.ts";
import { formatLink } from "../../../src/app/shared/genesis/index.ts";
import { loadGenesis, loadLogWitnessPolicy } from "../../../src/app/shared/trust-files/index.ts";
import { assertShown, Page, typed } from "../../support/clients/page.ts";
import { LightProcess } from "../../support/hosts/light.ts";
import { type HostProcess, type Net, startNet } from "../../support/hosts/net.ts";
import { publishText } from "../../support/hosts/publishing.ts";
import { failureOf, newUser, outputOf } from "../../support/hosts/shell.ts";
import { passOn, serveFor } from "../../support/http/local-server.ts";
import { TestWitness } from "../../support/http/log-witness.ts";
import { until } from "../../support/until.ts";

describe("outside witnesses cosign the log of a sole writer", () => {
  const page = new Page("docs/guides/log-witnesses.md");
  let net: Net;
  let writer: HostProcess;
  let a: TestWitness;
  let b: TestWitness;
  let c: TestWitness;
  let beforeBackup: readonly LogWitnessRow[];
  let count = 0;
  const inHome = (path: string): string => join(writer.host.home, path);
  const policy = (): string => inHome("config/witnesses.policy");
  const newState = (): string => join(net.directory, `state-${count++}`);
  const publish = (text: string) => publishText(net, { tree: "demo", name: "f", text });
  const cat = (...flags: readonly string[]) =>
    net.run("cat", "demo/f", "--log-witnesses", policy(), "--state", newState(), ...flags);
  const get = async (path: string) => (await fetch(`${writer.http}/.smalti/${path}`)).text();
  const rows = async (): Promise<readonly LogWitnessRow[]> =>
    JSON.parse(await get("log/witnesses")).witnesses;

  async function cosignedBy(...witnesses: readonly TestWitness[]): Promise<void> {
    const { height } = await writer.status();
    const { leafIndex } = JSON.parse(await get(`head?height=${height}`));
    const isDone = async (): Promise<boolean> => {
      const note = await get("log/checkpoint");
      return (
        Number(note.split("\n")[1]) > leafIndex &&
        witnesses.every(({ key }) => note.includes(`— witness.example/${key.slice(0, 8)} `))
      );
    };
    await until(isDone, 30_000, () => `witnesses cosign: ${writer.log.slice(-1000)}`);
  }

  /** A mirror of the writer that offers these cosignatures. */
  const offering = (t: TestContext, witnesses: readonly unknown[]): Promise<string> =>
    serveFor(t, (request, response) =>
      request.url?.endsWith("/log/witnesses")
        ? response.end(JSON.stringify({ witnesses }))
        : passOn(request, response, writer.http),
    );

  before(async () => {
    net = await startNet({ writers: 1, readers: 0 });
    writer = net.host("w0");
    let logKey = "";
    const commands = page.next("administrator");
    for (const command of commands) logKey = await net.must(...typed(command).split(" ").slice(1));
    assertShown(commands, logKey);
    const start = () => new TestWitness(logKey).listen();
    [a, b, c] = [await start(), await start(), await start()];
    let [, text = ""] = page.find(/```text\n([^`]+)/);
    for (const { key, url } of [a, b, c]) text = text.replace(/KEY_. URL_./, `${key} ${url}`);
    await writeFile(policy(), text);
    await appendFile(inHome("config/config.toml"), `\n${page.find(/```toml\n([^`]+)/)[1]}`);
    c.behaviour = "hangs";
    await writer.end();
    await writer.start();
  });
  after(async () => {
    await net.stop();
    for (const witness of [a, b, c]) witness?.close();
  });

  test("the guide works in a later epoch, while one witness hangs", async () => {
    await net.must("epoch", "end");
    await publish("first");
    await cosignedBy(a, b);
    assert.match(await get("checkpoint"), /\nepoch 1\n/);
    const user = await newUser(net, {
      SMALTI_GENESIS: inHome("config/genesis.json"),
      POLICY: policy(),
    });
    const commands = page.next("user");
    const script = ['cp "$POLICY" .', ...commands.map(typed)].join("\n");
    assertShown(commands, await outputOf(user(script)));
    page.assertDone();
  });

  test("a witness gets no two submissions within min_interval_s", async () => {
    await writer.end();
    await writer.start(["env", "SMALTI_LOG_WITNESSES_MIN_INTERVAL_S=5"]);
    const startMs = performance.now();
    for (const text of ["other", "first"]) {
      await publish(text);
      await cosignedBy(a, b);
    }
    assert.ok(performance.now() - startMs >= 5000);
  });

  test("cosignatures outlast a restart, and a forged one is not served", async () => {
    beforeBackup = await rows();
    await writer.end();
    await cp(inHome("data"), inHome("backup"), { recursive: true });
    [a.behaviour, c.behaviour] = ["fails", "forges"];
    await writer.start();
    assert.equal((await rows())[0]?.checkpoint, beforeBackup[0]?.checkpoint);
    a.behaviour = "honest";
    await until(
      async () => /no valid cosignature/.test((await rows())[2]?.problem ?? ""),
      30_000,
      "the forgery is reported",
    );
    assert.equal((await rows())[2]?.checkpoint, undefined);
  });

  test("a static mirror needs a host beside it", async (t) => {
    const root = join(net.directory, "www");
    await net.must("export", root);
    const mirror = await serveFor(t, ({ url = "" }, response) =>
      readFile(join(root, url.replace(/\?.*/, ""))).then(
        (bytes) => response.end(bytes),
        () => response.writeHead(404).end(),
      ),
    );
    await failureOf(cat("--from", mirror), 3, /static mirrors have none/);
    assert.equal(await outputOf(cat("--from", mirror, writer.http)), "first");
  });

  test("clients use the newest height that two witnesses cover", async (t) => {
    b.behindS = 1800;
    const second = await publish("second");
    await cosignedBy(a, b);
    await until(
      async () => /dated 1\d{3} s ago/.test((await rows())[1]?.problem ?? ""),
      30_000,
      "its clock is reported",
    );
    b.behaviour = "fails";
    const third = await publish("third");
    await cosignedBy(a);
    const { stdout, stderr } = await cat();
    assert.equal(stdout, "second", stderr);
    assert.match(stderr, new RegExp(`using height ${second},`));
    assert.equal(await outputOf(cat("--height", `${second - 1}`)), "first");
    await failureOf(cat("--height", `${third}`), 3, /missing: b, c.*LOG_NOT_COSIGNED/);
    const identity = (await loadGenesis(inHome("config/genesis.json"))).group;
    const link = formatLink({ mirror: writer.http, identity, target: "demo/f" });
    const args = ["--log-witnesses", policy()];
    await net.must("get", link, inHome("copy"), ...args);
    assert.equal(await readFile(inHome("copy/f"), "utf8"), "second");
    const logWitnesses = { policy: await loadLogWitnessPolicy(policy()) };
    assert.equal(String(await readLink(link, { logWitnesses })), "second");
    const light = await LightProcess.start(net, [writer.http], { args });
    t.after(() => light.end());
    assert.equal(await (await fetch(`${light.url}/demo/f`)).text(), "second");
    assert.equal((await fetch(`${light.url}/@${third}/demo/f`)).ok, false);
  });

  test("old, replayed, copied and mislabelled cosignatures are refused", async (t) => {
    const state = ["--state", newState()];
    await failureOf(cat("--max-age", "15m", ...state), 4, /log witnesses.*STALE/);
    await failureOf(cat(...state, "--from", await offering(t, beforeBackup)), 4, /ROLLED_BACK/);
    const [first, second] = await rows();
    for (const forged of [
      { ...first, key: b.key },
      { ...second, leaf: first?.leaf },
    ])
      await failureOf(cat("--from", await offering(t, [first, forged])), 3, /missing: b, c/);
  });

  test("after a restore, the witnesses refuse the fork, and so does a new client", async (t) => {
    const genuine = await rows();
    await writer.end();
    await rm(inHome("data"), { recursive: true });
    await cp(inHome("backup"), inHome("data"), { recursive: true });
    b.behaviour = "honest";
    await writer.start();
    const file = join(net.directory, "www/demo/f");
    for (const text of ["fork 1", "fork 2", "fork 3"]) {
      await writeFile(file, text);
      await net.must("publish", join(file, ".."), "demo", "--state", newState());
    }
    await until(
      async () => /as a fork/.test((await rows())[1]?.problem ?? ""),
      60_000,
      "the witness refuses",
    );
    assert.equal(await net.must("cat", "demo/f", "--state", newState()), "fork 3");
    await failureOf(cat(), 3, /LOG_NOT_COSIGNED/);
    await failureOf(cat("--from", await offering(t, genuine)), 3, /may have forked/);
    assert.equal(await outputOf(cat("--from", await offering(t, beforeBackup))), "first");
  });
});
