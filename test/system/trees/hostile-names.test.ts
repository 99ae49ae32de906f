// Tier: long
import assert from "node:assert/strict";
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { allCommands } from "../../../src/cli/command-table.ts";
import { signPolicy } from "../../../src/core/mirror/index.ts";
import { loadKeyFile } from "../../../src/io/files/index.ts";
import { type Net, startNet, until } from "../../support/hosts/net.ts";
import { HostileServer } from "../../support/http/hostile-server.ts";
import { type Publisher, publisherOf } from "../../support/mirror/publisher.ts";
import { isLong } from "../../support/scope.ts";

const esc = String.fromCharCode(27);
/** The first character that hides text, moves the cursor, changes the direction or is invisible, if there is one. */
function unseenIn(text: string): string | undefined {
  for (const [found] of text.matchAll(/[\p{Cc}\p{Cf}]/gu))
    if (!"\n\t\u200c\u200d".includes(found)) return found;
  return undefined;
}

const script = "<script>alert(1)<";
/** File names that a tree accepts. */
const names = [
  "file\u202egnp.exe",
  "zero\u200bwidth.txt",
  `${script}.txt`,
  "q\"uo'te&.txt",
  "tag\u{e0041}.txt",
  "\u2066isolated.txt",
];
/** A name for things that the rules for paths do not cover. */
const wild = `evil${esc}[31m${esc}]0;title\u0007\u202e\u200b${script}`;

/** Verbs without a call below: they show no names of others, or do not end. */
const others = [
  "completion",
  "demo",
  "testnet",
  "init",
  "genesis",
  "start",
  "serve",
  "simulate",
  "light",
  "downgrade",
];

