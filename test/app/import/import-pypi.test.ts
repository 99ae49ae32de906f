// Tier: ci
import assert from "node:assert/strict";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { createServer, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { scanDirectory } from "../../../src/app/client/local/index.ts";
import { type Claim, openSource } from "../../../src/app/shared/import/index.ts";
import { sha } from "../../support/clients/ecosystem.ts";
import { ecosystems } from "../../support/clients/ecosystems.ts";
import { Upstream } from "../../support/http/upstream.ts";
import { needTools } from "../../support/tools.ts";

const json = "application/vnd.pypi.simple.v1+json";
const sha256 = (text: string): string => sha("sha256", Buffer.from(text));

/** The package index API, as other servers speak it: PEP 503, 592, 629, 658, 691, 700, 714, 740 and 792. */
describe("imports from Python package indices", () => {
  let work: string;
  let server: Server;
  let url: string;
  let count = 0;
  /** Path → what the index answers. */
  const answers = new Map<string, { readonly type: string; readonly text: string }>();

  before(async () => {
    needTools("pip", "python3");
    work = await mkdtemp(join(tmpdir(), "smalti-pypi-"));
    server = createServer((request, response) => {
      const found = answers.get(request.url ?? "");
      if (found === undefined) response.writeHead(404).end();
      else if (found.type === "redirect") response.writeHead(301, { location: found.text }).end();
      else response.writeHead(200, { "content-type": found.type }).end(found.text);
    });
    await new Promise<void>((done) => server.listen(0, "127.0.0.1", done));
    url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  });
  after(async () => {
    server?.closeAllConnections();
    await new Promise((done) => server?.close(done));
    await rm(work, { recursive: true, force: true });
  });

  /** Serves the page of the project `demo`, and files that contain their own name. */
  function serve(page: string | object, files: readonly string[]): void {
    answers.clear();
    const isHtml = typeof page === "string";
    const text = isHtml ? page : JSON.stringify(page);
    answers.set("/simple/demo/", { type: isHtml ? "text/html; charset=UTF-8" : json, text });
    for (const name of files)
      answers.set(`/f/${encodeURIComponent(name)}`, { type: "text/plain", text: name });
  }

  interface Imported {
    readonly paths: readonly string[];
    readonly json: string;
    readonly html: string;
    readonly notes: readonly string[];
    readonly omitted: readonly string[];
    /** Paths that a witness refuses, optionally of another text in place of a page. */
    readonly doubts: (changed?: Readonly<Record<string, string>>) => Promise<readonly string[]>;
  }

  const imported = (...packages: readonly string[]): Promise<Imported> =>
    importedWith({ packages });

  async function importedWith(options: Parameters<typeof openSource>[1]): Promise<Imported> {
    const source = await openSource({ kind: "pypi", url: `${url}/simple` }, options);
    const [notes, omitted]: [string[], string[]] = [[], []];
    const tree = await source.fetch(join(work, `staging-${count++}`), {
      onNote: (text) => void notes.push(text),
      onOmitted: (path, why) => void omitted.push(`${path}: ${why}`),
    });
    const claims = [...(await scanDirectory(tree))].map(
      ([path, { leaf }]): Claim => ({ path, leaf }),
    );
    const doubts: Imported["doubts"] = async (changed = {}) => {
      const found = await source.witness(claims, {
        work: join(work, "witness"),
        bytes: async (path) => Buffer.from(changed[path] ?? (await readFile(join(tree, path)))),
        file: async (path) => join(tree, path),
      });
      return found.map(({ path }) => path);
    };
    const page = (name: string): Promise<string> =>
      readFile(join(tree, "simple/demo", name), "utf8");
    const [inJson, inHtml] = await Promise.all([page("index.json"), page("index.html")]);
    const paths = claims.map(({ path }) => path);
    return { paths, json: inJson, html: inHtml, notes, omitted, doubts };
  }

  const filesIn = (page: string): readonly Record<string, unknown>[] =>
    (JSON.parse(page) as { readonly files: readonly Record<string, unknown>[] }).files;
  const entry = (filename: string, more: object = {}): object => ({
    filename,
    url: `../../f/${encodeURIComponent(filename)}`,
    hashes: { sha256: sha256(filename) },
    ...more,
  });

  test("an HTML page keeps its attributes: withdrawn, needed Python, metadata, provenance", async () => {
    const metadata = sha256("about the wheel");
    serve(
      `<!DOCTYPE html><base href="/f/"><a href="demo-1.0.tar.gz#sha256=${sha256("demo-1.0.tar.gz")}"
        data-requires-python="&gt;=3.6">demo-1.0.tar.gz</a>
      <a href="demo-2.0-py3-none-any.whl" data-yanked="broken &amp; &quot;bad&quot;" data-provenance="${url}/p"
        data-dist-info-metadata="sha256=${metadata}">demo-2.0-py3-none-any.whl</a>
      <a href="demo-3.0.zip" data-yanked>demo-3.0.zip</a> <a href="../">up</a> <a href="/about">about</a>`,
      ["demo-1.0.tar.gz", "demo-2.0-py3-none-any.whl", "demo-3.0.zip"],
    );
    answers.set("/f/demo-2.0-py3-none-any.whl.metadata", { type: "x/y", text: "about the wheel" });
    const now = await imported("demo");
    const [first, second, third] = filesIn(now.json);
    assert.equal(first?.["requires-python"], ">=3.6");
    assert.equal(second?.["yanked"], 'broken & "bad"');
    assert.deepEqual(second?.["core-metadata"], { sha256: metadata });
    assert.equal(second?.["provenance"], `${url}/p`);
    assert.equal(third?.["yanked"], true);
    assert.match(now.html, /data-requires-python="&#62;=3\.6"/);
    assert.match(now.html, /data-yanked="broken &#38; &#34;bad&#34;"/);
    assert.match(now.html, new RegExp(`data-core-metadata="sha256=${metadata}"`));
    assert.match(now.html, /demo-3\.0\.zip" data-yanked="">/);
    assert.ok(now.paths.includes("files/demo/demo-2.0-py3-none-any.whl.metadata"));
    assert.deepEqual(now.omitted, []);
    assert.deepEqual(await now.doubts(), []);
  });

  test("pip installs no withdrawn release from an imported HTML index", async () => {
    const archive = join(work, "archive");
    const pip = ecosystems.get("pip");
    assert.ok(pip);
    await pip.make(archive, 1);
    await pip.make(archive, 2);
    const page = join(archive, "simple/demo/index.html");
    const listed = await readFile(page, "utf8");
    const upstream = await Upstream.open(archive);
    const bring = async (text: string, into: string): Promise<string> => {
      await writeFile(page, text);
      const source = await openSource(
        { kind: "pypi", url: `${upstream.url}/simple` },
        { packages: ["demo"] },
      );
      return source.fetch(join(work, into), {});
    };
    try {
      for (const [attribute, expected] of [
        ["", "new"],
        [' data-yanked="broken"', "old"],
        [' data-requires-python="&gt;=3.99"', "old"],
      ] as const) {
        const text = listed.replace(/">demo-2\.0/, `"${attribute}>demo-2.0`);
        const mirror = await Upstream.open(
          await bring(text, `pip-${expected}-${attribute.length}`),
        );
        const into = await mkdtemp(join(work, "pip-"));
        const got = await pip.fetch(mirror.url, into).finally(() => mirror.close());
        assert.equal(got, expected, `with ${attribute}`);
      }
    } finally {
      await upstream.close();
    }
  });

  test("a JSON page keeps size, upload time and versions (PEP 700)", async () => {
    const [time, names] = ["2023-01-02T03:04:05.678901Z", ["demo-1.0.tar.gz", "demo-2.0.tar.gz"]];
    const about = { size: 15, "upload-time": time, yanked: false, "requires-python": null };
    const files = names.map((name) => entry(name, about));
    serve({ meta: { "api-version": "1.1" }, name: "demo", versions: ["1.0", "2.0"], files }, names);
    const all = await imported("demo");
    assert.deepEqual(
      filesIn(all.json).map((file) => [file["size"], file["upload-time"]]),
      [
        [15, time],
        [15, time],
      ],
    );
    assert.match(all.json, /"api-version": "1\.1"/);
    assert.deepEqual(JSON.parse(all.json).versions, ["1.0", "2.0"]);
    assert.deepEqual(await all.doubts(), []);
    const one = await imported("demo==2");
    assert.deepEqual(JSON.parse(one.json).versions, ["2.0"]);
    assert.deepEqual(await one.doubts(), []);
    for (const [from, to] of [
      [time, "2020-01-02T03:04:05Z"],
      ['"size": 15', '"size": 16'],
      ['"2.0"', '"2.1"'],
      ['"name":', '"name": "other",\n "name":'],
    ] as const)
      assert.deepEqual(
        await one.doubts({ "simple/demo/index.json": one.json.replace(from, to) }),
        ["simple/demo/index.json"],
        to,
      );
    serve({ files: [entry("demo-1.0.tar.gz", { size: 14 })] }, names);
    await assert.rejects(imported("demo"), /demo-1\.0\.tar\.gz (has|is longer than)/);
  });

  test("versions match as in PEP 440, and an absent one is refused", async () => {
    const names = [
      "Demo-1.0.0.tar.gz",
      "demo-1.0+cpu-cp311-cp311-linux_x86_64.whl",
      "demo-1.0.post1.tar.gz",
      "demo-1.1RC1.zip",
      "demo-2.0.0-py3-none-any.whl",
      "demo-2.0.win32-py2.7.exe",
      "demo-beta-one.tar.gz",
    ];
    serve({ files: names.map((name) => entry(name)) }, names);
    for (const [spec, expected] of [
      ["demo==1.0", names.slice(0, 2)],
      ["demo == v1", names.slice(0, 2)],
      ["Demo[extra]==1.0+CPU", names.slice(1, 2)],
      ["demo==1-1", names.slice(2, 3)],
      ["demo===1.1.0c1", names.slice(3, 4)],
      ["demo==0!2.0", names.slice(4, 6)],
      ["demo==beta-one", names.slice(6)],
    ] as const) {
      const { json: page } = await imported(spec);
      assert.deepEqual(
        filesIn(page).map(({ filename }) => filename),
        expected,
        spec,
      );
    }
    await assert.rejects(imported("demo==1.0", "demo==3"), /has no files of demo==3; it has.*1\.0/);
    await assert.rejects(imported("demo>=1"), /expected NAME or NAME==VERSION/);
  });

  test("an odd entry costs nothing but itself", async () => {
    const names = ["demo 1.0~x.tar.gz", "demo-1.0.tar.gz", "démo-1.0.zip"];
    const bad = [
      entry("a/b-1.0.zip"),
      { filename: "demo-9.zip" },
      entry("demo-8.zip", { url: "http://[" }),
    ];
    serve({ files: [...names.map((name) => entry(name)), ...bad] }, names);
    const now = await imported("demo");
    assert.deepEqual(
      filesIn(now.json).map(({ filename }) => filename),
      names,
    );
    assert.deepEqual(await now.doubts(), []);
    assert.equal(now.omitted.length, 3);
    assert.match(
      now.omitted.join("\n"),
      /a\/b-1\.0\.zip: a slash.*\n.*demo-9\.zip: its entry.*malformed.*\n.*demo-8/,
    );
    assert.deepEqual(
      (await imported("demo==1.0")).omitted,
      [],
      "of versions that nobody asked for",
    );
    serve(`<a href="/f/demo-1.0.tar.gz">x</a><a href="/f/demo-%FF.zip">x</a>`, names);
    assert.deepEqual((await imported("demo")).omitted, [
      "files/demo/demo-%FF.zip: the name is not UTF-8",
    ]);
  });

  test("missing files are reported, and missing metadata is not announced", async () => {
    const names = ["demo-1.0-py3-none-any.whl", "demo-2.0.tar.gz"];
    serve(
      { files: names.map((name) => entry(name, { "core-metadata": true })) },
      names.slice(0, 1),
    );
    const now = await imported("demo");
    assert.deepEqual(now.omitted, [
      "files/demo/demo-2.0.tar.gz: the index lists it, but it does not exist",
    ]);
    assert.match(now.notes.join(), /whl\.metadata does not exist/);
    assert.deepEqual(
      filesIn(now.json).map((file) => [file["filename"], file["core-metadata"]]),
      [[names[0], undefined]],
    );
    assert.deepEqual(await now.doubts(), []);
  });

  test("links are relative to the page that answered, after redirects", async () => {
    serve({ files: [entry("demo-1.0.zip", { url: "files/demo-1.0.zip" })] }, []);
    const page = answers.get("/simple/demo/");
    assert.ok(page);
    answers.set("/simple/demo/", { type: "redirect", text: "/root/pypi/+simple/demo" });
    answers.set("/root/pypi/+simple/demo", { ...page, text: `\ufeff${page.text}` });
    answers.set("/root/pypi/+simple/files/demo-1.0.zip", { type: "x/y", text: "demo-1.0.zip" });
    const now = await imported("demo");
    assert.ok(now.paths.includes("files/demo/demo-1.0.zip"));
    assert.deepEqual(await now.doubts(), []);
  });

  test("files are checked with the strongest hash that the index gives", async () => {
    const name = "demo-1.0.tar.gz";
    for (const algorithm of ["sha512", "sha1"]) {
      const right = sha(algorithm, Buffer.from(name));
      serve(`<a href="/f/${name}#${algorithm}=${right}">${name}</a>`, [name]);
      const now = await imported("demo");
      assert.ok(now.html.includes(`#${algorithm}=${right}`));
      assert.deepEqual(await now.doubts(), []);
      serve(`<a href="/f/${name}#${algorithm}=${"0".repeat(right.length)}">${name}</a>`, [name]);
      await assert.rejects(imported("demo"), /does not match the hash in its index/);
    }
  });

  test("a page without files is no success, unless the project is quarantined (PEP 792)", async () => {
    serve("<h1>Please log in</h1>", []);
    await assert.rejects(imported("demo"), /lists no files; .*--index-url/);
    const status = { status: "quarantined", reason: "malware" };
    serve({ meta: { "api-version": "1.4" }, "project-status": status, files: [] }, []);
    const now = await imported("demo==1.0");
    assert.match(now.notes.join(), /demo is quarantined: malware/);
    assert.deepEqual(JSON.parse(now.json)["project-status"], status);
    assert.match(now.html, /<meta name="pypi:project-status" content="quarantined">/);
    assert.deepEqual(await now.doubts(), []);
    serve(now.html, []);
    assert.deepEqual(await now.doubts(), [], "the same in HTML");
    serve({ meta: { "api-version": "2.0" }, files: [] }, []);
    await assert.rejects(imported("demo"), /version 2\.0 of the package index API/);
  });

  test("a quarantined project has no files, although its index lists some", async () => {
    const [status, name] = [{ status: "quarantined" }, "demo-1.0.tar.gz"];
    serve({ meta: { "api-version": "1.4" }, "project-status": status, files: [entry(name)] }, [
      name,
    ]);
    const now = await imported("demo");
    assert.deepEqual([filesIn(now.json), await now.doubts()], [[], []]);
  });

  test("the metadata of a file is not the file, although its URL has a fragment", async () => {
    const name = "demo-1.0-py3-none-any.whl";
    const files = [
      entry(name, { url: `/f/${name}#sha256=${sha256(name)}`, "core-metadata": true }),
    ];
    serve({ meta: { "api-version": "1.0" }, files }, [name]);
    assert.ok(!(await imported("demo")).paths.includes(`files/demo/${name}.metadata`));
  });

  test("every hash of a lock file counts", async () => {
    const [wheel, sdist] = ["demo-1.0-py3-none-any.whl", "demo-1.0.tar.gz"];
    serve({ meta: { "api-version": "1.0" }, files: [entry(wheel), entry(sdist)] }, [wheel, sdist]);
    const lock = join(work, "lock");
    await writeFile(
      lock,
      `demo==1.0 --hash=sha256:${sha256(sdist)} --hash=sha256:${sha256("old")}`,
    );
    await assert.rejects(importedWith({ lock }), /lists no file of demo==1.0 with the hash/);
    await writeFile(
      lock,
      `version = 1\n[[package]]\nname = "demo"\nversion = "1.0"\nsource = { registry = "x" }\nsdist = { hash = "sha512:00" }`,
    );
    await assert.rejects(importedWith({ lock }), /a hash other than SHA-256/);
  });

  test("a witness accepts the pages of smalti 0.2, and no page that hides what an index says", async () => {
    const name = "demo-1.0-py3-none-any.whl";
    const digest = sha256(name);
    const old = {
      json: (more: string): string =>
        `{\n "meta": {\n  "api-version": "1.0"\n },\n "name": "demo",\n "files": [\n  {\n   "filename": "${name}",\n   "url": "../../files/demo/${name}",\n   "hashes": {\n    "sha256": "${digest}"\n   }${more}\n  }\n ]\n}\n`,
      html: (more: string): string =>
        `<!DOCTYPE html>\n<title>demo</title>\n<a href="../../files/demo/${name}#sha256=${digest}"${more}>${name}</a><br>\n`,
    };
    const paths = ["simple/demo/index.html", "simple/demo/index.json"];
    const pages = (html: string, inJson: string): Record<string, string> => ({
      "simple/demo/index.html": html,
      "simple/demo/index.json": inJson,
    });
    const marks = `,\n   "requires-python": ">=3.8",\n   "yanked": "bad",\n   "core-metadata": {\n    "sha256": "${sha256("m")}"\n   }`;
    const attributes =
      ' data-requires-python="&#62;=3.8" data-yanked="bad" data-core-metadata="true"';
    const full = entry(name, {
      "requires-python": ">=3.8",
      yanked: "bad",
      size: name.length,
      "core-metadata": { sha256: sha256("m") },
    });
    const plain = pages(old.html(""), old.json(""));

    serve({ versions: ["1.0"], files: [full] }, [name]);
    answers.set(`/f/${name}.metadata`, { type: "x/y", text: "m" });
    const now = await imported("demo");
    assert.deepEqual(await now.doubts(), []);
    assert.deepEqual(await now.doubts(pages(old.html(attributes), old.json(marks))), []);
    assert.deepEqual(
      (await now.doubts(plain)).toSorted(),
      paths,
      "it hides that the file is withdrawn",
    );

    serve(`<a href="/f/${name}#sha256=${digest}" data-requires-python="3">${name}</a>`, [name]);
    assert.deepEqual(
      await (await imported("demo")).doubts(plain),
      [],
      "0.2 could not read the attributes of an HTML index",
    );
    serve(`<a href="/f/${name}#sha256=${digest}" data-yanked="bad">${name}</a>`, [name]);
    const html = await imported("demo");
    assert.deepEqual(
      (await html.doubts(plain)).toSorted(),
      paths,
      "but no importer may hide a yank",
    );
    const lies = pages(html.html.replace('"bad"', '"good"'), html.json.replace('"bad"', '"good"'));
    assert.deepEqual((await html.doubts(lies)).toSorted(), paths);
    const hidden = pages(`${html.html}<!-- <a href="x"> -->`, "not JSON");
    assert.deepEqual((await html.doubts(hidden)).toSorted(), paths);
  });
});
