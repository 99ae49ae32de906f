// Tier: ci
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdir, mkdtemp, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { fetchVerified, genesisOf } from "../../../src/app/client/browser/index.ts";
import type { EpochReport } from "../../../src/app/shared/api/index.ts";
import type { Got } from "../../support/clients/ecosystem.ts";
import { ecosystems } from "../../support/clients/ecosystems.ts";
import { joinerOf } from "../../support/hosts/joiner.ts";
import { LightProcess } from "../../support/hosts/light.ts";
import { appendVia, readOrder } from "../../support/hosts/load.ts";
import { type HostProcess, type Net, startNet, until } from "../../support/hosts/net.ts";
import { publishFiles } from "../../support/hosts/repute.ts";
import { sampleDirectory } from "../../support/sample-directory.ts";
import { isLong } from "../../support/scope.ts";
import { needTools } from "../../support/tools.ts";

const noServer = "http://127.0.0.1:1";

/** Appends messages through any writer that accepts them, and reads a file from each of the `read` URLs, in a loop. */
class Traffic {
  readonly acknowledged: string[] = [];
  readonly failedReads: string[] = [];
  reads = 0;
  longestGapMs = 0;
  readonly #writers: () => readonly HostProcess[];
  readonly #read: readonly string[];
  #isOver = false;
  #done: Promise<unknown> = Promise.resolve();

  constructor(writers: () => readonly HostProcess[], read: readonly string[]) {
    this.#writers = writers;
    this.#read = read;
  }

  start(): void {
    this.#done = Promise.all([this.#append(), ...this.#read.map((url) => this.#fetch(url))]);
  }

  async stop(): Promise<void> {
    this.#isOver = true;
    await this.#done;
  }

  async #append(): Promise<void> {
    let lastMs = Date.now();
    for (let i = 0; !this.#isOver; i++) {
      const writers = this.#writers();
      const text = `message ${i}`;
      for (let k = 0; k < writers.length; k++) {
        const writer = writers[(i + k) % writers.length];
        const isTaken =
          writer !== undefined &&
          (await appendVia(writer, `${text}.${k}`).then(
            () => true,
            () => false,
          ));
        if (!isTaken) continue;
        this.acknowledged.push(`${text}.${k}`);
        this.longestGapMs = Math.max(this.longestGapMs, Date.now() - lastMs);
        lastMs = Date.now();
        break;
      }
      await sleep(100);
    }
  }

  /** Counts every failed or unexpected answer as a failed read. */
  async #fetch(url: string): Promise<void> {
    while (!this.#isOver) {
      this.reads++;
      const said = await fetch(url).then(
        async (answer) => `${answer.status} ${await answer.text()}`,
        (error: unknown) => String(error),
      );
      if (said !== "200 first\n") this.failedReads.push(`${url}: ${said}`);
      await sleep(250);
    }
  }
}

/** Runs unmodified clients that fetch the same archives in a loop, from a reader and through `smalti light`. */
class Downloads {
  readonly got = new Map<string, Got[]>();
  readonly #directory: string;
  readonly #urls: readonly string[];
  #isOver = false;
  #done: Promise<unknown> = Promise.resolve();

  constructor(directory: string, urls: readonly string[]) {
    this.#directory = directory;
    this.#urls = urls;
  }

  start(): void {
    this.#done = Promise.all([...usedClients].map((tree) => this.#run(tree)));
  }

  async stop(): Promise<void> {
    this.#isOver = true;
    await this.#done;
  }