describe("hostile names on terminals and pages", () => {
  let net: Net;
  let work: string;
  let publisher: Publisher;
  let hostile: HostileServer;

  before(async () => {
    net = await startNet({ writers: 1, readers: 1, logLevel: "warn" });
    work = await mkdtemp(join(tmpdir(), "smalti-names-"));
    publisher = await publisherOf(net);
    const source = join(work, "source");
    await mkdir(join(source, "dir\u202e"), { recursive: true });
    for (const name of names) await writeFile(join(source, name), name);
    await writeFile(join(source, "dir\u202e", "inner"), "inner");
    await publisher.publish(source, "names");
    await writeFile(join(source, "more\u202e"), "more");
    await publisher.publish(source, "names");
    // An administrator's own program can choose any name for a publisher.
    const key = await loadKeyFile(
      join(net.directory, "keys", "administrator.json"),
      "administrator",
    );
    const record = {
      group: publisher.trust.network.group,
      administrator: key.publicKey,
      version: 0,
      publisher: publisher.key.publicKey,
      name: wild.slice(0, 60),
      trees: ["*"],
    };
    const body = signPolicy(record, key.signer).wire;
    const headers = { "content-type": "application/octet-stream" };
    const sent = await fetch(`${net.host("w0").http}/.smalti/v1/policy`, {
      method: "POST",
      headers,
      body,
    });
    assert.equal(sent.status, 200, await sent.text());
    // An update whose source has a hostile URL.
    const change = { path: "more\u202e", leaf: undefined, expect: "anything" } as const;
    const list = { tree: "names", baseHeight: 0, changes: [change] };
    const from = { kind: "wild", url: `http://${wild}`, observers: 0 };
    const { update, bytes } = publisher.sign(list, { source: from });
    const at = `${net.host("w0").http}/.smalti/v1/updates`;
    const steps: readonly (readonly [string, RequestInit])[] = [
      [at, { method: "POST", headers, body: update.wire }],
      [
        `${at}/${update.id}/changes`,
        {
          method: "PUT",
          headers: { "content-type": "application/vnd.smalti.stream" },
          body: bytes,
        },
      ],
      [`${at}/${update.id}/submit`, { method: "POST" }],
    ];
    for (const [url, request] of steps) {
      const answer = await fetch(url, request);
      assert.equal(answer.status, 200, await answer.text());
    }
    // No writer checks that source, so that the update stays pending and is listed.
    await net.agree(3);
    hostile = await HostileServer.open(net.host("r0").http);
    hostile.trick = (_, response) => {
      response.writeHead(500, { "content-type": "application/json" });
      response.end(
        JSON.stringify({ error: { code: wild, detail: wild }, code: wild, detail: wild }),
      );
      return true;
    };
  });
  after(async () => {
    await hostile?.close();
    await net?.stop();
    await rm(work, { recursive: true, force: true });
  });

  /** Calls of each verb that make it show names of others. */
  function calls(): readonly (readonly string[])[] {
    const source = join(work, "source");
    const proof = join(work, "proof");
    const home = ["--home", net.host("w0").host.home];
    const client = ["--home", net.directory];
    return [
      ["status"],
      ["config", "show", ...home],
      ["keys", "ls", ...home],
      ["show-node-id", ...home],
      ["publish", source, "names", "--dry-run", "--delete"],
      ["publish", source, wild],
      ["add", "repo", join(source, names[0] ?? "")],
      ["repo", "ls", wild],
      ["publisher", "ls"],
      ["embargo", "ls"],
      ["embargo", "lift", wild],
      ["import", "dir", source, "names", "--dry-run"],
      ["import", "http", `${net.host("r0").http}/names/`, "again"],
      ["ls"],
      ["ls", "names"],
      ["ls", "names/dir\u202e"],
      ["ls", wild],
      ["cat", `names/${wild}`],
      ["get", "names", join(work, "got")],
      ["log"],
      ["log", "names"],
      ["diff", "names", "1"],
      ["verify", join(work, "got"), "names"],
      ["audit", net.host("r0").http, "--full"],
      ["audit", `http://${wild}`],
      ["snapshot", "create", "one\u202e"],
      ["snapshot", "ls"],
      ["fsck", ...home],
      ["gc", "--dry-run", ...home],
      ["proof", "make", `names/${names[0]}`, "--out", proof],
      ["proof", "show", proof],
      ["proof", "check", proof],
      ["opinion", "ls"],
      ["opinion", "explain", wild],
      ["evidence", "ls"],
      ["evidence", "show", wild],
      ["split", "show"],
      ["member", "ls"],
      ["member", "plan"],
      ["member", "history"],
      ["epoch", "show"],
      ["epoch", "verify"],
      ["ref", "set", "name", wild],
      ["ref", "set", wild, "value"],
      ["ref", "get", "name"],
      ["ref", "ls"],
      ["ref", "history", "name"],
      ["key", "ls"],
      ["key", "show", wild],
      ["key", "sign", wild, "names/*"],
      ["mirrors", "poll"],
      ["durability", "names", "--mirrors"],
      ["blobs", "show", ...home],
      ["quorum", "show", "--n", "4"],
      ["find", join(work, "source", "none")],
      ["clock"],
      ["why", "names"],
      ["why", wild],
      ["check"],
      ["rm", "names/dir\u202e", "--dry-run", ...client],
      ["cp", "names", "copy", "--dry-run", ...client],
      ["rollback", "names", "1", "--dry-run", ...client],
      ["expedite", wild],
      ["export", join(work, "www")],
      ["takedown", `names/${names[0]}`, "--reason", wild, ...client],
      ["takedown", "ls", ...client],
      ["get", "names", join(work, "got"), ...client],
      ["console", "--port", wild],
      ["conformance", wild],
      [wild],
    ];
  }

  /** Flags for a call: none; JSON for verbs that show many names of others; a hostile server for verbs that ask one. */
  function variantsOf(args: readonly string[]): readonly (readonly string[])[] {
    const isTelling = ["ls", "log", "publisher", "status", "opinion", "audit"].includes(
      args[0] ?? "",
    );
    const isHome = args.includes("--home");
    return [
      ...(isLong || isTelling || isHome ? [[]] : []),
      ...(isLong && isTelling ? [["-o", "json"]] : []),
      ...(isHome ? [] : [["--from", hostile.url]]),
    ];
  }

  test("no verb prints control or format characters that a server sends", async () => {
    const shown = new Map<string, string>();
    for (const args of calls())
      for (const more of variantsOf(args)) {
        if (
          args[0] !== "ls" &&
          args[0] !== "log" &&
          more[0] === "--from" &&
          args.includes("--home")
        )
          continue;
        const { stdout, stderr } = await net.run(...args, ...more);
        const said = `${stdout}${stderr}`;
        const found = unseenIn(said);
        const at = found === undefined ? 0 : said.indexOf(found);
        assert.equal(
          found,
          undefined,
          `smalti ${JSON.stringify([...args, ...more])}: ${JSON.stringify(said.slice(Math.max(0, at - 60), at + 60))}`,
        );
        shown.set(args[0] ?? "", (shown.get(args[0] ?? "") ?? "") + said);
      }
    assert.match(shown.get("ls") ?? "", /gnp\.exe/, "ls shows the names");
    assert.match(shown.get("publisher") ?? "", /evil/);
    const known = allCommands.map(({ name }) => name);
    assert.deepEqual(
      known.filter((verb) => !shown.has(verb) && !others.includes(verb)),
      [],
      "every verb has a call",
    );
  });

  test("no page contains control or format characters, or a name as markup", async () => {
    const base = net.host("r0").http;
    await until(async () => (await fetch(`${base}/names/`)).ok, 20_000, "r0 serves the tree");
    const pages = [
      "/",
      "/names/",
      "/names/dir%E2%80%AE/",
      "/@1/",
      "/@1/names/",
      `/names/${encodeURIComponent(names[0] ?? "")}`,
      "/.smalti/status.html",
    ];
    for (const host of [base, net.host("w0").http])
      for (const page of [
        ...pages,
        `/names/${encodeURIComponent(script)}`,
        `/${encodeURIComponent(wild)}`,
      ]) {
        const answer = await fetch(`${host}${page}`, { headers: { accept: "text/html" } });
        const text = await answer.text();
        for (const [name, value] of answer.headers)
          assert.equal(unseenIn(value), undefined, `${page}: header ${name}`);
        assert.equal(answer.headers.get("x-content-type-options"), "nosniff", page);
        if (!(answer.headers.get("content-type") ?? "").includes("html")) continue;
        assert.equal(unseenIn(text), undefined, `${page} has an invisible character`);
        assert.ok(!text.includes(script), `${page} has a name as markup`);
      }
  });
});
