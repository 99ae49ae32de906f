// Tier: ci
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { hash, randomBytes } from "node:crypto";
import { once } from "node:events";
import { chmodSync, globSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { request as httpRequest } from "node:http";
import { type AddressInfo, createServer } from "node:net";
import { describe, test } from "node:test";
import { gzipSync } from "node:zlib";
import { fetchAndPublish } from "../../../src/app/client/import-run/import-run.ts";
import { freePorts } from "../../../src/app/host/setup/index.ts";
import { openSource } from "../../../src/app/shared/import/index.ts";
import { endChild, endsWithUs } from "../../support/children.ts";
import { main } from "../../support/cli.ts";
import { put } from "../../support/clients/ecosystem.ts";
import { useSoleWriter } from "../../support/hosts/sole-writer.ts";
import { serveFor } from "../../support/http/local-server.ts";
import { needTools, runTool } from "../../support/tools.ts";
import { until } from "../../support/until.ts";

describe("an import whose local files are damaged", () => {
  const { at, net } = useSoleWriter();

  /** Changes a byte of the cached file that matches, but not its size or its time. */
  async function damage(pattern: string): Promise<void> {
    const [file = ""] = globSync(at(pattern));
    await runTool("touch", ["-r", file, at("time")]);
    const bytes = readFileSync(file);
    bytes.writeUInt8(bytes.readUInt8(5000) ^ 1, 5000);
    chmodSync(file, 0o644);
    writeFileSync(file, bytes);
    await runTool("touch", ["-r", at("time"), file]);
  }

  test("publishes no damaged pack of git", async () => {
    needTools("git");
    const git = (...args: string[]) =>
      runTool("git", ["-C", at("git"), "-c", "user.name=a", "-c", "user.email=a@b", ...args]);
    await put(at("git/large"), randomBytes(20_000));
    await git("init", "--quiet");
    await git("add", "large");
    const importing = async () => {
      await git("commit", "--allow-empty", "-m", "next");
      await net().must("import", "git", at("git"), "repo", "--cache", at("git-cache"));
    };
    await importing();
    await damage("git-cache/*/clone/objects/pack/*.pack");
    await importing();
    await git("clone", "--quiet", `${net().host("w0").http}/repo/`, at("cloned"));
    assert.deepEqual(readFileSync(at("cloned/large")), readFileSync(at("git/large")));
  });

  test("publishes no deleted branch that only a dry run has seen, or that was removed from the tree", async () => {
    const git = async (...args: string[]) =>
      (
        await runTool("git", [
          "-C",
          at("git"),
          "-c",
          "user.name=a",
          "-c",
          "user.email=a@b",
          ...args,
        ])
      ).stdout.trim();
    const args = ["import", "git", at("git"), "repo", "--cache", at("git-cache")];
    const commit = await git("commit-tree", "-m", "private", "-p", "HEAD", "HEAD^{tree}");
    for (const flags of [["--dry-run"], []]) {
      await git("branch", "private", commit);
      await net().must(...args, ...flags);
      await git("branch", "-D", "private");
      if (flags.length === 0) await net().must("rm", "repo/objects", "--max-delete", "100%");
      await net().must(...args);
      await net().must("get", "repo", at(`served${flags}`));
      const indices = globSync(at(`served${flags}/objects/pack/*.idx`));
      assert.ok(indices.length > 0 && commit.length >= 40);
      for (const index of indices)
        assert.ok(!readFileSync(index).includes(Buffer.from(commit, "hex")));
    }
  });

  test("publishes no git repository whose staged files have vanished", async () => {
    const source = await openSource({ kind: "git", url: at("git") });
    let fetches = 0;
    const run = fetchAndPublish({
      source,
      staging: at("vanishing"),
      isDryRun: false,
      isKeeping: false,
      isStrict: true,
      fetch: (progress, published) => {
        fetches++;
        return source.fetch(at("vanishing"), progress, published);
      },
      // The walk sees no file.
      publish: (_, { onCompared }) =>
        onCompared({ treeRoot: undefined, localRoot: undefined, differences: [] }),
    });
    await assert.rejects(run, { code: "CONFLICT" });
    assert.equal(fetches, 2);
  });

  test("combines no references of one git import with the packs of another", async (t) => {
    const args = ["import", "git", at("git"), "raced", "--cache", at("raced")];
    const git = (...more: string[]) => runTool("git", ["-C", at("git"), ...more]);
    await net().must(...args);
    await git("tag", "raced");
    // This update changes only the references. Meanwhile, another one changes the list of packs.
    let overtaken: Promise<unknown> | undefined;
    const proxy = await serveFor(t, async (request, response) => {
      const { url = "", method, headers } = request;
      const forwarded = httpRequest(net().host("w0").http + url, { method, headers });
      const [reply] = await once(request.pipe(forwarded), "response");
      if (url.includes("/head")) overtaken ??= net().must("rm", "raced/objects/info/packs");
      await overtaken;
      reply.pipe(response.writeHead(reply.statusCode, reply.headers));
    });
    assert.match((await net().run(...args, "--from", proxy)).stderr, /CONFLICT/);
  });

  test("fails for as long as a git repository needs a pack that is taken down", async () => {
    const as = ["-C", at("leak"), "-c", "user.name=a", "-c", "user.email=a@b"];
    const git = (...more: string[]) => runTool("git", [...as, ...more]);
    await put(at("leak/file"), "secret");
    await git("init", "--quiet");
    await git("commit", "--allow-empty", "-m", "first");
    await git("add", "file");
    await git("commit", "-m", "leak");
    const args = ["import", "git", at("leak"), "leak", "--cache", at("leak-cache")];
    await net().must(...args);
    const [pack] = /pack-\w+\.pack/.exec(await net().must("cat", "leak/objects/info/packs")) ?? [];
    await net().must("takedown", `leak/objects/pack/${pack}`, "--reason", "leak");
    await git("commit", "--allow-empty", "-m", "more");
    assert.match((await net().run(...args.with(-1, at("new-cache")))).stderr, /TAKEN_DOWN/);
    await git("reset", "--hard", "HEAD~2");
    const { stderr } = await net().run(...args);
    const [, cure = ""] = /run: smalti (.*) \[TAKEN_DOWN\]/.exec(stderr) ?? assert.fail(stderr);
    await net().must(...cure.split(" "));
    await net().must(...args);
    await put(at("other/file"), "no part of the repository");
    await net().must("publish", at("other"), "leak/docs");
    await net().must("takedown", "leak/docs/file", "--reason", "other");
    await net().must(...args, "--keep");
    const { code } = await git("clone", "--quiet", `${net().host("w0").http}/leak/`, at("clean"));
    assert.equal(code, 0);
  });

  test("refuses to exclude a file that a clone needs", async () => {
    const args = ["import", "git", at("git"), "filtered", "--exclude"];
    assert.match((await net().run(...args, "objects/")).stderr, /a pattern excludes objects/);
    await net().must(...args, "packed-refs");
  });

  test("does not touch a git repository around a damaged clone", async () => {
    const git = (...args: string[]) => runTool("git", ["-C", at("cloned"), ...args]);
    const flags = ["--cache", at("cloned/cache")];
    await git("branch", "unpushed");
    await net().must("import", "git", at("git"), "inside", ...flags);
    for (const head of globSync(at("cloned/cache/*/clone/HEAD"))) writeFileSync(head, "");
    await net().must("import", "git", at("git"), "inside", ...flags);
    assert.match((await git("branch")).stdout, /unpushed/);
  });

  test("publishes no file that was damaged after a dry run", async (t) => {
    const text = "y".repeat(9000);
    const url = await serveFor(t, (request, response) =>
      request.url === "/"
        ? response.writeHead(200, { "content-type": "text/html" }).end('<a href="f">f</a>')
        : response.writeHead(200, { etag: '"1"' }).end(text),
    );
    for (const [kind, from, pattern] of [
      ["http", url, "tree/f"],
      ["git", at("git"), "clone/objects/pack/*.pack"],
    ] as const) {
      const args = ["import", kind, from, `dry-${kind}`, "--cache", at(`dry-${kind}`)];
      await net().must(...args, "--dry-run");
      await damage(`dry-${kind}/*/${pattern}`);
      await net().must(...args);
    }
    assert.equal(await net().must("cat", "dry-http/f"), text);
    const args = ["clone", "--quiet", `${net().host("w0").http}/dry-git/`, at("dry-clone")];
    assert.equal((await runTool("git", args)).code, 0);
  });

  test("asks the tree, and not its cache, what an archive has had", async (t) => {
    const index = `Package: p\nFilename: p.deb\nSize: 1\nSHA256: ${hash("sha256", "p")}\n`;
    const names = ["main", "contrib"].map((name) => `${name}/binary-all/Packages`);
    const lines = names.map((name) => ` ${hash("sha256", index)} ${index.length} ${name}\n`);
    const files = new Map<string, string | Buffer>([
      ["/p.deb", "p"],
      [
        "/dists/s/Release",
        `Components: main contrib\nArchitectures: all\nSHA256:\n${lines.join("")}`,
      ],
      ["/dists/s/Release.gpg", "signature"],
      ...names.map((name) => [`/dists/s/${name}`, index] as const),
    ]);
    let [lost, status] = ["", 404];
    const url = await serveFor(t, (request, response) => {
      const text = request.url === lost ? undefined : files.get(request.url ?? "");
      response.writeHead(request.url === lost ? status : text ? 200 : 404).end(text);
    });
    let caches = 0;
    const run = (...flags: string[]) =>
      net().run(
        "import",
        "apt",
        url,
        "debian",
        "--suite",
        "s",
        "--cache",
        at(`apt-${caches++}`),
        ...flags,
      );
    [lost, status] = [`/dists/s/${names[1]}`, 403];
    assert.match((await run()).stderr, /lacks it, or refuses it/);
    [lost, status] = ["", 404];
    assert.equal((await run()).code, 0);
    for (lost of ["/dists/s/Release.gpg", `/dists/s/${names[1]}`])
      assert.match((await run()).stderr, /the source has lost .* --no-strict/);
    assert.equal((await run("--no-strict")).code, 0);
    assert.equal((await run()).code, 0);
    const release = files.get("/dists/s/Release") ?? "";
    const packed = gzipSync(index);
    files.set(
      "/dists/s/Release",
      `${release} ${hash("sha256", packed)} ${packed.length} ${names[0]}.gz\n`,
    );
    files.set(`/dists/s/${names[0]}.gz`, packed);
    assert.equal((await run()).code, 0);
    files.delete(`/dists/s/${names[0]}.gz`);
    assert.match((await run("--keep")).stderr, /Packages\.gz.*the Release file still names it/);
    files.set("/dists/s/InRelease", files.get("/dists/s/Release") ?? "");
    assert.equal((await run()).code, 0);
    files.delete("/dists/s/InRelease");
    assert.match((await run("--keep")).stderr, /InRelease.*would sign an earlier Release/);
    assert.equal((await run()).code, 0);
  });

  test("deletes the files of a listing without entries only if they are gone", async (t) => {
    const pages = new Map([
      ["/", '<a href="d/">d</a> <a href="g">g</a>'],
      ["/d/", '<a href="f">f</a>'],
      ["/d/f", "text"],
      ["/g", "text"],
    ]);
    const url = await serveFor(t, (request, response) => {
      const text = pages.get(request.url ?? "");
      response.writeHead(text ? 200 : 404, { "content-type": "text/html" }).end(text);
    });
    await net().must("import", "http", url, "listed");
    pages.set("/d/", "Checking your browser");
    const { stderr } = await net().run("import", "http", url, "listed");
    assert.match(stderr, /lists nothing in "d\/", but still responds for "d\/f"/);
    assert.equal(await net().must("cat", "listed/d/f"), "text");
    pages.delete("/d/f");
    await net().must("import", "http", url, "listed");
    assert.match((await net().run("cat", "listed/d/f")).stderr, /NOT_FOUND|does not exist|no /);
  });

  test("ends its rsync when it is ended itself", async (t) => {
    needTools("rsync");
    const silent = createServer().listen(0, "127.0.0.1");
    t.after(() => silent.close());
    await once(silent, "listening");
    const url = `rsync://127.0.0.1:${(silent.address() as AddressInfo).port}/m/`;
    const args = [main, "import", "rsync", url, "ended", "--home", at("ended")];
    const importer = endsWithUs(spawn(process.execPath, args, { stdio: "ignore" }));
    const [socket] = await once(silent, "connection");
    t.after(() => socket.destroy());
    const closed = once(socket.resume(), "close", { signal: AbortSignal.timeout(30_000) });
    importer.kill("SIGTERM");
    assert.deepEqual(await once(importer, "exit"), [null, "SIGTERM"]);
    await closed;
  });

  test("publishes no damaged file of rsync, after a failed run", async (t) => {
    needTools("rsync");
    const [[port], text] = [await freePorts(1), "x".repeat(9000)];
    await put(at("module/d/file"), text);
    const owner = `uid = ${process.getuid?.()}\ngid = ${process.getgid?.()}`;
    const settings = `port = ${port}\naddress = 127.0.0.1\nuse chroot = no`;
    await put(at("rsyncd.conf"), `${settings}\n[m]\npath = ${at("module")}\n${owner}\n`);
    const flags = ["--daemon", "--no-detach", `--config=${at("rsyncd.conf")}`];
    const daemon = endsWithUs(spawn("rsync", flags, { stdio: "ignore" }));
    t.after(() => endChild(daemon, "SIGTERM"));
    const url = `rsync://127.0.0.1:${port}/m/d/`;
    const imports = async () =>
      (await net().run("import", "rsync", url, "synced", "--cache", at("rsync-cache"))).code === 0;
    await until(imports, 30_000, "the daemon listens");
    await damage("rsync-cache/*/file");
    renameSync(at("module/d"), at("module/away"));
    assert.equal(await imports(), false);
    renameSync(at("module/away"), at("module/d"));
    assert.equal(await imports(), true);
    assert.equal(await net().must("cat", "synced/file"), text);
    await damage("rsync-cache/*/file");
    chmodSync(at("module/d/file"), 0o755);
    await put(at("module/d/.config.backup/kept"), "it is named like a temporary file");
    assert.equal(await imports(), true);
    assert.equal(await net().must("cat", "synced/file"), text);
    assert.match(await net().must("cat", "synced/.config.backup/kept"), /named like/);
    // The daemon reads its configuration for each connection.
    const config = readFileSync(at("rsyncd.conf"), "utf8");
    for (const [refused, mode] of [
      ["checksum", 0o644],
      ["checksum ignore-times", 0o755],
    ] as const) {
      await put(at("rsyncd.conf"), `${config}refuse options = ${refused}\n`);
      await damage("rsync-cache/*/file");
      chmodSync(at("module/d/file"), mode);
      assert.equal(await imports(), true, refused);
      assert.equal(await net().must("cat", "synced/file"), text);
    }
  });

  test("refuses options that could have no effect", async () => {
    for (const [args, message] of [
      ["dir . t --cache c", /--cache works with/],
      ["apt http://127.0.0.1:1 t --suite ./ --arch amd64", /--arch has no effect on a flat/],
      ["npm http://127.0.0.1:1 t --lock a --lock b", /It takes one file/],
      ["npm http://127.0.0.1:1 t --lock /dev/null --every 1h", /name a file, not a pipe/],
    ] as const)
      assert.match((await net().run("import", ...args.split(" "))).stderr, message);
  });

  test("warns of options that scripts pass without an effect", async () => {
    await put(at("idle/file"), "x");
    const warningOf = async (args: string) => {
      const line = args.replace("DIR", at("idle")).split(" ");
      return /^warning: (.*no effect.*)/m.exec((await net().run(...line)).stderr)?.[1];
    };
    for (const [args, warning] of [
      ["publish DIR idle --dry-run --receipt r", "--receipt has no effect with --dry-run"],
      ["import dir DIR idle --dry-run --observers", "--observers has no effect with --dry-run"],
      ["import dir DIR idle --keep --max-delete 1%", "--max-delete has no effect with --keep"],
      ["publish DIR idle --max-delete 1%", "--max-delete has no effect without --delete"],
      ["publish DIR idle --max-delete 1% --delete", undefined],
    ] as const)
      assert.equal(await warningOf(args), warning);
  });

  test("a dry run tells that the limit on deletions would refuse the update", async () => {
    for (let i = 0; i < 100; i++) await put(at(`limited/${i < 57 ? "gone" : "kept"}/${i}`), "x");
    const args = ["import", "dir", at("limited"), "limited"];
    await net().must(...args);
    rmSync(at("limited/gone"), { recursive: true });
    const { code, stderr } = await net().run(...args, "--dry-run");
    assert.deepEqual([code, /this fails: .*--max-delete 57%/.test(stderr)], [0, true]);
    await net().must(...args, "--max-delete", "57%");
  });

  test("counts a lost file of --exclude-from as a failure", async () => {
    await put(at("plain/file"), "x");
    await put(at("excluded"), "*.tmp\n");
    const flags = ["--exclude-from", at("excluded"), "--metrics-file", at("m.prom")];
    await net().must("import", "dir", at("plain"), "plain", ...flags);
    rmSync(at("excluded"));
    const { stderr } = await net().run("import", "dir", at("plain"), "plain", ...flags);
    assert.match(stderr, /--exclude-from: cannot read/);
    assert.match(readFileSync(at("m.prom"), "utf8"), /^\w+failures\S+ 1$/m);
  });
});
