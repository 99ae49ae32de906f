// Tier: ci
import assert from "node:assert/strict";
import { readFileSync, rmSync, truncateSync } from "node:fs";
import { describe, test } from "node:test";
import {
  compareSettings,
  PackageFolder,
  RepositoryFiles,
  readPackages,
} from "../../../src/app/client/repository/index.ts";
import {
  additionUpdate,
  addPackages,
  folderUpdate,
  removalUpdate,
  repositoryUpdate,
  updateTree,
} from "../../../src/app/client/update/index.ts";
import { sessionOf } from "../../../src/app/client/update/publish-directory.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { loadKeyFile } from "../../../src/io/files/index.ts";
import { put } from "../../support/clients/ecosystem.ts";
import { listedPackages } from "../../support/clients/listed-packages.ts";
import { debOf, npmOf, wheelOf } from "../../support/clients/package-files.ts";
import { failureOf } from "../../support/hosts/shell.ts";
import { readTexts, useSoleWriter } from "../../support/hosts/sole-writer.ts";

describe("package repositories", () => {
  const { at, net, open, publish } = useSoleWriter();
  const file = (name: string, bytes: Buffer): Promise<string> =>
    put(at("in", name), bytes).then(() => at("in", name));
  const deb = (name: string, version = "1", marker = "") =>
    file(`${name}${version}${marker}.deb`, debOf(name, version, { marker }));
  const edit = async (...args: string[]): Promise<number> =>
    JSON.parse(await net().must(...args, "-o", "json")).height;
  const get = (path: string, headers = {}) =>
    fetch(`${net().host("w0").http}/${path}`, { headers });
  async function listed(tree: string, directory = ""): Promise<string[]> {
    const { client } = open();
    return listedPackages(
      new RepositoryFiles({ client, head: await client.newestHead(), tree, directory }),
    );
  }
  const release = async (major: number): Promise<string[]> => [
    await deb("aa", `${major}`),
    await file(`${major}.tgz`, npmOf("b", `${major}.0.0`)),
    await file(`c-${major}-py3-none-any.whl`, wheelOf("c", `${major}`)),
  ];
  const first = ["aa_1_all.deb", "b-1.0.0.tgz", "c-1-py3-none-any.whl"];

  test("a version keeps its bytes through removal and rollback, and the indices follow", async () => {
    const height = await edit("add", "life/sub", ...(await release(1)));
    assert.equal(await edit("add", "life/sub", ...(await release(1))), height);
    await edit("add", "life/sub", ...(await release(2)));
    await edit("rm", "life/sub/pool/aa", "life/sub/b/-/b-1.0.0.tgz", "life/sub/files/c");
    assert.deepEqual(await listed("life", "sub"), ["b-2.0.0.tgz"]);
    await edit("rollback", "life", `${height}`);
    for (const other of [
      await deb("aa", "1", "x"),
      await deb("aa", "2", "x"),
      await file("C-2.0-py3-none-any.whl", wheelOf("c", "2.0")),
    ])
      await failureOf(net().run("add", "life/sub", await deb("new"), other), 9, /VERSION_EXISTS/);
    assert.deepEqual(await listed("life", "sub"), first);
    await failureOf(net().run("rm", "life/sub/dists/stable/Release"), 2, /part of an index/);
  });

  test("a wheel that pip cannot install is added as in 0.4.0, with a warning", async () => {
    const bytes = wheelOf("w", "1").toString("latin1").replaceAll("/WHEEL", "/OTHER");
    const wheel = await file("w-1-py3-none-any.whl", Buffer.from(bytes, "latin1"));
    const { code, stderr } = await net().run("add", "flawed", wheel);
    assert.equal(code, 0, stderr);
    assert.match(stderr, /warning: clients cannot install/);
  });

  test("parallel jobs lose no package", async () => {
    const names = ["j0", "j1", "j2", "j3"];
    await Promise.all(names.map(async (name) => edit("add", "jobs", await deb(name))));
    assert.deepEqual(
      await listed("jobs"),
      names.map((name) => `${name}_1_all.deb`),
    );
  });

  test("a removal notices that its package has meanwhile joined a new suite", async () => {
    const files = [await deb("aa"), await deb("bb")];
    const options = {
      trust: open().trust,
      signer: (await loadKeyFile(net().testnet.publisherKey, "publisher")).signer,
      onWarning: () => undefined,
    };
    await addPackages(files, "race", options);
    // The removal then changes no index.
    await edit("rm", "race/dists/stable");
    let attempts = 0;
    const beforeSending = async () => {
      if (++attempts === 1) await addPackages(files, "race", { ...options, suite: "new" });
      return {};
    };
    await updateTree({ ...sessionOf(options), beforeSending }, removalUpdate(["race/pool/aa"], {}));
    assert.deepEqual([await listed("race"), attempts], [["bb_1_all.deb"], 2]);
  });

  test("a new suite and a change of the settings notice each other, in either order", async () => {
    const options = {
      trust: open().trust,
      signer: (await loadKeyFile(net().testnet.publisherKey, "publisher")).signer,
      onWarning: () => undefined,
    };
    const files = [await deb("aa")];
    for (const order of ["add", "set"]) {
      const tree = `order-${order}`;
      await addPackages(files, tree, options);
      const add = additionUpdate(
        { packages: await readPackages(files, { suite: "new" }) },
        tree,
        {},
      );
      const set = repositoryUpdate(tree, (at) => compareSettings(at, { label: "Later" }), {});
      const [slow, fast] = order === "add" ? [add, set] : [set, add];
      let attempts = 0;
      const beforeSending = async () => {
        if (++attempts === 1) await updateTree(sessionOf(options), fast);
        return {};
      };
      await updateTree({ ...sessionOf(options), beforeSending }, slow);
      assert.match(await net().must("cat", `${tree}/dists/new/Release`), /^Label: Later$/m, order);
    }
  });

  test("one command takes down all versions, and no rollback lists them again", async () => {
    const height = await edit(
      "add",
      "down",
      await deb("bad"),
      await deb("bad", "2"),
      await deb("ok"),
    );
    await failureOf(
      net().run("takedown", "down/dists/stable/Release", "--reason", "x"),
      2,
      /part of an index/,
    );
    await edit("add", "down/sub", await file("1.tgz", npmOf("b", "1.0.0")));
    await failureOf(
      net().run("takedown", "down/sub/b/index.json", "--reason", "x"),
      2,
      /part of an index/,
    );
    await edit("rm", "down/sub");
    await net().must("takedown", "down/pool/bad", "--reason", "malware");
    assert.deepEqual(await listed("down"), ["ok_1_all.deb"]);
    await edit("rollback", "down", `${height}`);
    assert.deepEqual(await listed("down"), ["ok_1_all.deb"]);
    assert.equal((await get(`@${height}/down/pool/bad/bad_2_all.deb`)).status, 451);
  });

  test("another tool's index is neither rewritten nor given an earlier date", async () => {
    const archive = (year: number) => ({
      "dists/stable/Release": `Date: 1 Jan ${year} 00:00:00 UTC\n`,
      "pool/aa/aa_1_all.deb": "",
    });
    const height = await publish("foreign", archive(2020));
    await publish("foreign", archive(2021));
    await failureOf(net().run("add", "foreign", await deb("new")), 1, /FOREIGN_INDEX/);
    await failureOf(net().run("rollback", "foreign", `${height}`), 1, /RELEASE_OUTDATED/);
    await edit("rm", "foreign/pool");
    assert.doesNotMatch(await net().must("ls", "foreign"), /pool|removed/);
  });

  test("publish and cp cannot damage a repository", async () => {
    await edit("add", "mixed", await deb("aa"));
    const foreign = await file("Release", Buffer.from("Suite: x"));
    await failureOf(net().run("publish", foreign, "mixed/dists/x/"), 2, /of another tool/);
    await failureOf(net().run("cp", "mixed/dists/stable", "mixed/dists/y"), 2, /another suite/);
    const rebuilt = [await deb("aa", "1", "x"), "mixed/pool/aa/aa_1_all.deb"];
    await failureOf(net().run("publish", ...rebuilt), 9, /VERSION_EXISTS/);
    await net().must("get", "mixed", at("copy"));
    await edit("add", "mixed", await deb("later"), await file("1.tgz", npmOf("b", "1.0.0")));
    await failureOf(net().run("publish", at("copy"), "mixed"), 2, /no longer list/);
    await edit("add", "staging", at("in/1.tgz"), await file("2.tgz", npmOf("b", "2.0.0")));
    await net().must("get", "staging/b", at("cut"));
    truncateSync(at("cut/-/b-2.0.0.tgz"), 50);
    await failureOf(net().run("publish", at("cut"), "mixed/b"), 2, /not served with that hash/);
    await edit("repo", "rm", "mixed", "b");
    await edit("add", "rival", await file("1.tgz", npmOf("b", "1.0.0", { other: 1 })));
    await failureOf(net().run("cp", "rival/b/", "mixed/b/"), 9, /once existed/);
  });

  test("publish cannot change what indices and lock files rely on", async () => {
    await edit("add", "kept", ...(await release(1)), await file("2.tgz", npmOf("b", "2.0.0")));
    await edit("rm", "kept/b/-/b-2.0.0.tgz");
    const hashes = "dists/stable/main/binary-all/by-hash/SHA256";
    const [hash] = /\w{64}/.exec(await net().must("ls", `kept/${hashes}`)) ?? [];
    const other = await file("other", Buffer.from("other"));
    for (const [path, code, reason] of [
      [`${hashes}/${hash}`, 2, /not there with that hash/],
      ["files/c/c-1-py3-none-any.whl.metadata", 2, /not there with that hash/],
      ["dists/stable/InRelease", 2, /would not match/],
      [".removed/b/-/b-2.0.0.tgz", 2, /no longer record/],
      ["b/-/b-2.0.0.tgz", 9, /once existed/],
    ] as const)
      await failureOf(net().run("publish", other, `kept/${path}`), code, reason);
  });

  test("a takedown by digest reaches the indices of all repositories", async () => {
    const twin = await deb("twin");
    for (const target of ["twins/a", "twins/b", "others"]) await edit("add", target, twin);
    await net().must("takedown", sha256(readFileSync(twin)), "--reason", "malware");
    const lists = [listed("twins", "a"), listed("twins", "b"), listed("others")];
    assert.deepEqual((await Promise.all(lists)).flat(), []);
  });

  test("a folder removes only the packages whose files it has lost", async () => {
    const session = sessionOf({
      trust: open().trust,
      signer: (await loadKeyFile(net().testnet.publisherKey)).signer,
      onWarning: () => undefined,
    });
    const follow = (pattern = "none") =>
      updateTree(
        session,
        folderUpdate(new PackageFolder(at("in/f"), session.warn), "folder", {
          delete: true,
          filter: [{ action: "exclude", pattern }],
        }),
      );
    for (const name of ["cut", "excluded", "gone"]) await file(`f/${name}.deb`, debOf(name, "1"));
    await file("f/c-1-py3-none-any.whl", wheelOf("c", "1"));
    await file("f/files/docs/manual-1.zip", Buffer.from("no package"));
    await follow();
    assert.equal((await follow()).kind, "unchanged");
    await edit("add", "folder", await deb("job"));
    await file("f/cut.deb", Buffer.from("!<arch>"));
    rmSync(at("in/f/gone.deb"));
    await edit("add", "folder/sub", await deb("job"));
    rmSync(at("in/f/files"), { recursive: true });
    await edit("add", "folder", await deb("old"), "--suite", "old");
    await edit("rm", "folder/dists/old");
    await file("f/pool/old/old_1_all.deb", debOf("old", "1", { marker: "rebuilt" }));
    for (let i = 0; i < 2; i++) await follow("excluded.deb");
    assert.equal((await get("folder/files/docs/manual-1.zip")).status, 404);
    assert.deepEqual(await listed("folder", "sub"), ["job_1_all.deb"]);
    await edit("rm", "folder/sub");
    assert.deepEqual(await listed("folder"), [
      first[2],
      "cut_1_all.deb",
      "excluded_1_all.deb",
      "job_1_all.deb",
      "old_1_all.deb",
    ]);
    // Another suite may have its own build, but not at the path of the first one.
    const kept = await (await get("folder/pool/old/old_1_all.deb")).arrayBuffer();
    assert.deepEqual(Buffer.from(kept), debOf("old", "1"));
    await file("f/dists", Buffer.from("no directory"));
    await assert.rejects(follow(), { code: "KIND_CHANGED" });
  });

  test("an export gives npm the address of the web root", async () => {
    await publish("static", { "data/index.json": "{}" });
    await put(at("www/static/data/index.html"), "mine");
    await edit("add", "static", ...(await release(1)));
    await net().must(
      "export",
      at("www"),
      "--tree",
      "static",
      "--external",
      "https://example.org/m",
    );
    assert.equal(readFileSync(at("www/static/data/index.html"), "utf8"), "mine");
    const { versions } = JSON.parse(readFileSync(at("www/static/b/index.html"), "utf8"));
    assert.equal(versions["1.0.0"].dist.tarball, "https://example.org/m/static/b/-/b-1.0.0.tgz");
    await edit("repo", "rm", "static", "b", "c");
    await net().must(
      "export",
      at("www"),
      "--tree",
      "static",
      "--external",
      "https://example.org/m",
    );
    const left = Object.keys(readTexts(at("www/static"))).filter((path) =>
      /^(b|simple)\//.test(path),
    );
    assert.deepEqual(left, ["b/-/b-1.0.0.tgz"]);
  });

  test("a waiting period hides a removed version at once", async () => {
    await edit("add", "wait", ...(await release(1)), ...(await release(2)));
    const preview = await net().must("expedite", "wait", "--dry-run");
    assert.match(preview, /^added +b\/-\/b-2\.0\.0\.tgz$/m);
    assert.equal((await get("@-7d/wait/b/index.json")).status, 404);
    await net().must("expedite", "wait");
    assert.match(await net().must("expedite", "wait", "--dry-run"), /gets early: 0$/m);
    await edit("rm", "wait/b/-/b-2.0.0.tgz", "wait/files/c/c-2-py3-none-any.whl");
    const packument = JSON.parse(
      await (
        await get("@-7d/wait/b", { "user-agent": "npm/10", accept: "application/json" })
      ).text(),
    );
    assert.deepEqual(
      [Object.keys(packument.versions), packument["dist-tags"]],
      [["1.0.0"], { latest: "1.0.0" }],
    );
    const page = await (await get("@-7d/wait/simple/c/", { "user-agent": "pip/24" })).text();
    assert.deepEqual([page.includes("c-1-"), page.includes("c-2-")], [true, false]);
  });
});
