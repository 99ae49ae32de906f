// Tier: long
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import {
  chmodSync,
  cpSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  statSync,
  symlinkSync,
} from "node:fs";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { fileURLToPath } from "node:url";
import {
  createKeyFile,
  Ed25519Verifier,
  loadGenesis,
  loadKeyFile,
  MirrorClient,
  publishChanges,
  publishFile,
  scanDirectory,
  type Trust,
} from "../../../src/index.ts";
import { main } from "../../support/cli.ts";
import { type Net, startNet } from "../../support/hosts/net.ts";
import { passOn, serveFor } from "../../support/http/local-server.ts";
import { newKeyPair } from "../../support/key-pair.ts";
import { listFiles, writeFiles } from "../../support/local-files.ts";
import { needTools } from "../../support/tools.ts";

describe("managing a tree", () => {
  let [net, trust, server] = [] as unknown as [Net, Trust, string];
  before(async () => {
    net = await startNet({ writers: 1, readers: 0 });
    trust = { network: await loadGenesis(at("genesis.json")), verifier: new Ed25519Verifier() };
    server = trust.network.writers[0]?.http ?? "";
  });
  after(() => net.stop());

  const at = (path: string): string => join(net.directory, path);
  let directories = 0;
  const local = (files: Parameters<typeof writeFiles>[1]): string =>
    writeFiles(at(`local${directories++}`), files);
  const json = async (...args: string[]) => JSON.parse(await net.must(...args, "-o", "json"));
  const text = async (path: string): Promise<string> => (await fetch(`${server}/${path}`)).text();
  const administer = (...args: string[]) =>
    net.must(...args, "--key", at("keys/administrator.json"));
  async function paths(tree: string): Promise<string[]> {
    const client = new MirrorClient({ trust, servers: [server] });
    return [...(await client.leaves(await client.newestHead(), tree)).keys()].sort();
  }
  async function refused(message: RegExp, ...args: string[]): Promise<void> {
    const { code, stderr } = await net.run(...args);
    assert.match(stderr, message);
    assert.notEqual(code, 0);
  }
  async function notes(...args: string[]): Promise<string> {
    const { code, stderr } = await net.run(...args);
    assert.equal(code, 0, stderr);
    return stderr;
  }

  test("the library guide's example publishes a file in a new network", async () => {
    const root = fileURLToPath(new URL("../../../..", import.meta.url));
    const [, program = ""] =
      /```js publish\.mjs\n(.*?)```/s.exec(
        readFileSync(`${root}/docs/guides/library.md`, "utf8"),
      ) ?? [];
    const cwd = local({ "publish.mjs": program, "notes.txt": "1" });
    mkdirSync(`${cwd}/node_modules`);
    symlinkSync(root, `${cwd}/node_modules/smalti`);
    cpSync(at("genesis.json"), `${cwd}/genesis.json`);
    cpSync(at("keys/publisher.json"), `${cwd}/publisher.json`);
    assert.match(String(execFileSync(process.execPath, ["publish.mjs"], { cwd })), /height \d/);
    assert.equal(await text("handbook/news/notes.txt"), "1");
    const options = {
      trust,
      signer: (await loadKeyFile(at("keys/publisher.json"), "publisher")).signer,
    };
    const publish = (target: string) => publishFile(`${cwd}/notes.txt`, target, options);
    assert.equal(await publish("handbook/news"), undefined);
    writeFiles(cwd, { "notes.txt": "2" });
    await publish("handbook/news/");
    assert.equal(await text("handbook/news/notes.txt"), "2");
    await assert.rejects(publish("handbook/news/notes.txt/x"), { code: "KIND_CHANGED" });
    for (const target of ["", "/a", "handbook/../a"])
      await assert.rejects(publish(target), { code: "USAGE" });
  });

  test("publish, import and get leave the files that rsync leaves", async () => {
    needTools("rsync");
    const many = Array.from({ length: 300 }, (_, i) => `many/${i}.${i < 3 ? "c" : "o"}`);
    const source = local([
      "a.c",
      "a.o",
      "keep.o",
      "tmp/new",
      "sub/tmp",
      "only/x.o",
      "sub/also.o",
      "#x",
      ...many,
    ]);
    const old = ["old.c", "old.o", "tmp/old", "gone/x.c", "gone/x.o"];
    const rules = `${local({ rules: "*.c\n!\n#x\r\n\n+ also.o\n- *.o\r\n" })}/rules`;
    const filter = [
      "--include",
      "keep.*",
      "--exclude-from",
      rules,
      "--include",
      "a.o",
      "--exclude",
      "tmp/",
    ];
    await net.must("publish", source, "whole");
    for (const [i, mode] of ["--delete", "--delete-excluded"].entries()) {
      const [expected, copy] = [local(old), local(old)];
      execFileSync("rsync", ["-r", mode, ...filter, `${source}/`, expected]);
      for (const command of [
        ["publish", mode],
        ["import", "dir", ...(i === 0 ? [] : [mode])],
      ]) {
        const tree = `${command[0]}${i}`;
        await net.must("publish", local(old), tree);
        await net.must(...command, source, tree, ...filter);
        assert.deepEqual(await paths(tree), listFiles(expected));
      }
      await net.must("get", "whole", copy, mode, ...filter);
      assert.deepEqual(listFiles(copy), listFiles(expected));
      await net.must("verify", copy, "whole", ...filter);
      await net.must("get", "whole", copy, "--trust-copy", "--delete");
      assert.deepEqual(
        listFiles(copy),
        listFiles(source),
        "another filter voids the record of the copy",
      );
    }
  });

  test("verify lists what publish left out, and obeys only published ignore files", async () => {
    const site = local({
      ".smaltiignore": "*.o",
      ".git/HEAD": "",
      "d/a": "",
      "d/a.o": "",
      "d/.git/HEAD": "",
    });
    await net.must("publish", site, "checked", "--include", "/d/.git");
    assert.match(await notes("verify", site, "checked"), /skipped: ".git"\nskipped: "d.a.o"/);
    assert.deepEqual((await json("verify", site, "checked")).skipped, [".git", "d/a.o"]);
    await refused(/in 2 paths/, "verify", site, "checked", "--strict");
    writeFiles(site, {
      ".smaltiignore": "*",
      "d/.smaltiignore": "*",
      "d/extra": "",
      "d/.git/hook": "",
    });
    await refused(
      /hook.*a\.o.*extra.*in 3 paths/s,
      "verify",
      site,
      "checked",
      "--exclude",
      ".smaltiignore",
    );
  });

  test("a trusted copy follows only the selected changes", async () => {
    const copy = local(["old.o"]);
    for (const name of ["old", "new"]) {
      await net.must("publish", local([`${name}.c`, `${name}.o`]), "followed", "--delete");
      const { isPartial } = await json(
        "get",
        "followed",
        copy,
        "--trust-copy",
        "--delete",
        "--exclude",
        "*.o",
      );
      assert.deepEqual([isPartial, listFiles(copy)], [name === "new", [`${name}.c`, "old.o"]]);
    }
  });

  test(".git and an unreadable lost+found are left out, and a published .git stays until asked", async () => {
    const site = local({
      f: "",
      ".git/HEAD": "1",
      "lost+found/1": "",
      ".smaltiignore": ".s*",
      ".secret": "",
    });
    chmodSync(`${site}/lost+found`, 0);
    const unprivileged =
      process.getuid?.() === 0
        ? ["setpriv", "--bounding-set=-dac_override,-dac_read_search", "--inh-caps=-all"]
        : [];
    for (const args of [
      ["publish", site, "site", "--include", ".git"],
      ["get", "site", site],
    ])
      execFileSync(
        "env",
        [
          ...unprivileged,
          process.execPath,
          main,
          ...args,
          "--home",
          net.directory,
          "--state",
          at("state"),
        ],
        { stdio: "pipe" },
      );
    chmodSync(`${site}/lost+found`, 0o700);
    assert.match(
      await notes("publish", site, "site", "--delete"),
      /--include \.git .*stay in the tree.*\.git\/HEAD/s,
    );
    writeFiles(site, [".git/new", "g"]);
    const list = `${local({ list: ".git/HEAD\n.git/new\n.secret\ng" })}/list`;
    assert.doesNotMatch(
      await notes("publish", site, "site", "--delete", "--files-from", list),
      /neither/,
    );
    assert.deepEqual(await paths("site"), [".git/HEAD", "f", "g"]);
    await net.must("publish", site, "site", "--delete-excluded");
    assert.deepEqual(await paths("site"), ["f", "g"]);
  });

  test("a link that leaves the tree gets a note, and --copy-links publishes its content", async () => {
    const top = local({ "site/f": "", "outside/g": "1" });
    for (const [path, target] of Object.entries({
      inside: "f",
      dir: "../outside",
      file: `${top}/outside/g`,
    }))
      symlinkSync(target, `${top}/site/${path}`);
    assert.match(
      await notes("publish", `${top}/site`, "links"),
      /"dir" -> "..\/outside" and 1 more; --copy-links/,
    );
    await net.must("publish", `${top}/site`, "links", "--copy-links", "--delete");
    assert.deepEqual([await text("links/dir/g"), await text("links/file")], ["1", "1"]);
    writeFiles(top, { "outside/g": "2", list: "dir/g\nfile" });
    await net.must(
      "publish",
      `${top}/site`,
      "links",
      "--copy-links",
      "--files-from",
      `${top}/list`,
    );
    assert.deepEqual([await text("links/dir/g"), await text("links/file")], ["2", "2"]);
  });

  test("a private key is refused, but only reported in a mirrored archive", async (t) => {
    const key = String(newKeyPair().privateKey.export({ format: "pem", type: "pkcs8" }));
    const source = local({
      key,
      ".git/HEAD": "",
      ".smaltiignore": "other",
      other: "",
      "iso/large": "",
    });
    for (const flags of [[], ["--dry-run"]])
      await refused(/"key" contains a PEM private key/, "publish", source, "keyed", ...flags);
    await net.must("publish", source, "keyed", "--allow-private-keys");
    const requested: string[] = [];
    const archive = await serveFor(t, ({ url = "" }, response) => {
      requested.push(url);
      if (statSync(source + url).isFile()) return void response.end(readFileSync(source + url));
      const entries = readdirSync(source + url, { withFileTypes: true });
      response
        .setHeader("content-type", "text/html")
        .end(
          entries
            .map((entry) => `<a href="${entry.name}${entry.isFile() ? "" : "/"}"></a>`)
            .join(""),
        );
    });
    assert.match(
      await notes("import", "http", archive, "mirrored", "--exclude", "/iso/"),
      /warning: "key" of the source/,
    );
    assert.deepEqual(await paths("mirrored"), [".git/HEAD", ".smaltiignore", "key", "other"]);
    assert.ok(!requested.includes("/iso/"));
  });

  test("a directory or a file goes to TREE/PATH, and the rest of the tree stays", async () => {
    await net.must("publish", local(["top", "sub/old", "file"]), "parts");
    const source = local(["new", "skipped"]);
    const { link } = await json(
      "publish",
      source,
      "parts/sub",
      "--delete",
      "--exclude",
      "/skipped",
    );
    await net.must("get", link, at("linked"));
    assert.deepEqual(listFiles(at("linked")), ["new"]);
    for (const target of ["parts", "parts/sub/renamed", "parts/dir/"])
      await net.must("publish", `${source}/new`, target, "--delete");
    await refused(/KIND_CHANGED/, "publish", source, "parts/file/below");
    await refused(
      /excluded file "sub\/new"/,
      "publish",
      local(["sub"]),
      "parts",
      "--delete",
      "--exclude",
      "new",
    );
    await net.must("publish", source, "parts/file/below", "--delete");
    assert.deepEqual(await paths("parts"), [
      "dir/new",
      "file/below/new",
      "file/below/skipped",
      "new",
      "sub/new",
      "sub/renamed",
      "top",
    ]);
  });

  test("cp, rm and rollback send no content, and log reports them", async () => {
    const { height } = await json(
      "publish",
      local({ "testing/a": "22", "testing/b": "333", "stable/a": "1", "stable/c": "" }),
      "edit",
    );
    const copied = await json("cp", "edit/testing", "edit/stable", "--delete");
    assert.deepEqual([copied.uploadedBytes, await text("edit/stable/a")], [0, "22"]);
    assert.deepEqual((await json("rm", "edit/stable", "--dry-run")).deleted, [
      "stable/a",
      "stable/b",
    ]);
    await net.must("rm", "edit/testing/a", "edit/testing", "edit/stable/a");
    assert.deepEqual(await paths("edit"), ["stable/b"]);
    assert.equal((await json("rollback", "edit", String(height))).height, height + 3);
    assert.deepEqual(await paths("edit"), ["stable/a", "stable/c", "testing/a", "testing/b"]);
    const { publicKey } = await loadKeyFile(at("keys/publisher.json"), "publisher");
    const rows = (await net.must("log", "edit"))
      .split("\n")
      .filter((row) => row.includes(publicKey.slice(0, 16)));
    assert.deepEqual(
      rows.map((row) => /\d+ added.*B/.exec(row)?.[0]),
      [
        "4 added, 0 changed, 1 deleted, 6 B",
        "0 added, 0 changed, 3 deleted, 0 B",
        "1 added, 1 changed, 1 deleted, 5 B",
        "4 added, 0 changed, 0 deleted, 6 B",
      ],
    );
  });

  test("a mistaken edit changes nothing, and a removed tree comes back from a snapshot", async () => {
    await net.must("publish", local(["a", "d/b"]), "safe");
    await net.must("snapshot", "create", "good");
    await refused(/typo does not exist/, "rm", "safe/a", "safe/typo");
    await refused(/whole tree/, "rm", "safe/");
    await refused(/one tree/, "rm", "safe/a", "other/a");
    await refused(/its own commands/, "rm", "snapshots/good");
    await refused(/no height 9999/, "rollback", "safe", "9999");
    await refused(/KIND_CHANGED/, "cp", "safe/d", "safe/a");
    assert.equal((await json("rm", "safe", "--max-delete", "100%")).deleted, 2);
    await net.must("rollback", "safe/d", "good");
    await net.must("cp", "safe@good/a", "safe/d");
    assert.deepEqual(await paths("safe"), ["d/a", "d/b"]);
  });

  test("edits obey grants and approvals, and a server cannot forge the log's publisher", async (t) => {
    const first = await json("publish", local(["mine/a", "theirs/b"]), "shared");
    const grant = async (name: string, ...terms: string[]): Promise<string[]> => {
      await createKeyFile(at(name), "publisher");
      await administer(
        "publisher",
        "grant",
        (await loadKeyFile(at(name), "publisher")).publicKey,
        ...terms,
      );
      return ["--key", at(name)];
    };
    const { publicKey: senior } = await createKeyFile(at("senior"), "publisher");
    const narrow = await grant("narrow", "shared/mine");
    const junior = await grant("junior", "shared", "--with", senior, "--needs", "2");
    await refused(/NOT_PERMITTED/, "rm", "shared/theirs", ...narrow);
    await refused(/no grant for "shared.theirs.b"/, "rm", "shared/theirs", "--dry-run", ...narrow);
    await refused(/no grant for other/, "publish", local(["a"]), "other", "--dry-run", ...narrow);
    await net.must("rm", "shared/mine", "--dry-run", ...narrow);
    assert.match(
      await notes("rm", "shared/mine", "--dry-run", "--key", at("absent")),
      /grants were not checked/,
    );
    const { height } = await json("cp", "shared/theirs", "shared/mine", ...narrow);
    const { stderr } = await net.run("rollback", "shared", String(first.height), ...junior);
    assert.deepEqual(await paths("shared"), ["mine/a", "mine/b", "theirs/b"]);
    await net.must(
      "publisher",
      "approve",
      /approve (\w+)/.exec(stderr)?.[1] ?? stderr,
      "--key",
      at("senior"),
    );
    const liar = await serveFor(t, (request, response) => {
      if (!request.url?.includes("/heights")) return void passOn(request, response, server);
      const row = {
        height,
        tsMs: 0,
        tree: "shared",
        update: first.id,
        publisher: "forged",
      };
      response.end(JSON.stringify({ heights: [row] }));
    });
    const [row] = (await json("log", "shared", "--from", liar)).heights;
    assert.deepEqual([row.publisher, row.changes.added], [undefined, 1]);
    assert.deepEqual(await paths("shared"), ["mine/a", "theirs/b"]);
  });

  test("taken-down content stops a rollback until it is excluded, and an import skips it", async () => {
    const source = local({ leak: "a leaked secret", good: "1" });
    const { height } = await json("publish", source, "leaky");
    await net.must("takedown", "leaky/leak", "--reason", "leaked");
    assert.match(await net.must("log", "-n", "1"), /\(takedown\)/);
    await net.must("publish", local(["other"]), "leaky", "--delete");
    await refused(/"leak" was taken down/, "rollback", "leaky", String(height));
    await net.must("rollback", "leaky", String(height), "--exclude", "/leak");
    assert.deepEqual(await paths("leaky"), ["good"]);
    assert.match(
      await notes("import", "dir", writeFiles(source, ["new"]), "leaky"),
      /taken down: "leak"/,
    );
    assert.deepEqual(await paths("leaky"), ["good", "new"]);
  });

  test("content that neither the writers nor the publisher have is named as the cause", async () => {
    const leaf = (await scanDirectory(local(["never sent"]))).get("never sent")?.leaf;
    const plan = {
      tree: "gone",
      baseHeight: 0,
      changes: [{ path: "f", leaf, expect: "absent" as const }],
    };
    const { signer } = await loadKeyFile(at("keys/publisher.json"), "publisher");
    await assert.rejects(
      publishChanges({ trust, signer, writers: [server], plan, local: new Map() }),
      { code: "CONTENT_GONE" },
    );
  });

  test("a large copy and its rollback go in parts", async () => {
    const files = Array.from(
      { length: 1200 },
      (_, i) => `from/${`${"x".repeat(240)}/`.repeat(4)}${i}`,
    );
    const { height } = await json("publish", local(files), "large");
    const copied = await json("cp", "large/from", "large/to");
    assert.deepEqual([copied.added, copied.uploadedBytes, copied.height], [1200, 0, height + 2]);
    await refused(/TOO_MANY_DELETIONS/, "rm", "large/from", "large/to");
    await net.must("rollback", "large", String(height));
    assert.deepEqual(await paths("large"), files.sort());
  });
});
