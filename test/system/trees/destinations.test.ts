// Tier: ci
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import fs, {
  existsSync,
  lstatSync,
  mkdirSync,
  rmdirSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { describe, test } from "node:test";
import { withDestination } from "../../../src/app/client/directory/index.ts";
import { scratchName } from "../../../src/app/client/local/index.ts";
import { sha256Text } from "../../../src/core/crypto/index.ts";
import { download, exportWebRoot } from "../../../src/index.ts";
import { failureOf } from "../../support/hosts/shell.ts";
import { readTexts, useSoleWriter, writeTexts } from "../../support/hosts/sole-writer.ts";

describe("the destination of a download", () => {
  const { at, net, open, publish } = useSoleWriter();
  const large = "large".repeat(200_000);

  test("a link from a tree never becomes one", async (t) => {
    writeTexts(at("private"), { notes: "mine" });
    mkdirSync(at("downloads"));
    const before = process.cwd();
    process.chdir(at("downloads"));
    t.after(() => process.chdir(before));
    const get = (to?: string) =>
      download({ ...open(), target: "links/latest" }, { to, delete: true });
    await publish("links", { latest: `>${at("private")}` });
    await assert.rejects(get("latest"), { code: "UNSAFE_TARGET" });
    await get();
    await publish("links", { "latest/notes": "theirs" });
    await assert.rejects(get(), { code: "UNSAFE_TARGET" });
    assert.deepEqual(readTexts(at("private")), { notes: "mine" });
    await get("latest");
    assert.deepEqual(readTexts(at("private")), { notes: "theirs" }, "a typed path is trusted");
  });

  test("a directory that becomes a link during the download is not followed", async () => {
    await publish("swapped", { "d/large": large });
    mkdirSync(at("elsewhere"));
    const onProgress = (): void => {
      if (lstatSync(at("swapped/d")).isSymbolicLink()) return;
      rmdirSync(at("swapped/d"));
      symlinkSync(at("elsewhere"), at("swapped/d"));
    };
    await assert.rejects(
      download({ ...open(), target: "swapped" }, { to: at("swapped"), onProgress }),
      { code: "UNSAFE_TARGET" },
    );
    assert.deepEqual(readTexts(at("elsewhere")), {});
  });

  test("a file whose sync has failed is not committed, and no later run adopts it", async (t) => {
    await publish("unsynced", { large });
    const run = () =>
      exportWebRoot({
        ...open(),
        trees: ["unsynced"],
        directory: at("www-u"),
        stateDirectory: at("state-u"),
      });
    const [real, failure] = [fs.fsyncSync, Object.assign(new Error("EIO"), { code: "EIO" })];
    const failIfLarge = (fd: number): void => {
      if (fs.fstatSync(fd).size === large.length) throw failure;
      real(fd);
    };
    const handle = await fs.promises.open(at());
    await handle.close();
    const sync = t.mock.method(
      Object.getPrototypeOf(handle),
      "sync",
      async function (this: { fd: number }) {
        failIfLarge(this.fd);
      },
    );
    await assert.rejects(download({ ...open(), target: "unsynced" }, { to: at("got-u") }), /EIO/);
    assert.ok(!existsSync(at("got-u", scratchName(), sha256Text(large))));
    sync.mock.restore();
    await run();
    writeTexts(at("executable"), { large });
    fs.chmodSync(at("executable/large"), 0o755);
    await net().must("publish", at("executable"), "unsynced");
    t.mock.method(fs, "fsyncSync", failIfLarge);
    syncBuiltinESMExports();
    t.after(() => {
      t.mock.restoreAll();
      syncBuiltinESMExports();
    });
    for (let attempt = 0; attempt < 2; attempt++) await assert.rejects(run(), /EIO/);
    assert.equal(lstatSync(at("www-u/unsynced/large")).mode & 0o100, 0);
  });

  test("only the verified file is committed, and downloads of one file take turns", async () => {
    await publish("one", { large });
    const partial = at("one", scratchName(), sha256Text(large));
    const onProgress = (): void => {
      rmSync(partial, { force: true });
      writeFileSync(partial, large.toUpperCase());
    };
    await assert.rejects(download({ ...open(), target: "one" }, { to: at("one"), onProgress }), {
      code: "DESTINATION_BUSY",
    });
    assert.ok(!existsSync(at("one/large")));
    const results = await Promise.all(
      [1, 2, 3].map(() => download({ ...open(), target: "one/large" }, { to: at("turns") })),
    );
    assert.deepEqual(results.map(({ unchanged }) => unchanged).sort(), [0, 1, 1]);
    assert.deepEqual(readTexts(at("turns")), { large });
  });

  test("a run owns everything below its directory", async () => {
    await publish("nested", { a: "1" });
    for (const [owned = "", to = ""] of [
      ["outer", "outer/inner"],
      ["outer/inner", "outer"],
    ])
      await withDestination(at(owned), {}, () =>
        assert.rejects(download({ ...open(), target: "nested" }, { to: at(to) }), {
          code: "DESTINATION_BUSY",
        }),
      );
    assert.deepEqual(readTexts(at("outer")), {});
  });

  test("no local file is lost to .. after a link, a slip, or a file that became a directory", async () => {
    await publish("app", { "app.tgz/notes": "theirs" });
    const home = { current: ">../disk/a", "out/notes": "mine", "out/app.tgz": "old" };
    writeTexts(at("home"), home);
    mkdirSync(at("disk/a"), { recursive: true });
    await net().must("get", "app", `${at("home/current")}/../out`, "--delete");
    assert.ok(existsSync(at("disk/out/app.tgz")));
    await failureOf(net().run("get", "app", ""), 2, /is empty/);
    await failureOf(net().run("get", "app/app.tgz", at("home/out")), 1, /was a file/);
    await failureOf(
      net().run("get", "app", at("home"), "--delete", "--exclude", "./out"),
      2,
      /does not match/,
    );
    const overwriting = ["get", "app/app.tgz", at("kept"), "--exclude"];
    writeTexts(at("kept"), { notes: "mine" });
    await failureOf(net().run(...overwriting, "kept/notes"), 2, /does not match/);
    assert.deepEqual(readTexts(at("kept")), { notes: "mine" });
    await failureOf(
      net().run("get", "app", "--delete", "--exclude", at("disk"), at("home")),
      2,
      /expanded/,
    );
    assert.deepEqual(readTexts(at("home")), home);
  });

  test("a directory with a file of its own name is updated without records", async () => {
    for (const text of ["old", "new"]) {
      await publish("own", { "tool/tool": text });
      await download({ ...open(), target: "own/tool" }, { to: at("own-name") });
      assert.deepEqual(readTexts(at("own-name")), { tool: text });
    }
  });

  test("an aborted download keeps the old file, and a pipe is not replaced", async () => {
    await publish("aborted", { large });
    writeTexts(at("aborted"), { large: "old" });
    const abort = new AbortController();
    await assert.rejects(
      download(
        { ...open(), target: "aborted" },
        { to: at("aborted"), signal: abort.signal, onProgress: () => abort.abort() },
      ),
      { name: "AbortError" },
    );
    assert.equal(readTexts(at("aborted"))["large"], "old");
    execFileSync("mkfifo", [at("pipe")]);
    await failureOf(net().run("get", "aborted/large", at("pipe")), 2, /smalti cat/);
  });

  test("a subdirectory may be on another file system", async (t) => {
    const files = { "mounted/small": "new", "mounted/large": large, "mounted/link": ">small" };
    await publish("far", files);
    const { renameSync: rename } = fs;
    const mocked = t.mock.method(fs, "renameSync", (from: string, to: string) => {
      if (from.includes("/mounted/") !== to.includes("/mounted/"))
        throw Object.assign(new Error("another mount"), { code: "EXDEV" });
      rename(from, to);
    });
    syncBuiltinESMExports();
    t.after(() => {
      mocked.mock.restore();
      syncBuiltinESMExports();
    });
    const run = () =>
      exportWebRoot({
        ...open(),
        trees: ["far"],
        directory: at("www"),
        stateDirectory: at("state"),
      });
    await download({ ...open(), target: "far" }, { to: at("far") });
    assert.deepEqual([(await run()).files, (await run()).files], [3, 0]);
    assert.deepEqual([readTexts(at("far")), readTexts(at("www/far"))], [files, files]);
  });
});
