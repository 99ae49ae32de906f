// Tier: ci
import assert from "node:assert/strict";
import { mkdir, mkdtemp, readdir, readFile, rm, utimes, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { after, before, describe, test } from "node:test";
import { scanDirectory } from "../../../src/app/client/local/index.ts";
import { AptSource } from "../../../src/app/shared/import/apt/apt.ts";
import { openSource, type SourceOptions } from "../../../src/app/shared/import/index.ts";
import { aptBelow } from "../../support/clients/apt.ts";
import { must, put, sha } from "../../support/clients/ecosystem.ts";
import { serveFor } from "../../support/http/local-server.ts";
import { Upstream } from "../../support/http/upstream.ts";
import { needTools, runTool } from "../../support/tools.ts";

type Sum = "MD5Sum" | "SHA1" | "SHA256" | "SHA512";
const functionOf = (sum: Sum): string => sum.replace("Sum", "").toLowerCase();

/** A suite of the archive: the texts of its indices, and what its Release file says. */
interface Made {
  readonly suite?: string;
  readonly indices: Readonly<Record<string, string>>;
  readonly fields?: Readonly<Record<string, string>>;
  readonly sums?: readonly Sum[];
}

describe("apt archives as they are", () => {
  let work: string;
  let root: string;
  let upstream: Upstream;
  let deb: Buffer;
  let count = 0;
  const gpg = (...args: readonly string[]): Promise<string> =>
    must("gpg", ["--homedir", join(work, "gnupg"), "--batch", "--yes", ...args]);

  before(async () => {
    needTools("apt-ftparchive", "dpkg-deb", "gpg", "gpgv");
    work = await mkdtemp(join(tmpdir(), "smalti-apt-"));
    await put(
      join(work, "deb/DEBIAN/control"),
      "Package: demo\nVersion: 1.0\nArchitecture: all\nMaintainer: t <t@example.invalid>\nDescription: demo\n",
    );
    await must("dpkg-deb", ["--build", "--root-owner-group", join(work, "deb"), work]);
    deb = await readFile(join(work, "demo_1.0_all.deb"));
    await mkdir(join(work, "gnupg"), { mode: 0o700 });
    for (const name of ["known", "other"]) {
      const id = `${name}@example.invalid`;
      await gpg("--passphrase", "", "--quick-gen-key", id, "ed25519", "sign", "never");
      await gpg("--output", join(work, `${name}.gpg`), "--export", id);
      await gpg("--armor", "--output", join(work, `${name}.asc`), "--export", id);
    }
    root = join(work, "archives");
    await mkdir(root);
    upstream = await Upstream.open(root);
  });
  after(async () => {
    await upstream?.close();
    await must("gpgconf", ["--homedir", join(work, "gnupg"), "--kill", "all"]);
    await rm(work, { recursive: true, force: true });
  });

  /** The entry of the package `demo`, with the given fields after the first ones. */
  const entry = (fields: Readonly<Record<string, string>> = {}): string =>
    Object.entries({
      Package: "demo",
      Version: "1.0",
      Architecture: "all",
      Maintainer: "t <t@example.invalid>",
      Description: "demo",
      Filename: "pool/demo.deb",
      Size: String(deb.length),
      SHA256: sha("sha256", deb),
      ...fields,
    })
      .map(([name, value]) => `${name}: ${value}\n`)
      .join("");

  /** Writes a suite, with a copy of each index under its hashes, and without those of before. */
  async function make(
    archive: string,
    { suite = "s", indices, fields, sums }: Made,
  ): Promise<void> {
    const dist = join(root, archive, "dists", suite);
    await rm(dist, { recursive: true, force: true });
    await put(join(root, archive, "pool/demo.deb"), deb);
    const rowOf = (sum: Sum, [name, text]: readonly [string, string]): string =>
      ` ${sha(functionOf(sum), Buffer.from(text))} ${Buffer.byteLength(text)} ${name}\n`;
    const lists = (sums ?? ["SHA256"]).map(
      (sum) =>
        `${sum}:\n${Object.entries(indices)
          .map((index) => rowOf(sum, index))
          .join("")}`,
    );
    for (const [name, text] of Object.entries(indices)) {
      await put(join(dist, name), text);
      const hash = sha("sha256", Buffer.from(text));
      await put(join(dist, dirname(name), "by-hash/SHA256", hash), text);
    }
    const said = { Suite: suite, Components: "main", Architectures: "all amd64 arm64", ...fields };
    const head = { Date: new Date(Date.now() - 60_000).toUTCString(), ...said };
    const lines = Object.entries(head).map(([name, value]) => `${name}: ${value}\n`);
    const release = join(dist, "Release");
    await put(release, `${lines.join("")}${lists.join("")}`);
    // Each version has another time, of which HTTP shows whole seconds.
    const time = Date.now() / 1000 - 10_000 + count++;
    await utimes(release, time, time);
  }

  async function imported(
    archive: string,
    options: SourceOptions = {},
    staging = join(work, `staging-${count++}`),
  ) {
    const source = await openSource(
      { kind: "apt", url: `${upstream.url}/${archive}` },
      { suites: ["s"], ...options },
    );
    const notes: string[] = [];
    const omitted: Record<string, string> = {};
    const tree = await source.fetch(staging, {
      onNote: (text) => void notes.push(text),
      onOmitted: (path, why) => void Object.assign(omitted, { [path]: why }),
    });
    const local = await scanDirectory(tree);
    const claims = [...local].map(([path, { leaf }]) => ({ path, leaf }));
    const seen = { work, bytes: () => assert.fail(), file: () => assert.fail() };
    const doubts = await source.witness(claims, seen);
    // Writers have seen the indices of earlier imports when these were published.
    assert.ok(doubts.every(({ path }) => path.includes("/by-hash/")));
    return { tree, paths: [...local.keys()], notes, omitted };
  }

  const refused = (archive: string, why: RegExp, options?: SourceOptions): Promise<void> =>
    assert.rejects(imported(archive, options), why);

  /** Updates apt from a directory and fetches the package `demo`. Returns its error, or the names of what it fetched. */
  async function apt(
    tree: string,
    { as = "deb [trusted=yes]", get = ["download"], old = undefined as Buffer | undefined } = {},
  ): Promise<string> {
    const server = await Upstream.open(dirname(tree));
    try {
      if (old !== undefined) server.lies.set("/tree/dists/s/Release", old);
      const into = await mkdtemp(join(work, "client-"));
      const flags = await aptBelow(into, `${as} ${server.url}/tree s main`, {
        "APT::Architecture": "amd64",
        "APT::Architectures": "amd64",
        "APT::Update::Error-Mode": "any",
        "Acquire::Retries": "0",
        "Acquire::Check-Date": "true",
        "Acquire::Check-Valid-Until": "true",
      });
      const updated = await runTool("apt-get", [...flags, "update"]);
      if (updated.code !== 0) return updated.stderr;
      const out = { cwd: join(into, "out") };
      const got = await runTool("apt-get", [...flags, ...get, "demo"], out);
      if (got.code !== 0) return got.stderr;
      const names = (await readdir(out.cwd)).sort().join(" ");
      if (get[0] === "download") assert.deepEqual(await readFile(join(out.cwd, names)), deb);
      return names;
    } finally {
      await server.close();
    }
  }

  const user = (name: string): readonly string[] => ["--local-user", `${name}@example.invalid`];
  const sign = async (archive: string, ...how: readonly (readonly string[])[]): Promise<void> => {
    const dist = join(root, archive, "dists/s");
    const files = ["--output", join(dist, "InRelease"), "--clearsign", join(dist, "Release")];
    await gpg(...how.flat(), ...files);
  };

  const installed = "demo_1.0_all.deb";
  const trusting = (name: string): string => `deb [signed-by=${join(work, name)}]`;
  const all = "main/binary-all/Packages";
  const byHash = { "Acquire-By-Hash": "yes" };

  test("indices of earlier imports stay for a day, for clients that read the old Release file", async () => {
    const staging = join(work, "by-hash");
    const path = (text: string): string =>
      `dists/s/main/binary-all/by-hash/SHA256/${sha("sha256", Buffer.from(text))}`;
    const [first, second] = [entry(), entry({ Section: "misc" })];
    await make("moving", { indices: { [all]: first }, fields: byHash });
    const old = await imported("moving", {}, staging);
    const release = await readFile(join(old.tree, "dists/s/Release"));
    await make("moving", { indices: { [all]: second }, fields: byHash });
    const now = await imported("moving", {}, staging);
    assert.ok(now.paths.includes(path(first)) && now.paths.includes(path(second)));
    assert.equal(await apt(now.tree, { old: release }), installed);
    assert.deepEqual((await imported("moving", {}, staging)).paths, now.paths, "nothing changed");
    const record = join(staging, "by-hash.json");
    const dayAgo = `"atMs":${Date.now() - 24 * 60 * 60_000}`;
    await writeFile(record, (await readFile(record, "utf8")).replace(/"atMs":\d+/, dayAgo));
    const later = await imported("moving", {}, staging);
    assert.ok(!later.paths.includes(path(first)) && later.paths.includes(path(second)));
  });

  test("an archive that changes all the time keeps ten earlier versions of its indices", async () => {
    const staging = join(work, "versions");
    for (let i = 0; i < 13; i++) {
      await make("busy", { indices: { [all]: entry({ Section: `s${i}` }) }, fields: byHash });
      await imported("busy", {}, staging);
    }
    const { paths } = await imported("busy", {}, staging);
    assert.equal(paths.filter((path) => path.includes("by-hash/SHA256/")).length, 11);
  });

  test("an archive may update while it is imported: indices are found by their hash", async () => {
    await make("updating", { indices: { [all]: entry() }, fields: byHash });
    const index = `/updating/dists/s/${all}`;
    upstream.lies.set(index, Buffer.from(entry({ Section: "new" })));
    const spec = { kind: "apt", url: `${upstream.url}/updating` } as const;
    const source = await openSource(spec, { suites: ["s"] });
    const tree = await source.fetch(join(work, "updating"), {});
    upstream.lies.clear();
    assert.equal(await readFile(join(tree, "dists/s", all), "utf8"), entry());
    await make("updating", { indices: { [all]: entry() } });
    upstream.lies.set(index, Buffer.from(entry({ Section: "new" })));
    await refused("updating", /Packages is longer than/);
    upstream.lies.clear();
  });

  test("one good signature by a key of the keyring suffices, as for apt", async () => {
    await make("signed", { indices: { [all]: entry() } });
    const dist = join(root, "signed/dists/s");
    const inline = join(dist, "InRelease");
    const keyring = join(work, "known.gpg");
    const outcome = async (): Promise<string> => {
      const { tree } = await imported("signed", { keyring });
      return apt(tree, { as: trusting("known.gpg") });
    };

    await sign("signed", user("other"), user("known"));
    assert.equal(await outcome(), installed);
    const good = await readFile(inline, "utf8");
    await writeFile(inline, good.replace("Suite: s", "Suite: t"));
    await assert.rejects(outcome(), /does not match the Release file/);
    await writeFile(inline, "<html>Please log in</html>");
    await assert.rejects(outcome(), /no signature was found \(is it a login/);
    await sign("signed", user("other"));
    await assert.rejects(outcome(), /no good signature: the key \w{16} is not in the keyring/);
    await writeFile(inline, `${await readFile(inline, "utf8")}${good}`);
    await assert.rejects(outcome(), /a second text/);
    await sign("signed", user("known"), ["--digest-algo", "SHA1"]);
    await assert.rejects(outcome(), /signed a hash that apt distrusts/);

    await rm(inline);
    await assert.rejects(outcome(), /is not signed: it has neither InRelease nor Release\.gpg/);
    const both = ["--armor", ...user("other"), ...user("known")];
    const files = ["--output", join(dist, "Release.gpg"), "--detach-sign", join(dist, "Release")];
    await gpg(...both, ...files);
    assert.equal(await outcome(), installed);
  });

  test("a keyring may be a text file, as vendors publish it", async () => {
    await make("vendor", { indices: { [all]: entry() } });
    await sign("vendor", user("other"));
    const both = join(work, "both.asc");
    const texts = ["known", "other"].map((name) => readFile(join(work, `${name}.asc`), "utf8"));
    await writeFile(both, (await Promise.all(texts)).join("\n").replaceAll("\n", "\r\n"));
    const { tree } = await imported("vendor", { keyring: both });
    assert.equal(await apt(tree, { as: trusting("other.asc") }), installed);
    await refused("vendor", /not in the keyring/, { keyring: join(work, "known.asc") });
    await refused("vendor", /cannot read the keyri/, { keyring: join(work, "no") });
  });

  test("an archive may name its files by any hash that fits one file only", async () => {
    for (const [sum, note, client] of [
      ["SHA512", /^$/, /^demo_.*deb$/],
      ["SHA1", /has no SHA-256, without which apt refuses it/, /Insufficient information/],
    ] as const) {
      const text = entry().replace(/^SHA256.*$/m, `${sum}: ${sha(functionOf(sum), deb)}`);
      await make("sums", { indices: { [all]: text }, sums: [sum] });
      const { tree, notes, paths } = await imported("sums");
      assert.match(notes.join("\n"), note);
      assert.ok(paths.includes("pool/demo.deb"));
      assert.match(await apt(tree), client);
    }
    await make("sums", { indices: { [all]: entry() }, sums: ["MD5Sum"] });
    await refused("sums", /by MD5 only, .* with the kind http or rsync/);
  });

  /** Changes of a control file that leave its meaning. Both apt and the import must read it. */
  for (const [name, change] of [
    ["fields in another case", (text) => text.replace(/^[\w-]+:/gm, (one) => one.toUpperCase())],
    ["lines that end with CR LF", (text) => text.replaceAll("\n", "\r\n")],
    ["a line of blanks inside a field", (text) => text.replace("demo\nFile", "demo\n \nFile")],
  ] as readonly (readonly [string, (text: string) => string])[])
    test(`control files may have ${name}`, async () => {
      await make("odd", { indices: { [all]: change(entry()) } });
      const release = join(root, "odd/dists/s/Release");
      await writeFile(release, change(await readFile(release, "utf8")));
      const { tree, omitted } = await imported("odd");
      assert.deepEqual(omitted, {});
      assert.equal(await apt(tree), installed);
    });

  test("file names may have slashes and dots too many, but stay inside the archive", async () => {
    for (const path of ["pool//demo.deb", "/pool/demo.deb", "./x/../pool/./demo.deb"]) {
      await make("slashes", { indices: { [all]: entry({ Filename: path }) } });
      const { tree, paths } = await imported("slashes");
      assert.ok(paths.includes("pool/demo.deb"), path);
      assert.equal(await apt(tree), installed, path);
    }
    await make("slashes", { indices: { [all]: entry({ Filename: "pool/../../demo.deb" }) } });
    await refused("slashes", /not inside the archive/);
  });

  test("an object store has a file only under the name that the index spells", async (t) => {
    const index = entry({ Filename: "pool//demo.deb" });
    const url = await serveFor(t, (request, response) => {
      const found = { "/Packages": index, "/pool//demo.deb": deb }[request.url ?? ""];
      response.writeHead(found === undefined ? 404 : 200).end(found);
    });
    const source = await openSource({ kind: "apt", url }, { suites: ["./"] });
    const tree = await source.fetch(join(work, "store"), {});
    assert.deepEqual(await readFile(join(tree, "pool/demo.deb")), deb);
  });

  test("the import says when apt will refuse a suite because of its dates", async () => {
    const day = 24 * 60 * 60_000;
    const at = (ms: number): string => new Date(Date.now() + ms).toUTCString();
    for (const [fields, note, client] of [
      [{ "Valid-Until": at(day) }, /^$/, /^demo_.*deb$/],
      [{ "Valid-Until": at(-day) }, /Release has expired .* apt refuses it/, /expired/],
      [{ Date: at(day) }, /Release is not valid yet .* apt refuses it/, /not valid yet/],
    ] as const) {
      await make("dates", { indices: { [all]: entry() }, fields });
      await sign("dates", user("known"));
      const { tree, notes } = await imported("dates");
      assert.match(notes.join("\n"), note);
      assert.match(await apt(tree, { as: trusting("known.gpg") }), client);
    }
  });

  test("an unknown component or architecture is refused with the known ones", async () => {
    const indices = {
      [all]: entry(),
      "main/binary-amd64/Packages": "",
      "contrib/binary-all/Packages": "",
      "main/source/Sources": "",
    };
    await make("choice", { indices, fields: { Components: "main updates/contrib" } });
    await make("choice", { suite: "t", indices: { [all]: entry() } });
    await refused("choice", /s: there is no --component contrip; known: contrib, main$/, {
      components: ["main", "contrip"],
    });
    await refused("choice", /s: there is no --arch amd46; known: all, amd64, arm64, source$/, {
      architectures: ["amd46"],
    });
    const chosen = { suites: ["s", "t"], components: ["main", "updates/contrib"] };
    const some = await imported("choice", { ...chosen, architectures: ["amd64"] });
    assert.ok(some.paths.includes("dists/s/contrib/binary-all/Packages"));
    assert.ok(!some.paths.includes("dists/s/main/source/Sources"));
    assert.deepEqual(some.notes, [
      "t: no index of packages for --component updates/contrib",
      "t: no index of packages for --arch amd64",
    ]);
    const nested = { "a/main/binary-all/Packages": entry(), "b/main/binary-all/Packages": "" };
    await make("nested", { indices: nested, fields: { Components: "a/main b/main" } });
    const { paths } = await imported("nested", { components: ["a/main"] });
    assert.deepEqual(paths, [
      "dists/s/Release",
      "dists/s/a/main/binary-all/Packages",
      "pool/demo.deb",
    ]);
    const none = await imported("choice", { architectures: ["arm64"] });
    assert.deepEqual(none.notes, ["s: no index of packages for --arch arm64"]);
  });

  test("what an index names is imported or reported", async () => {
    const other = { Package: "other", Filename: "pool/other.deb" };
    const texts = [
      entry(),
      entry({ ...other, Filename: "pool/gone.deb" }),
      entry(other).replace(/^SHA256.*\n/m, `MD5sum: ${sha("md5", deb)}\n`),
      entry(other).replace(/^Filename.*\n/m, ""),
    ];
    const lost = "main/binary-arm64/Packages";
    const indices = {
      [all]: texts.join("\n"),
      [lost]: entry(),
      "main/Contents-amd64": "a",
      "main/i18n/Translation-en": "a",
    };
    await make("partial", { indices });
    for (const name of Object.keys(indices).slice(1)) await rm(join(root, "partial/dists/s", name));
    const whole = await imported("partial");
    const files = {
      "pool/gone.deb": "an index names it, but it does not exist",
      "pool/other.deb": "its index has no SHA-512, SHA-256 or SHA-1 of it",
      [`dists/s/${all}`]: "it has a package without a file name",
    };
    const why = "the Release file names it, but it does not exist";
    assert.deepEqual(whole.omitted, files);
    assert.deepEqual(whole.notes, [`dists/s/${lost} and 2 more: ${why}`]);
    assert.equal(await apt(whole.tree), installed);
    const { omitted } = await imported("partial", { architectures: ["arm64"] });
    assert.deepEqual(omitted, { ...files, [`dists/s/${lost}`]: why });
  });

  test("source packages may have any of the hashes", async () => {
    const [dsc, tar] = ["Format: 3.0 (native)\nSource: demo\nVersion: 1\n", "an archive"];
    const files = Object.entries({ "demo_1.dsc": dsc, "demo_1.tar.xz": tar });
    const list = (algorithm: string, some = files): string =>
      some
        .map(([name, text]) => ` ${sha(algorithm, Buffer.from(text))} ${text.length} ${name}\n`)
        .join("");
    const head = "Package: demo\nVersion: 1\nFormat: 3.0 (native)\nDirectory: pool//demo\n";
    const sources = (more: string): string => `${head}Files:\n${list("md5")}${more}`;
    for (const [name, text] of files) await put(join(root, "source/pool/demo", name), text);
    const index = "main/source/Sources";
    await make("source", { indices: { [index]: sources(`checksums-SHA512:\n${list("sha512")}`) } });
    const { tree, paths, omitted } = await imported("source", { architectures: ["source"] });
    assert.deepEqual(omitted, {});
    assert.ok(paths.includes("pool/demo/demo_1.dsc") && paths.includes("pool/demo/demo_1.tar.xz"));
    const get = ["source", "--download-only"];
    assert.equal(await apt(tree, { as: "deb-src [trusted=yes]", get }), "demo_1.dsc demo_1.tar.xz");
    const half = sources(`Checksums-Sha256:\n${list("sha256", files.slice(0, 1))}`);
    await make("source", { indices: { [index]: half } });
    assert.deepEqual(Object.keys((await imported("source")).omitted), ["pool/demo/demo_1.tar.xz"]);
  });

  test("a page that is no Release file is named, and so is a broken line of one", async () => {
    await make("page", { indices: { [all]: entry() } });
    const release = join(root, "page/dists/s/Release");
    const text = await readFile(release, "utf8");
    await writeFile(release, "<html>\nPlease log in: here\n</html>");
    await refused("page", /s\/Release is not a Release file: .* login or error page/);
    await writeFile(release, text.replace(/^Components: /m, `$&${"x ".repeat(1000)}`));
    await refused("page", /has more than 1000 components/);
    await writeFile(release, text.replace(/ \d+ main/, " -1 main"));
    await refused("page", /SHA256 has the line .*expected a hash, a size and a name/);
  });

  test("an import that was not published leaves nothing for the next one", async () => {
    const staging = join(work, "unpublished");
    await make("refused", { indices: { [all]: entry() }, fields: byHash });
    const { paths: before } = await imported("refused", {}, staging);
    const source = await openSource({ kind: "apt", url: upstream.url });
    assert.ok(source instanceof AptSource);
    await source.onNotPublished(staging);
    await make("refused", { indices: { [all]: entry({ Section: "misc" }) }, fields: byHash });
    const { paths } = await imported("refused", {}, staging);
    assert.equal(paths.length, before.length);
  });

  test("a dry run does not make the next import drop the indices that are published", async () => {
    const staging = join(work, "dry");
    await make("dry", { indices: { [all]: entry() }, fields: byHash });
    const { paths: before } = await imported("dry", {}, staging);
    await make("dry", { indices: { [all]: entry({ Section: "misc" }) }, fields: byHash });
    await imported("dry", {}, staging);
    await (await openSource({ kind: "apt", url: upstream.url })).onNotPublished?.(staging);
    const { paths } = await imported("dry", {}, staging);
    assert.deepEqual(
      before.filter((path) => !paths.includes(path)),
      [],
    );
  });
});