  async #run(tree: string): Promise<void> {
    const client = ecosystems.get(tree);
    const got: Got[] = [];
    this.got.set(tree, got);
    for (let turn = 0; !this.#isOver; turn++) {
      const url = this.#urls[turn % this.#urls.length];
      const into = await mkdtemp(join(this.#directory, `${tree}-`));
      got.push((await client?.fetch(`${url}/${tree}`, into)) ?? "refused");
      await rm(into, { recursive: true, force: true });
      await sleep(4000);
    }
  }
}

/** Unmodified clients, named by the tree that they read. */
const usedClients = isLong ? ["apt", "npm", "git"] : ["git"];

/** Indexes of the founders that are replaced, one per epoch, after an epoch that changes no member. */
const replaced = isLong ? [0, 1, 2, 3] : [0, 1];
const lastEpoch = replaced.length + 1;

describe("a committee whose members are replaced one by one", () => {
  let net: Net;
  let light: LightProcess;
  let downloads: Downloads;
  const joiners = new Map<string, HostProcess>();
  let firstReceipt: string;
  let traffic: Traffic;

  const present = (): readonly HostProcess[] =>
    [...net.writers, ...joiners.values()].filter((one) => one.isRunning);
  const from = (): string[] => ["--from", ...present().map(({ http }) => http)];
  const admin = (): string[] => ["--sign-with", net.testnet.administratorKey];
  const report = async ({ http }: HostProcess): Promise<EpochReport> =>
    (await (await fetch(`${http}/.smalti/epoch.json`)).json()) as EpochReport;
  const isIn = async (host: HostProcess, epoch: number): Promise<boolean> => {
    const status = await host.tryStatus();
    return status?.epoch === epoch && (status.round !== undefined || host.host.role === "reader");
  };
  const all = (epoch: number, hosts = present()): Promise<void> =>
    until(
      async () => (await Promise.all(hosts.map((one) => isIn(one, epoch)))).every(Boolean),
      30_000,
      `all are in epoch ${epoch}`,
    ).catch((error: unknown) => {
      const logs = hosts.map(
        ({ host, log }) => `\n${host.name}: ${log.split("\n").slice(-8).join("\n  ")}`,
      );
      throw new Error(`${String(error)}${logs.join("")}`);
    });

  before(async () => {
    net = await startNet({ writers: 4, readers: 1 });
    await publishFiles(net, "demo", { "a.txt": "first\n" });
    firstReceipt = join(net.directory, "first.receipt");
    await writeFile(join(net.directory, "b.txt"), "b\n");
    await net.must(
      "publish",
      sampleDirectory(net),
      "more",
      "--key",
      net.testnet.publisherKey,
      "--receipt",
      firstReceipt,
    );
    traffic = new Traffic(present, [
      `${net.host("r0").http}/demo/a.txt`,
      `${net.host("w3").http}/demo/a.txt`,
    ]);
    traffic.start();
    needTools(...usedClients.flatMap((tree) => ecosystems.get(tree)?.tools ?? []));
    for (const tree of usedClients) {
      const source = join(net.directory, "archives", tree);
      await mkdir(source, { recursive: true });
      await ecosystems.get(tree)?.make(source, 1);
      await net.must("publish", source, tree);
    }
    const reader = net.host("r0").http;
    light = await LightProcess.start(net, [reader, net.host("w3").http], {
      state: join(net.directory, "light"),
    });
    await net.agree(2 + usedClients.length);
    downloads = new Downloads(join(net.directory, "archives"), [reader, light.url]);
    downloads.start();
  });
  after(async () => {
    await traffic.stop();
    await downloads?.stop();
    await light?.end();
    await Promise.all([...joiners.values()].map((one) => one.end("SIGKILL")));
    await net.stop();
  });

  test("a new epoch gives every writer new keys, and erases the old ones", async () => {
    const files = (name: string) => readdir(join(net.host(name).host.home, "config", "keys"));
    assert.deepEqual((await files("w0")).filter((file) => file.endsWith(".json")).sort(), [
      "block.json",
      "cosign.json",
      "node.json",
    ]);
    const startedMs = Date.now();
    assert.match(await net.must("epoch", "end", ...admin()), /decided/);
    await all(1);
    const tookMs = Date.now() - startedMs;
    await until(
      async () => (await report(net.host("w0"))).erased.length === 4,
      20_000,
      "all have erased their old keys",
    );
    for (const name of ["w0", "w1", "w2", "w3"]) {
      const left = (await files(name)).filter((file) => /block|cosign/.test(file));
      assert.equal(left.length, 2, left.join());
      assert.ok(
        left.every((file) => /^epoch-[0-9a-f]{16}-1-/.test(file)),
        left.join(),
      );
    }
    assert.ok(tookMs < 20_000, `${tookMs} ms`);
    assert.match(await net.must("epoch", "show"), /epoch 0 is closed: 4 writers/);
  });

  for (const i of replaced)
    test(`w${i} is replaced by w${i + 4}, under load`, async () => {
      const name = `w${i + 4}`;
      const from_ = present().at(-1)?.http ?? "";
      const label = [`operator=o${i}`];
      const { host, request } = await joinerOf(net, name, { from: from_, label });
      await host.start();
      assert.match(
        await net.must("member", "replace", `w${i}`, request, ...admin(), ...from()),
        /decided/,
      );
      joiners.set(name, host);
      const [told] = present();
      assert.ok(told !== undefined);
      await until(
        async () => (await report(told)).joining.every(({ isReady }) => isReady),
        30_000,
        `${name} is ready`,
      );
      const planned = await net.must("member", "plan", ...from());
      assert.match(planned, new RegExp(`replace .* by ${name} .*planned`));
      assert.match(planned, new RegExp(`${name} is ready`));
      const ended = net.must("epoch", "end", ...admin(), ...from());
      const isChanging = async (): Promise<boolean> => {
        const { isEnding, configuration } = await report(told);
        return isEnding || configuration.epoch > i + 1;
      };
      await until(isChanging, 30_000, "the epoch is ending");
      const staying = present().filter((one) => one !== net.host(`w${i}`));
      // In every second epoch, a remaining writer is killed during the change, and restarts.
      const victim = staying.at(i % staying.length);
      if (i % 2 === 1 && victim !== undefined && victim !== net.host("w3")) {
        await sleep(100 * i);
        await victim.end("SIGKILL");
        await victim.start();
      }
      await ended;
      await all(i + 2, staying);
      if (i < 3) await net.host(`w${i}`).end();
    });

  test("every acknowledged message is ordered once, and no read or download failed", async () => {
    const isEnough = (): boolean =>
      traffic.acknowledged.length > 50 &&
      traffic.reads > 100 &&
      [...downloads.got.values()].every(({ length }) => length > 2);
    await until(isEnough, 60_000, "there was enough traffic");
    await traffic.stop();
    const [writer] = joiners.values();
    assert.ok(writer !== undefined);
    // Messages that a dying writer accepted may be ordered too, although it never acknowledged them.
    const order = await readOrder(writer, (await writer.status()).messages);
    const count = new Map<string, number>();
    for (const text of order) count.set(text, (count.get(text) ?? 0) + 1);
    for (const text of traffic.acknowledged) assert.equal(count.get(text), 1, text);
    assert.deepEqual(traffic.failedReads, []);
    await downloads.stop();
    for (const [tree, got] of downloads.got) {
      // Only the first generation was published.
      assert.deepEqual(new Set(got), new Set(["old"]), `${tree}: ${got.join(" ")}`);
    }
  });

  test("the history lists every epoch; receipts of the first and last verify offline", async () => {
    const history = JSON.parse(await net.must("member", "history", "-o", "json", ...from())) as {
      epoch: number;
      members: string[];
    }[];
    assert.deepEqual(
      history.map(({ epoch }) => epoch),
      Array.from({ length: lastEpoch + 1 }, (_, epoch) => epoch),
    );
    const members = [0, 1, 2, 3].map((i) => `w${replaced.includes(i) ? i + 4 : i}`);
    assert.deepEqual(history.at(-1)?.members, members);
    assert.match(
      await net.must("epoch", "verify", ...from()),
      new RegExp(`epoch ${lastEpoch} follows from the genesis`),
    );
    const last = join(net.directory, "last.receipt");
    await net.must(
      ...["publish", sampleDirectory(net), "last", "--key", net.testnet.publisherKey],
      ...["--receipt", last, ...from()],
    );
    const proof = join(net.directory, "a.tlog-proof");
    await net.must("proof", "make", "demo/a.txt", "--out", proof, ...from());
    const proven = await net.run("proof", "check", proof, "--from", noServer);
    assert.equal(proven.code, 0, proven.stderr);
    // As a web page does, with only the first genesis.
    const genesis = genesisOf(await readFile(net.testnet.genesisFile, "utf8"));
    const [server] = joiners.values();
    const fetched = await fetchVerified(genesis, server?.http ?? "", "demo/a.txt");
    assert.ok(fetched.ok, JSON.stringify(fetched));
    assert.equal(Buffer.from(fetched.value.bytes).toString(), "first\n");
    for (const receipt of [firstReceipt, last]) {
      const checked = await net.run("verify", "--receipt", receipt, "--from", noServer);
      assert.equal(checked.code, 0, checked.stderr);
      assert.match(checked.stdout, /valid: published/);
    }
  });

  test("a reader from the first epoch follows through all epochs", async () => {
    const r0 = net.host("r0");
    await all(lastEpoch, [r0]);
    const [writer] = joiners.values();
    const [mine, theirs] = [await r0.status(), await writer?.status()];
    await until(
      async () => (await r0.status()).height === theirs?.height,
      20_000,
      "the reader has the newest height",
    );
    assert.equal(mine.group, theirs?.group);
    const said = await fetch(`${r0.http}/last/sample.txt`);
    assert.equal(said.status, 200);
  });

  test("a reader survives a source that announces a later epoch and hangs up", async () => {
    const asked: string[] = [];
    const liar = createServer((request, response) => {
      asked.push(request.url ?? "");
      if (request.url?.includes("/v1/commits") !== true) return void request.socket.destroy();
      response.writeHead(409, { "content-type": "application/json" });
      response.end(JSON.stringify({ code: "OTHER_EPOCH", message: "later" }));
    });
    liar.listen(0, "127.0.0.1");
    await once(liar, "listening");
    const r0 = net.host("r0");
    try {
      await r0.end();
      const { port } = liar.address() as AddressInfo;
      const config = join(r0.host.home, "config", "config.toml");
      // A reader asks two sources at once, so that it asks the liar even if the other one answers.
      const [honest] = joiners.values();
      const sources = JSON.stringify([`http://127.0.0.1:${port}`, honest?.http ?? ""]);
      await writeFile(config, `${await readFile(config, "utf8")}\n[sync]\nfrom = ${sources}\n`);
      await r0.start();
      await until(() => asked.some((url) => url.includes("/epochs")), 20_000, "the liar was asked");
      const key = ["--key", net.testnet.publisherKey];
      await net.must("publish", sampleDirectory(net), "late", ...key, ...from());
      await until(
        async () => (await fetch(`${r0.http}/late/sample.txt`)).status === 200,
        20_000,
        "the reader follows the honest source",
      );
      assert.ok(r0.isRunning);
    } finally {
      liar.close();
    }
  });

  test("with a threshold of two administrators, one signature decides nothing", async () => {
    const second = join(net.directory, "second.json");
    await net.must("keys", "gen", "administrator", "--out", second);
    const keys = await Promise.all(
      [net.testnet.administratorKey, second].map(
        async (file) =>
          (JSON.parse(await readFile(file, "utf8")) as { publicKey: string }).publicKey,
      ),
    );
    const lists = ["--administrator", ...keys, "--threshold", "2"];
    const both = ["--sign-with", net.testnet.administratorKey, second];
    await net.must("epoch", "administrators", ...lists, ...both, ...from());
    await net.must("epoch", "end", ...admin(), ...from());
    await all(lastEpoch + 1, [...joiners.values()]);
    const alone = await net.must("epoch", "end", ...admin(), ...from());
    assert.match(alone, /waits for 1 more signature: smalti member sign ([0-9a-f]{16})/);
    const id = /sign ([0-9a-f]{16})/.exec(alone)?.[1] ?? "";
    assert.match(await net.must("member", "plan", ...from()), /needs 1 more signature/);
    await net.must("member", "sign", id, "--sign-with", second, ...from());
    await all(lastEpoch + 2, [...joiners.values()]);
    const granted = await net.must(
      ...["publisher", "grant", keys[1] ?? "", "other", "--key", second, ...from()],
    );
    assert.match(granted, /waits for 1 more signature/);
    const policy = await net.must("publisher", "ls", ...from());
    assert.ok(!policy.includes("other"), "one signature grants nothing");
  });
});
