// Tier: ci
import assert from "node:assert/strict";
import { appendFile, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { npmOf } from "../../support/clients/package-files.ts";
import { joinerOf } from "../../support/hosts/joiner.ts";
import { appendVia, readOrder } from "../../support/hosts/load.ts";
import { type HostProcess, type Net, smalti, startNet, until } from "../../support/hosts/net.ts";
import { publishFiles, startTuned } from "../../support/hosts/repute.ts";
import { sampleDirectory } from "../../support/sample-directory.ts";
import { tier } from "../../support/scope.ts";

const noServer = "http://127.0.0.1:1";

async function inEpoch(hosts: readonly HostProcess[], epoch: number): Promise<void> {
  await until(
    async () =>
      (await Promise.all(hosts.map((one) => one.tryStatus()))).every((one) => one?.epoch === epoch),
    30_000,
    `all are in epoch ${epoch}`,
  ).catch((error: unknown) => {
    const logs = hosts.map(
      ({ host, log }) => `\n${host.name}: ${log.split("\n").slice(-8).join("\n  ")}`,
    );
    throw new Error(`${String(error)}${logs.join("")}`);
  });
}

describe("a network that lost all four writers, but has two readers", () => {
  let net: Net;
  const joined: { host: HostProcess; request: string }[] = [];
  const admin = (): string[] => ["--sign-with", net.testnet.administratorKey];
  const readers = (): string[] => ["--from", ...net.readers.map(({ http }) => http)];
  let receipt: string;

  before(async () => {
    net = await startNet({ writers: 4, readers: 2 });
    await publishFiles(net, "demo", { "a.txt": "before\n" });
    await appendVia(net.host("w0"), "a message from before");
    receipt = join(net.directory, "before.receipt");
    const sample = sampleDirectory(net);
    const by = ["--key", net.testnet.publisherKey, "--receipt", receipt];
    await net.must("publish", sample, "more", ...by);
    await net.agree(2);
  });
  after(async () => {
    await Promise.all(joined.map(({ host }) => host.end("SIGKILL")));
    await net.stop();
  });

  test("refounding is refused while a quorum of writers answers", async () => {
    const first = await joinerOf(net, "n0", { from: net.host("r0").http });
    joined.push(first);
    const refused = await net.run("epoch", "refound", first.request, ...admin());
    assert.equal(refused.code, 1);
    assert.match(refused.stderr, /that is a quorum/);
  });

  test("new writers continue from the readers' state, once an administrator signs", async () => {
    const lost = net.writers;
    await Promise.all(lost.map((one) => one.end("SIGKILL")));
    for (const { host } of lost) await rm(host.home, { recursive: true });
    for (const i of [1, 2, 3])
      joined.push(await joinerOf(net, `n${i}`, { from: net.host(`r${i % 2}`).http }));
    await Promise.all(joined.map(({ host }) => host.start()));
    const requests = joined.map(({ request }) => request);
    const out = ["--out", join(net.directory, "anew.refounding")];
    const said = await net.run("epoch", "refound", ...requests, ...admin(), ...out, ...readers());
    assert.equal(said.code, 0, said.stderr);
    assert.match(said.stdout, /accepts it/);
    assert.match(said.stderr, /acknowledged later are lost unless/);
    assert.match(said.stdout, /the new writers are running consensus/);
    for (const { host } of joined) assert.equal((await host.status()).isSigning, true);
    await inEpoch(net.readers, 1);
    const writer = joined[0]?.host;
    assert.ok(writer !== undefined);
    const key = ["--key", net.testnet.publisherKey];
    await net.must("publish", sampleDirectory(net), "after", ...key, "--from", writer.http);
    await until(
      async () => (await fetch(`${net.host("r1").http}/after/sample.txt`)).status === 200,
      20_000,
      "readers follow the new writers",
    );
  });

  test("files, messages and receipts stay valid, and the log records the refounding", async () => {
    const [first] = joined;
    assert.ok(first !== undefined);
    const { host } = first;
    assert.equal(await (await fetch(`${host.http}/demo/a.txt`)).text(), "before\n");
    assert.deepEqual(await readOrder(host, (await host.status()).messages), [
      "a message from before",
    ]);
    const checked = await net.run("verify", "--receipt", receipt, "--from", noServer);
    assert.equal(checked.code, 0, checked.stderr);
    const from = ["--from", host.http];
    assert.match(await net.must("epoch", "verify", ...from), /refounded at .* by 1 administrator/);
    const history = JSON.parse(await net.must("member", "history", "-o", "json", ...from)) as {
      members: string[];
    }[];
    assert.deepEqual(history.at(-1)?.members, ["n0", "n1", "n2", "n3"]);
  });

  test("the refounded network can change to the next epoch with new keys", async () => {
    const from = ["--from", ...joined.map(({ host }) => host.http)];
    await net.must("member", "rotate-keys", ...admin(), ...from);
    await inEpoch([...joined.map(({ host }) => host), ...net.readers], 2);
  });
});

describe("a network that lost two of four writers, and orders nothing", tier("long"), () => {
  let net: Net;
  const joined: { host: HostProcess; request: string }[] = [];

  before(async () => {
    net = await startNet({ writers: 4, readers: 0 });
    await publishFiles(net, "demo", { "a.txt": "before\n" });
    await net.agree(1);
  });
  after(async () => {
    await Promise.all(joined.map(({ host }) => host.end("SIGKILL")));
    await net.stop();
  });

  test("it continues with two new writers once an administrator, no stranger, signs", async () => {
    for (const name of ["w2", "w3"]) await net.host(name).end("SIGKILL");
    const left = [net.host("w0"), net.host("w1")];
    const from = ["--from", ...left.map(({ http }) => http)];
    for (const i of [0, 1])
      joined.push(await joinerOf(net, `n${i}`, { from: net.host("w0").http }));
    const requests = joined.map(({ request }) => request);
    const file = join(net.directory, "anew.refounding");
    const stranger = join(net.directory, "stranger.json");
    await net.must("keys", "gen", "administrator", "--out", stranger);
    const make = ["epoch", "refound", ...requests, "--keep", "w0", "w1", "--out", file];
    const alone = await net.run(...make, "--sign-with", stranger, ...from);
    assert.equal(alone.code, 1);
    assert.match(alone.stderr, /NOT_ADMINISTRATOR/);
    // Each of two runs reaches one of the writers. Both must get the same document.
    const documents: Buffer[] = [];
    for (const [up, down] of [
      ["w0", "w1"],
      ["w1", "w0"],
    ] as const) {
      await net.host(down).end("SIGKILL");
      if (documents.length > 0) await net.host(up).start();
      await net.must(...make, "--sign-with", net.testnet.administratorKey, ...from);
      documents.push(await readFile(file));
    }
    assert.deepEqual(documents[1], documents[0]);
    await net.host("w0").start();
    await Promise.all(joined.map(({ host }) => host.start()));
    const all = [...left, ...joined.map(({ host }) => host)];
    await inEpoch(all, 1);
    await until(
      async () => (await net.host("w0").status()).isSigning === true,
      20_000,
      "the writer signs",
    );
    const key = ["--key", net.testnet.publisherKey];
    await net.must("publish", sampleDirectory(net), "after", ...key, ...from);
    // A writer that was believed lost returns alone, learns of the refounding, and only follows.
    const back = net.host("w2");
    await back.start();
    await inEpoch([back], 1);
    assert.equal((await back.status()).isSigning, undefined);
  });
});

describe("a network that is refounded although its committee is alive", () => {
  let net: Net;
  const joined: { host: HostProcess; request: string }[] = [];

  before(async () => {
    net = await startNet({ writers: 4, readers: 1 });
    await publishFiles(net, "demo", { "a.txt": "before\n" });
    await net.agree(1);
    // The refounding follows a later epoch, so that its document is not the first hop.
    await net.must("epoch", "end", "--sign-with", net.testnet.administratorKey);
    await inEpoch([...net.writers, net.host("r0")], 1);
  });
  after(async () => {
    await Promise.all(joined.map(({ host }) => host.end("SIGKILL")));
    await net.stop();
  });

  test("both committees stop ordering and name the signer; the old one can resume", async () => {
    const reader = net.host("r0");
    // The reader misses the next update.
    await reader.end();
    await publishFiles(net, "demo", { "a.txt": "later\n" });
    await appendFile(
      join(reader.host.home, "config", "config.toml"),
      `\n[sync]\nfrom = ["${noServer}"]\n`,
    );
    await reader.start();
    const anew = await joinerOf(net, "n0", { from: reader.http });
    joined.push(anew);
    await anew.host.start();
    const file = join(net.directory, "anew.refounding");
    const by = ["--sign-with", net.testnet.administratorKey, "--out", file];
    // The committee is down, counts as lost, and misses the refounding. The new writer must discover it later.
    await Promise.all(net.writers.map((one) => one.end()));
    const made = await net.run("epoch", "refound", anew.request, ...by, "--from", reader.http);
    await Promise.all(net.writers.map((one) => one.start()));
    assert.equal(made.code, 0, made.stderr);
    assert.match(made.stdout, new RegExp(`${reader.http}: accepts it`));
    const { publicKey } = JSON.parse(await readFile(net.testnet.administratorKey, "utf8")) as {
      publicKey: string;
    };
    const stopped = new RegExp(
      `refounded while its committee was alive.*${publicKey.slice(0, 16)}`,
    );
    for (const host of [anew.host, ...net.writers])
      await until(
        async () => stopped.test((await host.tryStatus())?.note ?? ""),
        30_000,
        `${host.host.name} stops ordering`,
      );
    for (const host of [net.host("w1"), reader])
      assert.equal((await fetch(`${host.http}/demo/a.txt`)).status, 200, "it still serves");
    // After a restart, it still orders nothing.
    await net.host("w1").end("SIGKILL");
    await net.host("w1").start();
    assert.match((await net.host("w1").status()).note ?? "", stopped);
    // Nor after it lost its state, with nobody to tell it again.
    await Promise.all([anew.host.end(), net.host("w1").end()]);
    await rm(join(net.host("w1").host.home, "data", "state"), { recursive: true });
    await net.host("w1").start();
    assert.match((await net.host("w1").status()).note ?? "", stopped);
    await anew.host.start();
    // The administrators choose the old committee.
    await anew.host.end("SIGKILL");
    await rm(join(anew.host.host.home, "data"), { recursive: true });
    for (const { host } of net.writers) await net.must("epoch", "resume", "--home", host.home);
    await until(
      async () =>
        (await Promise.all(net.writers.map((one) => one.status()))).every((one) => one.isSigning),
      30_000,
      "the old committee signs again",
    );
    await publishFiles(net, "demo", { "a.txt": "last\n" });
  });
});

test(
  "a lost writer that returns after the new committee's first epoch is stopped, and stops nobody",
  tier("long"),
  async (t) => {
    const net = await startTuned({ writers: 1, readers: 1 }, () => "");
    const [old, reader] = [net.host("w0"), net.host("r0")];
    const anew = await joinerOf(net, "n0", { from: reader.http });
    t.after(() => anew.host.end("SIGKILL").then(() => net.stop()));
    await net.agree(await publishFiles(net, "demo", { "a.txt": "first\n" }));
    await reader.end();
    await publishFiles(net, "demo", { "a.txt": "later\n" });
    await old.end();
    await Promise.all([reader.start(), anew.host.start()]);
    const by = [
      "--sign-with",
      net.testnet.administratorKey,
      "--state",
      join(net.directory, "state"),
    ];
    await net.must(
      "epoch",
      "refound",
      anew.request,
      ...by,
      "--out",
      join(net.directory, "document"),
      "--from",
      reader.http,
    );
    await inEpoch([anew.host], 1);
    await net.must("member", "rotate-keys", ...by, "--from", anew.host.http);
    await inEpoch([anew.host], 2);
    await old.start();
    await until(
      async () => /was alive/.test((await old.tryStatus())?.note ?? ""),
      90_000,
      "the old writer stops",
    );
    assert.equal((await anew.host.status()).isSigning, true);
  },
);

test("a new sole writer whose source lacks a tree stays behind, and the commands say so", async (t) => {
  const net = await startNet({ writers: 1, readers: 1 });
  t.after(() => net.stop());
  const [writer, reader] = [net.host("w0"), net.host("r0")];
  await reader.end("SIGTERM");
  const config = join(reader.host.home, "config", "config.toml");
  const settings = (await readFile(config, "utf8")).split("[mirror]\n");
  await writeFile(config, `${settings[0]}\n[mirror]\ntrees = ["a"]\n${settings[1] ?? ""}`);
  await reader.start();
  for (const tree of ["a", "b"]) await publishFiles(net, tree, { f: `in ${tree}` });
  await until(async () => (await reader.status()).height === 2, 20_000, "the reader has its tree");
  await writer.end("SIGKILL");
  const { host, request } = await joinerOf(net, "n0", { from: reader.http });
  t.after(() => host.end("SIGKILL"));
  await host.start();
  const signing = ["--sign-with", net.testnet.administratorKey];
  const out = ["--out", join(net.directory, "partial.refounding")];
  const said = await net.run(
    "epoch",
    "refound",
    request,
    ...signing,
    ...out,
    "--from",
    reader.http,
  );
  assert.match(said.stderr, /not all new writers have the newest state/);
  const { height, isBehind } = await host.status();
  assert.deepEqual({ height, isBehind }, { height: 1, isBehind: true });
});

test("a job without state adds a package through a reader's link, after the only writer was lost", async (t) => {
  const net = await startNet({ writers: 1, readers: 1 });
  t.after(() => net.stop());
  const at = (name: string): string => join(net.directory, name);
  const reader = net.host("r0");
  await net.agree(await publishFiles(net, "demo", { a: "first" }));
  await net.host("w0").end("SIGKILL");
  const { host, request } = await joinerOf(net, "n0", { from: reader.http });
  t.after(() => host.end("SIGKILL"));
  await host.start();
  const signing = ["--sign-with", net.testnet.administratorKey, "--out", at("document")];
  await net.must("epoch", "refound", request, ...signing, "--from", reader.http);
  await inEpoch([host, reader], 1);
  await writeFile(at("a.tgz"), npmOf("a", "1.0.0"));
  const link = `${reader.http}/packages/#smalti=${(await reader.status()).group}`;
  const job = ["--key", net.testnet.publisherKey, "--state", at("job")];
  const { code, stderr } = await smalti(["add", link, at("a.tgz"), ...job], { home: at("job") });
  assert.equal(code, 0, stderr);
});
