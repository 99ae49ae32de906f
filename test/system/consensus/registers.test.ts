// Tier: long
import assert from "node:assert/strict";
import { mkdtemp, readFile, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { homeOf } from "../../../src/app/host/config/index.ts";
import { createTestnet } from "../../../src/app/host/setup/index.ts";
import type { EpochReport } from "../../../src/app/shared/api/index.ts";
import { realSigner } from "../../support/consensus/dag-world.ts";
import { joinerOf } from "../../support/hosts/joiner.ts";
import { LinkProxies } from "../../support/hosts/link-proxies.ts";
import { type HostProcess, Net, until } from "../../support/hosts/net.ts";
import { publishFiles } from "../../support/hosts/repute.ts";
import { publisherOf } from "../../support/mirror/publisher.ts";
import { faultOf, RegisterLoad } from "../../support/registers/register-load.ts";
import { isLong } from "../../support/scope.ts";

const operations = isLong ? 50_000 : 600;

describe("registers on real writers", () => {
  let net: Net;
  let links: LinkProxies;
  let key: string[];
  const joiners: HostProcess[] = [];

  before(async () => {
    const directory = await mkdtemp(join(tmpdir(), "smalti-net-"));
    const testnet = await createTestnet({ writers: 4, readers: 1, logLevel: "info", directory });
    links = await LinkProxies.between(testnet);
    for (const { home, role } of testnet.hosts) {
      if (role !== "reader") continue;
      const { configFile } = homeOf(home);
      const config = await readFile(configFile, "utf8");
      await writeFile(configFile, config.replace("[http]\n", '[http]\nnames = ["stable"]\n'));
    }
    net = new Net(testnet, directory);
    await Promise.all([...net.hosts.values()].map((host) => host.start()));
    key = ["--key", testnet.publisherKey];
  });
  after(async () => {
    await Promise.all(joiners.map((one) => one.end("SIGKILL")));
    await links?.close();
    await net?.stop();
  });

  test("a register can be set, read from a reader, proven by a receipt, and removed", async () => {
    const receipt = join(net.directory, "stable.receipt");
    assert.equal((await net.run("ref", "get", "notice")).code, 1);
    await net.must("ref", "set", "notice", "back at noon", ...key, "--receipt", receipt);
    const reader = net.host("r0").http;
    assert.equal(await net.must("ref", "get", "notice", "--from", reader), "back at noon\n");
    const offline = await net.must("ref", "verify", receipt, "--from", "http://127.0.0.1:1");
    assert.match(
      offline,
      /verified: notice was back at noon\nstored by w\d, w\d, w\d.* in epoch 0/,
    );
    const bent = (await readFile(receipt, "utf8")).replace(
      /stored .{40}/,
      (text) => text.slice(0, -1) + (text.endsWith("A") ? "B" : "A"),
    );
    await writeFile(receipt, bent);
    assert.equal((await net.run("ref", "verify", receipt)).code, 3);
    await net.must("ref", "rm", "notice", ...key);
    assert.equal((await net.run("ref", "get", "notice")).code, 1);
    const past = JSON.parse(await net.must("ref", "history", "notice", "-o", "json")) as {
      value: string | null;
    }[];
    assert.deepEqual(
      past.map(({ value }) => value),
      [null, "back at noon"],
    );
    for (const odd of ["/a", "a//b", "a b", "-x", "é"])
      assert.equal((await net.run("ref", "get", "--", odd)).code, 2, odd);
  });

  test("a key writes only the names that it was granted", async () => {
    const home = join(net.directory, "other");
    await net.must("keys", "gen", "publisher", "--home", home);
    const other = join(home, "config", "keys", "publisher.json");
    const { publicKey } = JSON.parse(await readFile(other, "utf8")) as { publicKey: string };
    const refused = await net.run("ref", "set", "debian/stable", "1", "--key", other);
    assert.match(refused.stderr, /may not write debian\/stable/);
    await net.must(
      "publisher",
      "grant",
      publicKey,
      "ref:debian/*",
      "--key",
      net.testnet.administratorKey,
    );
    await net.must("ref", "set", "debian/stable", "1", "--key", other);
    assert.equal((await net.run("ref", "set", "ubuntu/stable", "1", "--key", other)).code, 1);
    const names = JSON.parse(await net.must("ref", "ls", "debian/", "-o", "json")) as {
      name: string;
    }[];
    assert.deepEqual(
      names.map(({ name }) => name),
      ["debian/stable"],
    );
  });

  test("several names are read at one moment, from writers or through any host", async () => {
    for (const name of ["one", "two"]) await net.must("ref", "set", name, `value ${name}`, ...key);
    for (const from of [[], ["--from", net.host("r0").http]]) {
      assert.match(
        await net.must("ref", "get", "one", "two", ...from),
        /one +value one *\n *two +value two/,
      );
      const json = JSON.parse(await net.must("ref", "get", "one", "two", "-o", "json", ...from));
      assert.deepEqual(
        json.map(({ value }: { readonly value: string }) => value),
        ["value one", "value two"],
      );
    }
    assert.match((await net.run("ref", "get", "one", "none")).stderr, /none has no value/);
  });

  test("any host lists names, and blames no writer for an odd prefix", async () => {
    await net.must("ref", "set", "listed", "1", ...key);
    const listed = async (query: string): Promise<unknown> => {
      const answer = await fetch(`${net.host("r0").http}/.smalti/registers.json?${query}`);
      const { registers } = (await answer.json()) as { registers?: { name: string }[] };
      return registers?.map(({ name }) => name) ?? answer.status;
    };
    assert.deepEqual(await listed("prefix=lis"), ["listed"]);
    assert.deepEqual(await listed(`prefix=${"l".repeat(201)}`), []);
    assert.equal(await listed("prefix=l&prefix=m"), 400);
  });

  test("/@stable serves the height that the register of this name holds", async () => {
    const at = `${net.host("r0").http}/@stable/demo/a.txt`;
    const served = async (): Promise<string> => (await fetch(at)).text();
    for (const text of ["first", "second"])
      await publishFiles(net, "demo", { "a.txt": `${text}\n` });
    const [{ height } = { height: 0 }] = await net.agree(2);
    await net.must("ref", "set", "stable", String(height - 1), ...key);
    await until(async () => (await served()) === "first\n", 10_000, "the first height is served");
    await net.must("ref", "set", "stable", String(height), ...key);
    await until(async () => (await served()) === "second\n", 10_000, "the second height is served");
    // A height that does not exist yet has no effect.
    await net.must("ref", "set", "stable", "9999", ...key);
    await sleep(1200);
    assert.equal(await served(), "second\n");
  });

  test("registers can be read and written while nothing is ordered", async () => {
    const pairs = ["w0", "w1", "w2", "w3"].flatMap((a) =>
      ["w0", "w1", "w2", "w3"].map((b) => [a, b] as const),
    );
    for (const [a, b] of pairs) links.hold(a, b);
    const { commit } = await net.host("w0").status();
    await net.must("ref", "set", "notice", "ordering has stopped", ...key);
    assert.equal(await net.must("ref", "get", "notice"), "ordering has stopped\n");
    await sleep(500);
    assert.ok((await net.host("w0").status()).commit <= commit + 3, "nothing is ordered");
    for (const [a, b] of pairs) links.release(a, b);
  });

  test(`${operations} operations are linearizable despite kills and a new committee`, async () => {
    const { trust } = await publisherOf(net);
    const signers = Array.from({ length: 16 }, realSigner);
    const [first, ...others] = signers.map(({ publicKey }) => publicKey);
    const admin = net.testnet.administratorKey;
    await net.must(
      "publisher",
      "grant",
      first ?? "",
      "ref:load/*",
      "--with",
      ...others,
      "--key",
      admin,
    );
    const names = Array.from({ length: 20 }, (_, i) => `load/${i}`);
    const load = new RegisterLoad({ trust, signers, names });
    load.start();
    try {
      const [w1, w2] = [net.host("w1"), net.host("w2")];
      await w1.end("SIGKILL");
      await w1.start();
      process.kill(w2.pid, "SIGSTOP");
      await sleep(1500);
      process.kill(w2.pid, "SIGCONT");
      await replaceAll();
      while (load.done.length < operations) {
        const next = Math.min(operations, load.done.length + 1000);
        await until(() => load.done.length >= next, 600_000, `${next} operations`);
      }
    } finally {
      await load.stop();
    }
    assert.equal(faultOf(load), undefined);
    const failed = [...load.errors.values()].reduce((sum, count) => sum + count, 0);
    assert.ok(failed < 100, JSON.stringify([...load.errors]));
    const from = ["--from", ...joiners.map(({ http }) => http)];
    assert.equal(await net.must("ref", "get", "notice", ...from), "ordering has stopped\n");
  });

  async function replaceAll(): Promise<void> {
    const sign = ["--sign-with", net.testnet.administratorKey];
    const report = async ({ http }: HostProcess): Promise<EpochReport> =>
      (await (await fetch(`${http}/.smalti/epoch.json`)).json()) as EpochReport;
    const made = await Promise.all(
      [0, 1, 2, 3].map((i) => joinerOf(net, `w${i + 4}`, { from: net.host("w0").http })),
    );
    await Promise.all(made.map(({ host }) => host.start()));
    joiners.push(...made.map(({ host }) => host));
    for (const [i, { request }] of made.entries())
      await net.must("member", "replace", `w${i}`, request, ...sign);
    const w0 = net.host("w0");
    await until(
      async () => (await report(w0)).joining.every(({ isReady }) => isReady),
      60_000,
      "the joiners are ready",
    );
    await net.must("epoch", "end", ...sign);
    await until(
      async () =>
        (await Promise.all(joiners.map(report))).every(
          ({ configuration }) => configuration.epoch === 1,
        ),
      60_000,
      "the joiners are the committee",
    );
  }
});
