// Tier: long
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, writeFileSync } from "node:fs";
import { copyFile, cp, readFile, rm, writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { main } from "../../support/cli.ts";
import { type Net, startNet, until } from "../../support/hosts/net.ts";
import { publishText } from "../../support/hosts/publishing.ts";
import { passOn } from "../../support/http/local-server.ts";

describe("common mistakes, and their error messages", () => {
  let net: Net;
  const at = (...names: string[]): string => join(net.directory, ...names);
  const refused = async (args: readonly string[], code: number, said: RegExp): Promise<void> => {
    const ran = await net.run(...args);
    assert.match(ran.stderr, said, args.join(" "));
    assert.equal(ran.code, code, `${args.join(" ")}: ${ran.stderr}`);
  };

  before(async () => {
    net = await startNet({ writers: 1, readers: 1, logLevel: "warn" });
    const isReady = async (): Promise<boolean> =>
      (await fetch(`${net.host("r0").host.admin}/readyz`)).status === 200;
    await until(isReady, 30_000, "a reader of an empty network is ready");
    await net.agree(await publishText(net, { tree: "handbook", name: "x", text: "1" }));
  });
  after(() => net?.stop());

  test("--from accepts an address without a scheme, and refuses other words", async () => {
    const { host } = new URL(net.host("r0").http);
    assert.match(await net.must("ls", "handbook", "--from", host), /x/);
    await refused(
      ["ls", "--from", net.host("r0").http, "handbook"],
      2,
      /put other arguments before it/,
    );
  });

  test("a password in an address goes to that server, and appears nowhere", async () => {
    const seen = new Set<string | undefined>();
    const proxy = createServer((asked, response) => {
      seen.add(asked.headers.authorization);
      passOn(asked, response, net.host("r0").http);
    });
    await once(proxy.listen(0, "127.0.0.1"), "listening");
    const address = `bob:p@ssword@127.0.0.1:${(proxy.address() as AddressInfo).port}`;
    try {
      for (const args of [
        ["log", "handbook/", "-o", "json", "--from", `http://${address}`],
        ["evidence", "collect", `http://${address}/handbook/x`],
      ]) {
        const said = await net.must(...args);
        assert.match(said, /handbook/);
        assert.doesNotMatch(said, /ssword/);
      }
      assert.deepEqual([...seen], [`Basic ${btoa("bob:p@ssword")}`]);
      await refused(["ls", "--from", address], 2, /not "…@127/);
    } finally {
      proxy.closeAllConnections();
      proxy.close();
    }
  });

  test("an interrupted publisher is told that the update may still be published", async () => {
    mkdirSync(at("interrupted"));
    writeFileSync(at("interrupted", "a"), "1");
    // It reads from the writer, and its upload gets no answer.
    const silent = createServer((asked, response) => {
      if (asked.url?.endsWith("/uploads") === true) child.kill("SIGINT");
      else passOn(asked, response, net.host("w0").http);
    });
    await once(silent.listen(0, "127.0.0.1"), "listening");
    const from = `http://127.0.0.1:${(silent.address() as AddressInfo).port}`;
    const args = [
      "publish",
      at("interrupted"),
      "interrupted",
      "--state",
      at("state"),
      "--from",
      from,
    ];
    const child = spawn(process.execPath, [main, ...args], {
      env: { ...process.env, SMALTI_HOME: net.directory },
    });
    const [said, [, signal]] = await Promise.all([child.stderr.toArray(), once(child, "close")]);
    silent.closeAllConnections();
    silent.close();
    assert.equal(signal, "SIGINT");
    assert.match(said.join(""), /may still be published: see smalti log interrupted/);
  });

  test("if no host answers, a proxy of the environment is named; so is an address in use", async () => {
    process.env["http_proxy"] = "http://proxy.example:3128";
    try {
      await refused(["ls", "--from", "http://127.0.0.1:1"], 5, /smalti does not use http_proxy/);
    } finally {
      delete process.env["http_proxy"];
    }
    const { host } = new URL(net.host("r0").http);
    await refused(["light", "--listen", host], 1, /another program is listening.*--listen/);
  });

  test("a file can get another name, or a directory", async () => {
    await publishText(net, { tree: "names", name: "a.txt", text: "1" });
    await net.must("get", "names/a.txt", at("names", "b.txt"));
    await net.must("get", "/names/a.txt", `${at("names", "c")}/`);
    await net.must("get", "names/a.txt", at("names"));
    for (const path of ["b.txt", "c/a.txt", "a.txt"])
      assert.equal(await readFile(at("names", path), "utf8"), "1");
    await publishText(net, { tree: "names", name: "a.txt", text: "2" });
    await net.must("get", "names/a.txt", at("names", "b.txt"));
    assert.equal(await readFile(at("names", "b.txt"), "utf8"), "2");
  });

  test("a name without the ending of the file is a directory, as in earlier releases", async () => {
    await publishText(net, { tree: "placed", name: "a.txt", text: "1" });
    await net.must("get", "placed/a.txt", at("placed"));
    assert.equal(await readFile(at("placed", "a.txt"), "utf8"), "1");
    await refused(["get", "placed", at("placed", "a.txt")], 2, /a\.txt is not a directory/);
  });

  test("a receipt is written whether something changed or not, or nothing is published", async () => {
    mkdirSync(at("told"));
    writeFileSync(at("told", "a"), "1");
    const publish = ["publish", at("told"), "told", "--receipt"];
    await refused([...publish, at("nowhere", "r.json")], 1, /ENOENT/);
    assert.match(await net.must(...publish, at("first.json")), /published told/);
    assert.match(await net.must(...publish, at("second.json")), /nothing to publish/);
    for (const name of ["first.json", "second.json"])
      assert.match(await net.must("verify", "--receipt", at(name)), /valid: published .* in told/);
  });

  test("a tree that does not exist is named, not shown as empty", async () => {
    await refused(
      ["log", "logbook"],
      1,
      /nothing .* tree logbook; for messages, see: smalti log append/,
    );
    await refused(["diff", "handbok", "1"], 1, /there is no tree handbok/);
    await refused(["verify", at("told"), "handbok"], 1, /handbok/);
    assert.deepEqual(JSON.parse(await net.must("log", "logbook", "-o", "json")).heights, []);
  });

  test("a home that its genesis does not name is refused before it starts", async () => {
    const home = at("stranger");
    const reached = ["--listen", "127.0.0.1:1", "--net", "127.0.0.1:2", "--admin", "127.0.0.1:3"];
    const entry = ["--external", "http://127.0.0.1:1 ", "-o", "json"];
    const made = await net.must("init", "--role", "writer", "--home", home, ...reached, ...entry);
    assert.equal(JSON.parse(made).http, "http://127.0.0.1:1");
    await copyFile(net.testnet.genesisFile, join(home, "config", "genesis.json"));
    await refused(["config", "validate", "--home", home], 2, /names no writer with this node key/);
    await rm(home, { recursive: true });
  });

  test("validation warns of a publisher that hosts could not read back, and accepts the genesis", async () => {
    const home = at("odd-publisher");
    await cp(join(net.host("r0").host.home, "config"), join(home, "config"), { recursive: true });
    const genesis = JSON.parse(await readFile(net.testnet.genesisFile, "utf8"));
    const isWarnedOf = async (odd: object): Promise<boolean> => {
      const publishers = [{ ...genesis.publishers[0], ...odd }];
      await writeFile(
        join(home, "config", "genesis.json"),
        // Without its last publisher, the genesis is of protocol version 1.
        JSON.stringify({ ...genesis, publishers }),
      );
      const { code, stderr } = await net.run("config", "validate", "--home", home);
      assert.equal(code, 0, stderr);
      return /hosts could not read back/.test(stderr);
    };
    assert.ok(!(await isWarnedOf({ name: "p\uFEFF", perHour: Number.MAX_SAFE_INTEGER })));
    for (const odd of [{ name: "\uFEFFp" }, { trees: ["a", "\uFEFFb"] }, { perHour: 2 ** 53 }])
      assert.ok(await isWarnedOf(odd), JSON.stringify(odd));
    await rm(home, { recursive: true });
  });

  test("a rule is refused if a small committee would ignore its parameters", async () => {
    const rule = ["epoch", "rule", "--writers", "1", "--faults", "0"];
    const by = ["--sign-with", net.testnet.administratorKey];
    for (const [name, parameters] of [
      ["dag", '{"rul":"two"}'],
      ["dag", '{"rule":"three","leadersPerRound":2}'],
      ["pbft", '{"rul":"two"}'],
    ] as const)
      await refused(
        [...rule, "--consensus", name, ...by, "--parameters", parameters],
        2,
        /would ignore --parameters/,
      );
    const known = '{"rule":"three","leadersPerRound":1}';
    const { id } = JSON.parse(await net.must(...rule, ...by, "--parameters", known, "-o", "json"));
    await net.must("member", "withdraw", id, ...by);
    // The dag has no rule for two writers but its defaults. The command sends those, and the writer counts the members.
    const two = ["epoch", "rule", "--writers", "2", "--faults", "0", ...by, "--parameters"];
    await refused([...two, known], 2, /would ignore --parameters/);
    await refused([...two, '{"leadersPerRound":2,"rule":"three"}'], 2, /GENESIS_COUNT/);
    for (const n of ["0", "65", "one"]) {
      const { code, stderr } = await net.run(...two.with(3, n), known);
      assert.ok(code !== 0 && !stderr.includes("invariant"), stderr);
    }
  });

  test("a slash before a tree does not count", async () => {
    await net.must("proof", "make", "/handbook/x", "--out", at("x.proof"));
    assert.match(await net.must("ls", "/handbook/"), /x/);
  });

  test("a receipt and a request to join are read as editors and shells save them", async () => {
    mkdirSync(at("kept"));
    writeFileSync(at("kept", "a"), "1");
    await net.must("publish", at("kept"), "kept", "--receipt", at("kept.json"));
    writeFileSync(at("kept.json"), `\uFEFF${await readFile(at("kept.json"), "utf8")}`, "utf16le");
    await net.must("verify", "--receipt", at("kept.json"));
    const { http } = net.host("w0");
    const reached = ["--listen", "127.0.0.1:1", "--net", "127.0.0.1:2"];
    const join = ["init", "--home", at("joins"), "--role", "writer", "--join", http, ...reached];
    writeFileSync(at("request"), await net.must(...join));
    const key = ["--sign-with", net.testnet.administratorKey];
    assert.match(await net.must("member", "add", at("request"), ...key), /decided/);
    await rm(at("joins"), { recursive: true });
  });

  test("grants, and directories without files, are refused with the reason", async () => {
    const key = "ab".repeat(32);
    await refused(
      ["publisher", "grant", key, "a,b"],
      2,
      /"a,b" is not a valid tree pattern: separate names/,
    );
    mkdirSync(at("hollow", "x"), { recursive: true });
    assert.match(await net.must("publish", at("hollow"), "hollow"), /there are no files/);
    assert.match(await net.must("publish", at("hollow"), "handbook"), /no files.*--delete/);
  });

  test("publish refuses an invalid name of a tree, and states the rule", async () => {
    mkdirSync(at("some"), { recursive: true });
    for (const name of ["a b", "/a/b", "-a"])
      await refused(
        ["publish", at("some"), "--", name],
        2,
        /not a valid tree name: use letters, digits/,
      );
  });

  test("verify compares a single file with its path in a tree", async () => {
    writeFileSync(at("x"), "1");
    assert.match(await net.must("verify", at("x"), "handbook/x"), /verified/);
    writeFileSync(at("x"), "2");
    await refused(["verify", at("x"), "handbook/x"], 3, /TREE_DIFFERS/);
    await refused(["verify", at("x"), "handbook"], 2, /is a file, and handbook is a directory/);
  });

  test("get reports files that are not in the tree, and deletes them with --delete", async () => {
    await net.must("get", "handbook", at("got"));
    for (const name of ["more", "y"]) writeFileSync(at("got", name), "z");
    assert.match(await net.must("get", "handbook", at("got")), /kept 2 files.*--delete/);
    assert.match(await net.must("get", "handbook", at("got"), "--delete"), /deleted 2 files/);
    await assert.rejects(readFile(at("got", "more")));
    for (let i = 0; i < 20; i++) writeFileSync(at("got", `other${i}`), "z");
    await refused(["get", "handbook", at("got"), "--delete"], 1, /TOO_MANY_DELETIONS/);
  });

  test("a client that cannot store its memory still reads, with a warning", async () => {
    writeFileSync(at("file"), "");
    const ran = await net.run("ls", "handbook", "--state", at("file", "below"));
    assert.equal(ran.code, 0, ran.stderr);
    assert.match(ran.stderr, /cannot (read|save) the newest height seen/);
  });

  test("unreachable addresses of hosts and unknown settings are refused", async () => {
    const init = (...flags: string[]): string[] => [
      "init",
      "--home",
      at("new"),
      "--role",
      "writer",
      ...flags,
    ];
    await refused(init("--listen", "8080"), 2, /--listen 8080: expected host:port/);
    await refused(
      init("--listen", "0.0.0.0:8080"),
      2,
      /others cannot reach a host at .*--external/,
    );
    await refused(init("--net", "[::]:26656"), 2, /others cannot reach a host at .*--net-external/);
    const reached = ["--external", "http://a.example:80", "--net-external", "a.example:26656"];
    const entry = await net.must(...init("--listen", "0.0.0.0:8080", ...reached), "-o", "json");
    assert.match(entry, /"http": "http:\/\/a.example:80"/);
    await writeFile(at("entry.json"), entry.replace("http://a.example:80", "http://0.0.0.0:80"));
    const make = ["genesis", "make", "--name", "n", "--writer", at("entry.json")];
    await refused([...make, "--out", at("g.json")], 2, /others cannot reach the writer/);
    const long = `http://a.example/${"x".repeat(255)}`;
    await writeFile(at("entry.json"), entry.replace("http://a.example:80", long));
    await refused([...make, "--out", at("g.json")], 2, /could not read back the writers.*http/);
    const config = at("new", "config", "config.toml");
    await writeFile(config, `${await readFile(config, "utf8")}\n[logging]\nlevle = "info"\n`);
    await refused(
      ["config", "show", "--home", at("new")],
      2,
      /logging.levle: there is no such setting/,
    );
  });

  test("a directory in place of the config file is not treated as a missing file", async () => {
    await rm(at("dir-home"), { recursive: true, force: true });
    mkdirSync(at("dir-home", "config", "config.toml"), { recursive: true });
    await refused(["config", "show", "--home", at("dir-home")], 2, /cannot be read \(EISDIR\)/);
  });

  test("status shows all hosts of a home that contains several", async () => {
    const rows = JSON.parse(await net.must("status", "-o", "json")) as { role: string }[];
    assert.deepEqual(rows.map(({ role }) => role).sort(), ["reader", "writer"]);
  });

  test("a listing of 3000 files is one table with aligned columns", async () => {
    mkdirSync(at("long"));
    for (let i = 0; i < 3000; i++) writeFileSync(at("long", `name-${i}-漢`), "");
    await net.must("publish", at("long"), "long");
    const lines = (await net.must("ls", "long")).trimEnd().split("\n");
    assert.equal(lines.length, 3001);
    const columns = lines.slice(1).map((line) => line.indexOf("name-"));
    assert.equal(new Set(columns).size, 1, "the names are aligned");
  });

  test("only writers export the metric of whether they sign", async () => {
    const metricsOf = async (name: string): Promise<string> =>
      (await fetch(`${net.host(name).host.admin}/metrics`)).text();
    assert.match(await metricsOf("w0"), /^smalti_consensus_signing\{role="writer"\} 1$/m);
    assert.doesNotMatch(await metricsOf("r0"), /^smalti_consensus_signing.* \d/m);
  });
});
