// Tier: quick
import assert from "node:assert/strict";
import { appendFile, mkdir, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { freePorts } from "../../src/app/host/setup/ports.ts";
import type { EpochReport, HostStatus } from "../../src/app/shared/api/index.ts";
import { joinerOf } from "../support/hosts/joiner.ts";
import { type HostProcess, Net, until } from "../support/hosts/net.ts";
import { turnWith, unpackRelease } from "../support/hosts/released.ts";

/** One network lives through everything that smalti does, in real processes. Each step needs the ones before. */
describe("the story of a network", () => {
  let work: string;
  let endTurn: () => Promise<void>;
  let net: Net;
  const writers: HostProcess[] = [];
  let reader: HostProcess;

  const from = (): readonly string[] => [
    "--from",
    ...writers.filter((one) => one.isRunning).map(({ http }) => http),
  ];
  const must = (...args: readonly string[]): Promise<string> => net.must(...args, ...from());
  const publish = async (name: string, text: string): Promise<number> => {
    await mkdir(join(work, "tree"), { recursive: true });
    await writeFile(join(work, "tree", name), text);
    const key = ["--key", net.testnet.publisherKey, "-o", "json"];
    const said = await must("publish", join(work, "tree"), "news", ...key);
    return (JSON.parse(said) as { height: number }).height;
  };
  /** Waits until all running hosts serve the same state, at `height` or beyond. */
  const agree = (height: number): Promise<void> =>
    until(
      async () => {
        const hosts = [...writers, reader].filter((one) => one.isRunning);
        const states = await Promise.all(hosts.map((one) => one.status()));
        const digests = new Set(states.map(({ stateDigest }) => stateDigest));
        return digests.size === 1 && states.every((one) => one.height >= height);
      },
      60_000,
      `all hosts serve height ${height}`,
    );

  before(async () => {
    endTurn = await turnWith("72dbc73");
    const ports = await freePorts(5);
    const taken: number[] = [];
    work = await unpackRelease("72dbc73", () => {
      taken.push(ports.pop() ?? 0);
      return taken.at(-1) ?? 0;
    });
    const [, http, admin, readerHttp, readerAdmin] = taken;
    const directory = join(work, "net");
    const at = (port: number | undefined): string => `http://127.0.0.1:${port}`;
    const hosts = [
      { name: "w0", role: "writer", http: at(http), admin: at(admin) } as const,
      { name: "r0", role: "reader", http: at(readerHttp), admin: at(readerAdmin) } as const,
    ].map((host) => ({ ...host, home: join(directory, host.name) }));
    net = new Net(
      {
        directory,
        hosts,
        genesisFile: join(directory, "genesis.json"),
        publisherKey: join(directory, "keys", "publisher.json"),
        administratorKey: join(directory, "keys", "administrator.json"),
      },
      directory,
    );
    writers.push(net.host("w0"));
    reader = net.host("r0");
    const sources = `\n[sync]\nfrom = ["${writers[0]?.http}"]\n`;
    await appendFile(join(reader.host.home, "config", "config.toml"), sources);
  });
  after(async () => {
    await Promise.all(writers.map((one) => one.end("SIGKILL")));
    await net?.stop();
    await endTurn();
    await rm(work, { recursive: true, force: true });
  });

  test("a writer and a reader of the last release are upgraded, and have everything", async () => {
    await Promise.all([net.host("w0").start(), reader.start()]);
    const expected = JSON.parse(await readFile(join(work, "expected.json"), "utf8"));
    const states = await net.agree(expected.height);
    assert.deepEqual(
      states.map(({ stateDigest }) => stateDigest),
      [expected.stateDigest, expected.stateDigest],
    );
    assert.equal(await must("cat", "files/small.txt"), "third\n");
  });

  test("the writer moves to another address, and three join: one of four may lie", async () => {
    const sign = ["--sign-with", net.testnet.administratorKey];
    const first = writers[0]?.http ?? "";
    const config = await readFile(join(net.host("w0").host.home, "config", "config.toml"), "utf8");
    const [, link = ""] = /\[net\]\nlisten = "([^"]+)"/.exec(config) ?? [];
    for (const url of ["http://::1:80", `${first}/?x=1`])
      await assert.rejects(
        must("member", "describe", "w0", "--http", url, ...sign),
        /--http takes a URL/,
      );
    await must("member", "describe", "w0", "--http", first, "--address", link, ...sign);
    await must("epoch", "end", ...sign);
    const isAt = async (epoch: number): Promise<boolean> =>
      (await net.host("w0").status()).epoch === epoch;
    await until(() => isAt(2), 20_000, "the next epoch has the new address");
    for (const name of ["w1", "w2", "w3"]) {
      const { host, request } = await joinerOf(net, name, { from: first });
      await host.start();
      await must("member", "add", request, ...sign);
      writers.push(host);
    }
    const areReady = async (): Promise<boolean> => {
      const { joining } = (await (
        await fetch(`${first}/.smalti/epoch.json`)
      ).json()) as EpochReport;
      return joining.length === 3 && joining.every(({ isReady }) => isReady);
    };
    await until(areReady, 60_000, "the three have everything");
    await must("epoch", "end", ...sign);
    let seen: HostStatus[] = [];
    const areIn = async (): Promise<boolean> => {
      seen = await Promise.all(writers.map((host) => host.status()));
      return seen.every(
        ({ epoch, peers, isSigning }) => epoch === 3 && peers.length === 3 && isSigning === true,
      );
    };
    const tell = (): string =>
      `all four sign in the next epoch (${JSON.stringify(seen)},\n${writers.map(({ log }) => log.slice(-3000)).join("\n")})`;
    await until(areIn, 60_000, tell);
  });

  test("one of them is killed, and the others take files, messages and registers", async () => {
    await agree(await publish("one.txt", "one\n"));
    await writers[3]?.end("SIGKILL");
    await publish("two.txt", "two\n");
    assert.equal(await must("log", "append", "four", "five"), "3…4\n");
    const key = ["--key", net.testnet.publisherKey];
    await must("ref", "set", "greeting", "again", ...key);
    assert.equal(await must("ref", "get", "greeting"), "again\n");
    await writers[3]?.start();
    await agree(await publish("three.txt", "three\n"));
    const tail = await net.must("log", "tail", "--count", "5", "--from", writers[3]?.http ?? "");
    assert.deepEqual(tail.match(/\w+$/gm), ["one", "two", "three", "four", "five"]);
  });

  test("the reader lies, and is refused, named and convicted", async () => {
    await reader.end();
    await appendFile(
      join(reader.host.home, "config", "config.toml"),
      '\n[unsafe]\nlie = "corrupt"\n',
    );
    await reader.start();
    const [liar, honest = ""] = [reader.http, writers[1]?.http];
    const { stdout, stderr } = await net.run("cat", "news/one.txt", "--from", liar, honest);
    assert.equal(stdout, "one\n");
    assert.match(stderr, new RegExp(`rejected ${liar}`));
    const collected = await net.run(
      "evidence",
      "collect",
      `${liar}/news/one.txt`,
      "--submit",
      "--out",
      join(work, "lie.evidence"),
      ...from(),
    );
    assert.equal(collected.code, 6, collected.stderr);
    const isConvicted = async (): Promise<boolean> =>
      /convicted:.*wrong-answer/s.test(await must("opinion", "ls"));
    const logs = (): string => writers.map(({ log }) => log.slice(-1500)).join("\n");
    await until(
      isConvicted,
      30_000,
      () => `the order has the proof (${collected.stdout}${logs()})`,
    );
  });

  test("a new user gets the oldest and the newest files, with proofs", async () => {
    const out = join(work, "copy");
    await must("get", "news", out);
    assert.equal(await readFile(join(out, "three.txt"), "utf8"), "three\n");
    assert.equal(await must("cat", "files/small.txt", "--height", "1"), "first\n");
    await must("verify", out, "news");
  });
});
