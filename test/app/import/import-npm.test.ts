// Tier: ci
import assert from "node:assert/strict";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { createServer, type RequestListener, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { scanDirectory } from "../../../src/app/client/local/index.ts";
import {
  type Claim,
  openSource,
  type SourceOptions,
} from "../../../src/app/shared/import/index.ts";
import { sha } from "../../support/clients/ecosystem.ts";
import { yarn } from "../../support/clients/ecosystem-packages.ts";
import { ecosystems } from "../../support/clients/ecosystems.ts";
import { needTools } from "../../support/tools.ts";

interface Packument {
  readonly "dist-tags": Readonly<Record<string, string>>;
  readonly versions: Readonly<Record<string, { readonly dist: { readonly tarball: string } }>>;
}

async function listen(answer: RequestListener): Promise<{ server: Server; url: string }> {
  const server = createServer(answer);
  await new Promise<void>((done) => server.listen(0, "127.0.0.1", done));
  return { server, url: `http://127.0.0.1:${(server.address() as AddressInfo).port}` };
}

function close(server: Server | undefined): Promise<void> {
  server?.closeAllConnections();
  return new Promise((done) => (server === undefined ? done() : server.close(() => done())));
}

/** Registries other than npm's own, packuments with fewer fields, and lock files with more than a registry has. */
describe("imports from npm registries", () => {
  let work: string;
  let server: Server;
  let url: string;
  let count = 0;
  /** Path → what the registry answers. */
  const answers = new Map<string, string | Buffer>();

  before(async () => {
    needTools("npm");
    work = await mkdtemp(join(tmpdir(), "smalti-npm-"));
    ({ server, url } = await listen((request, response) => {
      const found = answers.get(decodeURIComponent(request.url ?? ""));
      response.writeHead(found === undefined ? 404 : 200).end(found);
    }));
  });
  after(async () => {
    await close(server);
    await rm(work, { recursive: true, force: true });
  });

  /** Serves a package. Each version has a tarball that contains its own address, below the registry's. */
  function serve(
    name: string,
    tarballs: Readonly<Record<string, string>>,
    { latest, dist = {} }: { readonly latest?: string; readonly dist?: object } = {},
  ): void {
    const versions = Object.entries(tarballs).map(([version, path]) => {
      answers.set(path, path);
      const shasum = sha("sha1", Buffer.from(path));
      return [version, { name, version, dist: { shasum, tarball: url + path, ...dist } }] as const;
    });
    const tags = latest === undefined ? {} : { latest };
    const packument = { name, "dist-tags": tags, versions: Object.fromEntries(versions) };
    answers.set(`/${name}`, JSON.stringify({ ...packument, readme: "x" }));
  }

  /** The paths at which npm's own registry has the tarballs of a package. */
  const usual = (name: string, ...versions: readonly string[]): Record<string, string> =>
    Object.fromEntries(versions.map((one) => [one, `/${name}/-/${name}-${one}.tgz`]));

  interface Imported {
    readonly tree: string;
    readonly paths: readonly string[];
    readonly notes: string;
    readonly omitted: readonly string[];
    readonly packument: (name: string) => Promise<Packument>;
    /** Paths that a witness refuses, optionally of another packument in place of one. */
    readonly doubts: (changed?: Readonly<Record<string, string>>) => Promise<readonly string[]>;
  }

  async function imported(options: SourceOptions): Promise<Imported> {
    const source = await openSource({ kind: "npm", url }, options);
    const [notes, omitted]: [string[], string[]] = [[], []];
    const tree = await source.fetch(join(work, `staging-${count++}`), {
      onNote: (text) => void notes.push(text),
      onOmitted: (path) => void omitted.push(path),
    });
    const local = await scanDirectory(tree);
    const claims = [...local].map(([path, { leaf }]): Claim => ({ path, leaf }));
    const doubts: Imported["doubts"] = async (changed = {}) => {
      const found = await source.witness(claims, {
        work: join(work, "witness"),
        bytes: async (path) => Buffer.from(changed[path] ?? (await readFile(join(tree, path)))),
        file: async (path) => join(tree, path),
      });
      return found.map(({ path }) => path);
    };
    const packument = async (name: string): Promise<Packument> =>
      JSON.parse(await readFile(join(tree, name, "index.json"), "utf8")) as Packument;
    const paths = claims.map(({ path }) => path);
    return { tree, paths, notes: notes.join("\n"), omitted, packument, doubts };
  }

  test("a part without the latest version names its newest one as latest", async () => {
    const all = ["1.0.0", "1.10.0", "1.9.0", "2.0.0-rc.1", "3.0.0"];
    serve("a", usual("a", ...all), { latest: "3.0.0" });
    for (const [versions, latest] of [
      [["1.9.0", "1.10.0", "2.0.0-rc.1"], "1.10.0"],
      [["2.0.0-rc.1"], "2.0.0-rc.1"],
      [["1.0.0", "3.0.0"], "3.0.0"],
      [["latest"], "3.0.0"],
    ] as const) {
      const now = await imported({ packages: versions.map((version) => `a@${version}`) });
      const packument = await now.packument("a");
      assert.equal(packument["dist-tags"]["latest"], latest);
      assert.deepEqual(await now.doubts(), []);
      assert.equal(
        now.notes.includes(`a: latest points to ${latest} in this mirror`),
        latest !== "3.0.0",
      );
    }
    const now = await imported({ packages: ["a@1.0.0", "a@1.9.0"] });
    const page = await readFile(join(now.tree, "a/index.json"), "utf8");
    const doubts = (from: string, to: string): Promise<readonly string[]> =>
      now.doubts({ "a/index.json": page.replace(from, to) });
    assert.deepEqual(await doubts('{"latest":"1.9.0"}', "{}"), [], "as smalti 0.2 publishes it");
    assert.deepEqual(await doubts('{"latest":"1.9.0"}', '{"latest":"1.0.0"}'), ["a/index.json"]);
    assert.deepEqual(await doubts('{"latest":"1.9.0"}', '{"latest":"3.0.0"}'), ["a/index.json"]);
    assert.deepEqual(await doubts('"latest":', '"next":"1.0.0","latest":'), ["a/index.json"]);
  });

  test("a witness refuses another latest version than the registry's own", async () => {
    serve("lts", usual("lts", "1.0.0", "2.0.0"), { latest: "1.0.0" });
    const whole = await imported({ packages: ["lts"] });
    const text = await readFile(join(whole.tree, "lts/index.json"), "utf8");
    const lie = text.replace('"latest":"1.0.0"', '"latest":"2.0.0"');
    assert.deepEqual(await whole.doubts({ "lts/index.json": lie }), ["lts/index.json"]);
  });

  test("writers of earlier releases accept what fits into their packuments", async () => {
    const integrity = `sha512-${sha("sha512", Buffer.from("/o/-/o-1.0.0.tgz"), "base64")}`;
    const dist = { integrity, fileCount: 2 };
    serve("o", usual("o", "1.0.0"), { latest: "1.0.0", dist });
    const { tree } = await imported({ packages: ["o"] });
    const shasum = sha("sha1", Buffer.from("/o/-/o-1.0.0.tgz"));
    assert.equal(
      await readFile(join(tree, "o/index.json"), "utf8"),
      `{"name":"o","dist-tags":{"latest":"1.0.0"},"versions":{"1.0.0":{"dist":{"tarball":"${url}/o/-/o-1.0.0.tgz","integrity":"${integrity}","shasum":"${shasum}","fileCount":2},"name":"o","version":"1.0.0"}}}`,
    );
  });

  test("tarballs without integrity are checked with their shasum", async () => {
    for (const dist of [{}, { integrity: "" }, { integrity: null }]) {
      serve("b", usual("b", "1.0.0"), { latest: "1.0.0", dist });
      assert.deepEqual(await (await imported({ packages: ["b"] })).doubts(), []);
      answers.set("/b/-/b-1.0.0.tgz", "other");
      await assert.rejects(
        imported({ packages: ["b"] }),
        /b-1\.0\.0\.tgz does not have the integrity sha1-/,
      );
    }
  });

  test("tarballs may have any address, even one that ends alike for all versions", async () => {
    const tarballs = {
      "1.0.0": "/download/@x/c/1.0.0/4fd2",
      "2.0.0": "/c/2.0.0/package.tgz",
      "3.0.0": "/c/3.0.0/package.tgz",
      "4.0.0": "/c/-/c-4.0.0.tgz",
      "5.0.0": "/c/-/c-5.0.0.tgz?from=cache",
    };
    serve("@x/c", tarballs, { latest: "5.0.0" });
    const now = await imported({ packages: ["@x/c"] });
    const names = Object.keys(tarballs).map((version) => `c-${version}.tgz`);
    assert.deepEqual(now.paths, [...names.map((name) => `@x/c/-/${name}`), "@x/c/index.json"]);
    const { versions } = await now.packument("@x/c");
    const addresses = Object.values(versions).map(({ dist }) => dist.tarball);
    assert.deepEqual(
      addresses.map((one) => one.replace(/^.*\//, "")),
      names,
      "hosts find them",
    );
    assert.equal(addresses[3], `${url}/c/-/c-4.0.0.tgz`);
    assert.equal(addresses[0], `${url}/download/@x/c/1.0.0/4fd2#/c-1.0.0.tgz`);
    assert.deepEqual(await now.doubts(), []);
    const page = await readFile(join(now.tree, "@x/c/index.json"), "utf8");
    const doubts = (text: string): Promise<readonly string[]> =>
      now.doubts({ "@x/c/index.json": text });
    assert.deepEqual(
      await doubts(page.replaceAll(/#\/[^"]+/g, "")),
      [],
      "as smalti 0.2 publishes it",
    );
    assert.deepEqual(await doubts(page.replace("#/c-1", "#/c-2")), ["@x/c/index.json"]);
  });

  test("a missing tarball costs its version only, and a missing version is refused", async () => {
    serve("d", usual("d", "1.0.0", "2.0.0"), { latest: "2.0.0" });
    answers.delete("/d/-/d-2.0.0.tgz");
    const now = await imported({ packages: ["d"] });
    assert.deepEqual(now.omitted, ["d/-/d-2.0.0.tgz"]);
    assert.deepEqual(Object.keys((await now.packument("d")).versions), ["1.0.0"]);
    assert.deepEqual(await now.doubts(), []);
    await assert.rejects(
      imported({ packages: ["d@3"] }),
      /no d@3; the registry has, .* 1\.0\.0, 2\.0\.0/,
    );
    await assert.rejects(
      imported({ packages: ["d@git+ssh://git@x.invalid/d"] }),
      /is not a package/,
    );
    answers.set("/gone", JSON.stringify({ name: "gone", time: { unpublished: { versions: [] } } }));
    await assert.rejects(imported({ packages: ["gone"] }), /no version of gone; .* unpublished/);
  });

  test("a lock file may install packages from elsewhere, which are left out and named", async () => {
    for (const name of ["e", "f"]) serve(name, usual(name, "1.0.0"), { latest: "1.0.0" });
    const secret = "git+https://user:secret@git.invalid/g.git#0123";
    const tarball = "https://files.invalid/h.tar.gz";
    const packages = {
      "": { name: "root", dependencies: { e: "1", h: tarball }, workspaces: ["packages/*"] },
      "packages/w": { version: "1.0.0" },
      "node_modules/w": { resolved: "packages/w", link: true },
      "node_modules/e": {
        version: "1.0.0",
        resolved: "https://registry.npmjs.org/e/-/e-1.0.0.tgz",
      },
      "node_modules/e/node_modules/inner": { version: "9.0.0", inBundle: true },
      "node_modules/alias": { name: "f", version: "1.0.0" },
      "node_modules/g": { version: "1.0.0", resolved: secret },
      "node_modules/h": { version: "1.0.0", resolved: tarball },
      "node_modules/i": { version: "1.0.0", resolved: "file:i.tgz" },
    };
    const lock = join(work, "package-lock.json");
    const text = JSON.stringify({ lockfileVersion: 3, packages });
    for (const saved of [text, `\ufeff${text}`, Buffer.from(`\ufeff${text}`, "utf16le")]) {
      await writeFile(lock, saved);
      const now = await imported({ lock });
      const expected = ["e", "f"].flatMap((name) => [
        `${name}/-/${name}-1.0.0.tgz`,
        `${name}/index.json`,
      ]);
      assert.deepEqual(now.paths, expected);
      assert.match(
        now.notes,
        /left out.*: w \(link\), inner \(bundle\), g \(git\+https\), h \(https\), i \(file\)/,
      );
    }
    const [right, wrong] = ["/e/-/e-1.0.0.tgz", "other"].map((content) => ({
      version: "1.0.0",
      integrity: `sha512-${sha("sha512", Buffer.from(content), "base64")}`,
    }));
    await writeFile(lock, JSON.stringify({ packages: { "node_modules/e": right } }));
    await imported({ lock });
    await writeFile(lock, JSON.stringify({ packages: { "node_modules/e": wrong } }));
    await assert.rejects(imported({ lock }), /e-1\.0\.0\.tgz does not have .* the lock file gives/);
    await assert.rejects(imported({ lock, packages: ["e"] }), /the lock file gives/);
    await writeFile(
      lock,
      JSON.stringify({ packages: { "node_modules/e": { ...right, inBundle: true } } }),
    );
    assert.equal((await imported({ lock })).paths.length, 2, "the project itself bundles it");
    const { "node_modules/g": only } = packages;
    await writeFile(lock, JSON.stringify({ packages: { "node_modules/g": only } }));
    await assert.rejects(imported({ lock }), /no packages from the registry were selected/);
    await writeFile(lock, "# no lock file");
    await assert.rejects(imported({ lock }), /is not JSON; --lock takes a package-lock\.json/);
  });

  test("a package of another host is left out, unless this registry has none at all", async () => {
    const entries = ["p", "q"].map((name) => {
      serve(name, usual(name, "1.0.0"));
      return [
        `node_modules/${name}`,
        { version: "1.0.0", resolved: `https://${name}.invalid/${name}.tgz` },
      ];
    });
    const lock = join(work, "proxied-lock.json");
    await writeFile(lock, JSON.stringify({ packages: Object.fromEntries(entries) }));
    answers.delete("/p");
    assert.match((await imported({ lock })).notes, /the lock file has it from p.invalid: p/);
    answers.delete("/q");
    await assert.rejects(imported({ lock }), /has none of the packages/);
  });

  test("the SHA-1 in the URL of an old yarn.lock counts", async () => {
    serve("old", usual("old", "1.0.0"));
    const lock = join(work, "yarn.lock");
    const resolved = `https://registry.yarnpkg.com/old/-/old-1.0.0.tgz#${"0".repeat(40)}`;
    await writeFile(
      lock,
      `# yarn lockfile v1\n\nold@1:\n  version "1.0.0"\n  resolved "${resolved}"\n`,
    );
    await assert.rejects(imported({ lock }), /the lock file gives/);
  });

  test("npm, pnpm and yarn install an imported part, from tarballs that the registry names in its own way", async () => {
    const made = join(work, "made");
    const npm = ecosystems.get("npm");
    await npm?.make(made, 1);
    await npm?.make(made, 2);
    const name = "@demo/thing";
    serve(name, { "1.0.0": "/1/download", "2.0.0": "/2/download" }, { latest: "2.0.0" });
    const packument = JSON.parse(String(answers.get(`/${name}`))) as Packument;
    for (const version of ["1", "2"]) {
      const bytes = await readFile(join(made, name, `-/thing-${version}.0.0.tgz`));
      answers.set(`/${version}/download`, bytes);
      const dist = packument.versions[`${version}.0.0`]?.dist;
      assert.ok(dist);
      Object.assign(dist, { shasum: sha("sha1", bytes) });
    }
    answers.set(`/${name}`, JSON.stringify(packument));
    const { tree } = await imported({ packages: [`${name}@1.0.0`] });
    answers.clear();
    // As hosts do, it points clients to the tarballs beside the packument.
    const mirror = await listen(async (request, response) => {
      const path = decodeURIComponent(request.url ?? "");
      const file = path.endsWith(".tgz") ? path : `${path}/index.json`;
      const bytes = await readFile(join(tree, file)).catch(() => undefined);
      const here = `"tarball":"http://${request.headers.host}${path}/-/`;
      const text = path.endsWith(".tgz")
        ? bytes
        : bytes?.toString().replaceAll(/"tarball":"[^"]*\//g, here);
      response.writeHead(text === undefined ? 404 : 200).end(text);
    });
    try {
      for (const client of [ecosystems.get("npm"), ecosystems.get("pnpm"), yarn]) {
        const got = await client?.fetch(mirror.url, await mkdtemp(join(work, "client-")));
        assert.equal(got, "old", client?.name);
      }
    } finally {
      await close(mirror.server);
    }
  });
});
