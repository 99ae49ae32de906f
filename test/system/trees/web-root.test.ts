// Tier: long
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import {
  chmodSync,
  existsSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  utimesSync,
} from "node:fs";
import { dirname, join } from "node:path";
import { after, before, describe, test } from "node:test";
import { must, put } from "../../support/clients/ecosystem.ts";
import { exportArguments, follow, publishDirectory } from "../../support/hosts/exporting.ts";
import { type Net, startNet, until } from "../../support/hosts/net.ts";
import { failureOf } from "../../support/hosts/shell.ts";
import { onLinux } from "../../support/scope.ts";
import { needTools } from "../../support/tools.ts";

/** Path → content. A text that starts with `->` is the target of a link. */
type Files = Readonly<Record<string, string | Buffer>>;

async function fill(directory: string, files: Files): Promise<void> {
  for (const [path, content] of Object.entries(files)) {
    const file = join(directory, path);
    mkdirSync(dirname(file), { recursive: true });
    if (typeof content === "string" && content.startsWith("->"))
      symlinkSync(content.slice(2), file);
    else await put(file, content);
  }
}

describe("smalti export", () => {
  let net: Net;
  before(async () => {
    net = await startNet({ writers: 1, readers: 0 });
  });
  after(() => net?.stop());

  /** A tree with a web root of its own. */
  function site(tree: string) {
    const [source, root] = [
      join(net.directory, `source-${tree}`),
      join(net.directory, `www-${tree}`),
    ];
    const at = (path: string): string => join(root, tree, path);
    const args = (...flags: string[]): string[] =>
      exportArguments(net, root, "--tree", tree, ...flags);
    return {
      root,
      source,
      at,
      args,
      read: (path: string): string => readFileSync(at(path), "utf8"),
      names: (path = ""): string[] => readdirSync(at(path)).sort(),
      run: async (...flags: string[]) => JSON.parse(await net.must(...args(...flags))),
      publish: async (files: Files): Promise<number> => {
        rmSync(source, { recursive: true, force: true });
        await fill(source, files);
        return publishDirectory(net, source, tree);
      },
    };
  }

  test("an export that began before the first tree leaves the operator's directories alone", async (t) => {
    const { root, at, read, publish } = site("early");
    await fill(at(""), { "index.html": "mine" });
    await publish({ a: "1" });
    await net.must("rm", "early/a");
    const follower = follow(net, root);
    t.after(follower.kill);
    await follower.reach(0);
    await follower.reach(await publish({ "index.html": "theirs" }));
    await net.must("rm", "early/index.html");
    assert.equal(read("index.html"), "mine");
  });

  test("a new tree does not take over a directory of the operator, and a deleted tree goes", async () => {
    const { root, publish } = site("first");
    await publish({ a: "1" });
    await fill(root, { "blog/index.html": "mine" });
    await net.must(...exportArguments(net, root));
    await site("blog").publish({ "index.html": "theirs" });
    rmSync(join(net.directory, "state/exports"), { recursive: true });
    assert.deepEqual(JSON.parse(await net.must(...exportArguments(net, root))).trees, ["first"]);
    await net.must("rm", "first/a");
    await failureOf(
      net.run(...exportArguments(net, root, "--keep-deleted", "0")),
      0,
      /--tree blog/,
    );
    assert.equal(readFileSync(join(root, "blog/index.html"), "utf8"), "mine");
    assert.deepEqual(readdirSync(root).sort(), [".smalti", ".smalti-export", "blog"]);
  });

  test("it adopts what is right, repairs what is not, and deletes after the grace period", async () => {
    const { at, read, names, run, args, publish } = site("adopted");
    const large = randomBytes(600_000);
    await publish({ large, wrong: "right", moved: "elsewhere", mode: "mode" });
    await fill(at(""), { large, wrong: "wrong", "old/na\nme": "elsewhere", mode: "mode" });
    chmodSync(at("mode"), 0o755);
    const { ino } = lstatSync(at("large"));
    const { stdout, stderr } = await net.run(...args());
    assert.match(stderr, /1 files .* are not in the tree/);
    assert.equal(JSON.parse(stdout).bytes, 5);
    assert.deepEqual([lstatSync(at("large")).ino, lstatSync(at("mode")).mode & 0o111], [ino, 0]);
    assert.deepEqual(["wrong", "moved", "old/na\nme"].map(read), [
      "right",
      "elsewhere",
      "elsewhere",
    ]);
    const { mtime } = lstatSync(at("wrong"));
    await put(at("wrong"), "riGht");
    utimesSync(at("wrong"), mtime, mtime);
    rmSync(at("mode"));
    assert.equal((await run("--trust-copy")).files, 0);
    assert.equal((await run("--keep-deleted", "0")).files, 1);
    assert.deepEqual(names(), ["large", "mode", "moved", "wrong"]);
    assert.equal((await run("--checksum")).files, 1);
    assert.equal(read("wrong"), "right");
  });

  test("times and hard links do not depend on when a mirror ran", async () => {
    needTools("rsync");
    const { root, at, run, publish } = site("times");
    const hostTime = async (path: string): Promise<number> =>
      Date.parse(
        (await fetch(`${net.host("w0").http}/times/${path}`, { method: "HEAD" })).headers.get(
          "last-modified",
        ) ?? "",
      );
    const nextSecond = async (): Promise<void> => {
      const dueMs = Date.now() + 1000;
      await until(() => Date.now() > dueMs, 5000, "the second has passed");
    };
    const first = { a: "same", b: "twin", undone: "1", link: "->a" };
    await publish(first);
    await nextSecond();
    await publish({ ...first, "b-copy": "twin" });
    await run();
    await publish({ ...first, undone: "2" });
    await publish({ ...first, "a-copy": "same" });
    assert.equal((await run("--keep-deleted", "0")).bytes, 0);
    await net.must(...exportArguments(net, `${root}-late`, "--tree", "times"));
    await nextSecond();
    assert.equal(lstatSync(at("a")).ino, lstatSync(at("a-copy")).ino);
    assert.deepEqual(
      ["a", "b", "undone"].map((path) => lstatSync(at(path)).mtimeMs),
      await Promise.all(["a-copy", "b", "undone"].map(hostTime)),
    );
    assert.equal(
      await must("rsync", ["-aHOin", "--delete", `${at("")}/`, `${root}-late/times/`]),
      "",
    );
  });

  test("kill -9 leaves the old index with its files, and the next run finishes", async (t) => {
    const { root, source, at, read, names, run, publish } = site("killed");
    await publish({ "dists/InRelease": "1", "dists/Packages": "one", "pool/1": "old" });
    await run();
    await publish({
      "dists/InRelease": "2",
      "dists/Packages": randomBytes(2_000_000),
      "pool/2": "new",
    });
    const follower = follow(
      net,
      root,
      "--tree",
      "killed",
      "--keep-deleted",
      "0",
      "--bwlimit",
      "100K",
    );
    t.after(follower.kill);
    await until(() => existsSync(at("pool/2")), 30_000, "the content is there");
    await failureOf(net.run(...exportArguments(net, root)), 1, /another export/);
    await follower.kill();
    assert.deepEqual(["dists/InRelease", "dists/Packages", "pool/1"].map(read), [
      "1",
      "one",
      "old",
    ]);
    assert.deepEqual(
      [readdirSync(root).sort(), names()],
      [
        [".smalti", ".smalti-export", "killed"],
        ["dists", "pool"],
      ],
    );
    await run("--keep-deleted", "0", "--trust-copy");
    await must("diff", ["-r", source, at("")]);
  });

  test("get writes indices after content, and deletes after both", async () => {
    const { at, publish } = site("got");
    await publish({
      "dists/InRelease": "1",
      "pool/large": randomBytes(8_000_000),
      "old/kept": "",
      "a/b": "",
      c: "",
    });
    await fill(at(""), { "old/gone": "", "old/kept": "", a: "", "c/d/e": "" });
    await net.must("get", "got", at(""), "--delete");
    const times = ["pool/large", "dists/InRelease", "old"].map(
      (path) => lstatSync(at(path)).ctimeMs,
    );
    assert.deepEqual(
      times,
      times.toSorted((a, b) => a - b),
    );
    assert.ok(!existsSync(at("old/gone")));
  });

  test("no link exposes, overwrites or deletes a file outside the tree", async () => {
    const { root, at, read, names, run, publish } = site("links");
    await fill(root, { "own/secret": "mine", "links/way": "->../own", "links/out": "->../own" });
    await publish({
      "way/secret": "1",
      "d/up": "->..",
      chain: "->d/up/../own",
      out: "->../own",
      absolute: `->${root}/own`,
      "swap/secret": "2",
    });
    assert.equal((await run()).omitted, 3);
    assert.deepEqual([names(), names("d")], [["d", "swap", "way"], ["up"]]);
    await publish({ "new/secret": "3", swap: "->new", d: "file" });
    rmSync(at("way"), { recursive: true });
    symlinkSync("../own", at("way"));
    await run("--keep-deleted", "0", "--trust-copy");
    assert.deepEqual(["../own/secret", "swap/secret", "d"].map(read), ["mine", "3", "file"]);
  });

  test("a takedown has no grace period, and a lift restores what hosts still have", async (t) => {
    const { root, names, publish } = site("leak");
    const files = { current: "leak one", erased: "leak three", kept: "fine" };
    const height = await publish({ ...files, deleted: "leak two", old: "old" });
    const follower = follow(net, root, "--tree", "leak");
    t.after(follower.kill);
    await follower.reach(height);
    await publish(files);
    await net.must("takedown", "leak/erased", "--reason", "test");
    await net.must("gc", "--home", net.host("w0").host.home);
    for (const name of ["current", "deleted"])
      await net.must("takedown", `leak/${name}`, "--reason", "test");
    await follower.reach(height + 4);
    assert.deepEqual(names(), ["kept", "old"]);
    for (const name of ["erased", "current"])
      await net.must("takedown", "lift", `leak/${name}`, "--reason", "test");
    await follower.reach(height + 6);
    assert.deepEqual(names(), ["current", "kept", "old"]);
  });

  test("trace files stay, and a failed hook runs again", async () => {
    const { root, read, run, args, publish } = site("traced");
    const flags = ["--trace", "m.example", "--keep-deleted", "0"];
    const height = await publish({ lastupdate: "own" });
    await failureOf(net.run(...args(...flags, "--hook", "exit 7")), 1, /exit code 7/);
    const hook =
      'echo noise; echo $SMALTI_EXPORT_REASON $SMALTI_EXPORT_HEIGHT >> "$SMALTI_EXPORT_DIR.log"';
    for (let i = 0; i < 2; i++) await run(...flags, "--hook", hook);
    assert.match(
      readFileSync(`${root}.log`, "utf8"),
      new RegExp(`^update ${height}\n(lease ${height}\n)?$`),
    );
    assert.match(`${read("lastupdate")} ${read("lastsync")}`, /^own \d{10}\n$/);
    await publish({ "dists/Release": "", "project/trace/master": "Archive serial: 2026010101\n" });
    await run(...flags);
    const [date = "", ...fields] = read("project/trace/m.example").split("\n");
    assert.match(date, /^\w{3} \w{3} [ \d]\d \d\d:\d\d:\d\d UTC \d{4}$/);
    assert.ok(fields.includes("Archive serial: 2026010101"));
  });

  test("--trace takes over the trace file of an adopted copy", async () => {
    const { at, read, run, publish } = site("retraced");
    await publish({ "dists/Release": "" });
    await fill(at(""), { "project/trace/m.example": "Creator: ftpsync" });
    await run();
    await run("--trace", "m.example", "--keep-deleted", "0");
    assert.match(read("project/trace/m.example"), /Creator: smalti/);
  });

  test("it warns when a tree of the last run is left out", async () => {
    const { root, run, publish } = site("left");
    await publish({ a: "1" });
    await site("right").publish({ a: "1" });
    await run();
    const { stderr } = await net.run(...exportArguments(net, root, "--tree", "right"));
    assert.match(stderr, /^warning: .* add --tree left\n$/);
  });

  test("the records may be on another file system", onLinux, async (t) => {
    const { root, names, publish } = site("mounted");
    const state = mkdtempSync("/dev/shm/smalti-");
    t.after(() => rmSync(state, { recursive: true }));
    await publish({ a: "1", ".smalti-export/next": "2" });
    await net.must(
      "export",
      root,
      "--tree",
      "mounted",
      "--state",
      state,
      "--metadata-name",
      "_smalti",
    );
    assert.deepEqual(
      [readdirSync(root).sort(), names()],
      [
        [".smalti-export", "_smalti", "mounted"],
        [".smalti-export", "a"],
      ],
    );
    await failureOf(net.run("export", root, "--metadata-name", ".smalti"), 2, /rename it/);
  });

  test("bad input is refused, and changes no file", async () => {
    const { root, at, names, publish } = site("bad");
    await publish({ a: "1" });
    await fill(at(""), Object.fromEntries(Array.from({ length: 11 }, (_, i) => [i, "mine"])));
    await fill(`${root}-linked`, { bad: `->${at("")}` });
    for (const [args, code, message] of [
      [[root, "--tree", "bad", "--keep-deleted", "0"], 1, /--max-delete/],
      [[`${root}-linked`, "--tree", "bad"], 1, /not a directory/],
      [[root, "--tree", "absent"], 1, /no tree absent/],
      [[root, "--tree", ".."], 2, /not a valid tree name/],
      [[root, "bad"], 2, /not a download link/],
      [[root, "--trace", "../x"], 2, /host name/],
      [[root, "--state", at("state")], 2, /must not be served/],
      [[at("0")], 2, /not a directory/],
    ] as const)
      await failureOf(net.run("export", ...args), code, message);
    assert.equal(names().length, 11);
  });
});
