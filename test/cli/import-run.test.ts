// Tier: ci
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { createHash } from "node:crypto";
import { once } from "node:events";
import fs from "node:fs";
import { createServer as createHttpServer } from "node:http";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { type TestContext, test } from "node:test";
import { compareDirectory } from "../../src/app/client/changes/directory-changes.ts";
import { collectChanges } from "../../src/app/client/changes/local-changes.ts";
import type { ImportRun } from "../../src/app/client/import-run/import-guards.ts";
import { fetchAndPublish } from "../../src/app/client/import-run/import-run.ts";
import { scanDirectory } from "../../src/app/client/local/index.ts";
import { rootOfLeaves } from "../../src/app/client/local/local-root.ts";
import { fetchBaseHead } from "../../src/app/client/update/base-state.ts";
import { MirrorClient } from "../../src/app/client/verify/index.ts";
import { openSource, type Source } from "../../src/app/shared/import/index.ts";
import { type Digest, limits } from "../../src/core/base/index.ts";
import { sha256 } from "../../src/core/crypto/index.ts";
import { type Leaf, loadNode } from "../../src/core/mirror/index.ts";
import { endsWithUs } from "../support/children.ts";
import { serveFor } from "../support/http/local-server.ts";
import { Upstream } from "../support/http/upstream.ts";
import { castOf } from "../support/mirror/evidence-cast.ts";
import { needTools } from "../support/tools.ts";

type RunOptions = Partial<Pick<ImportRun, "isDryRun" | "isKeeping">> & {
  /** The step after which the import is interrupted. */
  readonly failsAfter?: "fetch" | "compare";
  /** Runs once between the fetch and the comparison. */
  readonly meanwhile?: () => Promise<unknown>;
  /** A server that provides no state, in place of the tree in memory. */
  readonly brokenServer?: string;
};

/** An archive, an importer's directories, and a tree in memory. */
class Mirror {
  readonly base: string;
  readonly archive: string;
  readonly staging: string;
  readonly tree = new Map<string, { readonly leaf: Leaf }>();
  readonly #nodes = new Map<Digest, Uint8Array>();
  /** It reports a new network, which has no signing rules. */
  readonly #writer: Promise<string>;

  constructor(t: TestContext) {
    this.#writer = serveFor(t, ({ url }, response) =>
      response.writeHead(url === "/.smalti/status.json" ? 200 : 404).end('{"height":0}'),
    );
    this.base = fs.realpathSync(fs.mkdtempSync(join(tmpdir(), "smalti-run-")));
    t.after(() => fs.rmSync(this.base, { recursive: true }));
    fs.chmodSync(this.base, 0o755);
    [this.archive, this.staging] = [join(this.base, "archive"), join(this.base, "staging")];
  }

  /** Writes a file of the archive, with a time in the past that depends on its length. */
  put(path: string, text: string): void {
    const file = join(this.archive, path);
    fs.mkdirSync(dirname(file), { recursive: true });
    fs.writeFileSync(file, text);
    fs.utimesSync(file, 1, 1_000_000 + text.length);
  }

  remove(path: string): void {
    fs.rmSync(join(this.archive, path), { recursive: true });
  }

  async serve(t: TestContext): Promise<Upstream> {
    const upstream = await Upstream.open(this.archive);
    t.after(() => upstream.close());
    return upstream;
  }

  /** Returns the paths that an import downloaded, and the number of files that it compared. */
  async import(source: Source, options: RunOptions = {}) {
    const { isDryRun = false, isKeeping = false, failsAfter } = options;
    const result = { fetched: [] as string[], compared: 0 };
    let { meanwhile } = options;
    const onFile = (path: string): void => void result.fetched.push(path);
    await fetchAndPublish({
      ...{ source, staging: this.staging, isDryRun, isKeeping, isStrict: true },
      fetch: async (progress, published) => {
        const directory = await source.fetch(this.staging, { ...progress, onFile }, published);
        assert.notEqual(failsAfter, "fetch", "interrupted");
        await meanwhile?.();
        meanwhile = undefined;
        return directory;
      },
      publish: async (directory, importer) => {
        const changes = await collectChanges(
          (...rest) => compareDirectory({ name: directory, path: "" }, ...rest),
          this.#remote(options, await this.#writer),
          {
            cacheDirectory: join(this.base, "cache"),
            importer,
          },
        );
        assert.notEqual(failsAfter, "compare", "interrupted");
        result.compared = changes.counts.localFiles;
        for await (const { path, local } of isDryRun ? [] : changes.differences()) {
          if (local?.leaf.kind === "file")
            assert.equal(sha256(fs.readFileSync(local.file)), local.leaf.digest);
          if (local !== undefined) this.tree.set(path, { leaf: local.leaf });
          else if (!isKeeping) this.tree.delete(path);
        }
        changes.close();
      },
    });
    return { ...result, fetched: result.fetched.sort() };
  }

  #remote({ brokenServer }: RunOptions, writer: string): Parameters<typeof collectChanges>[1] {
    const root = rootOfLeaves(this.tree, this.#nodes);
    const client = {
      rootOf: async (head: unknown) => head && root,
      trim: () => undefined,
      fetchNodes: async () => (digest: Digest) => loadNode(digest, (one) => this.#nodes.get(one)),
    };
    return {
      client,
      tree: "t",
      writers: () => [writer],
      warn: () => undefined,
      startReading: () => ({ update: () => undefined, stop: () => undefined }),
      trust: { network: { writers: [], faults: { f: 0 } } },
      head:
        brokenServer === undefined
          ? Promise.resolve({})
          : fetchBaseHead(new MirrorClient({ trust: castOf(), servers: [brokenServer] }), "t"),
    } as never;
  }

  async staged(): Promise<readonly string[]> {
    return [...(await scanDirectory(join(this.staging, "tree"))).keys()];
  }

  async assertInSync(): Promise<void> {
    const archive = [...(await scanDirectory(this.archive))].map(
      ([path, { leaf }]) => [path, { leaf }] as const,
    );
    assert.deepEqual(this.tree, new Map(archive));
  }
}

const hex = (algorithm: string, text: string): string =>
  createHash(algorithm).update(text).digest("hex");

test("http: published files are deleted, and fetched again only if the source or the tree changes", async (t) => {
  const mirror = new Mirror(t);
  for (const path of ["a", "d/b", "d/e/c"]) mirror.put(path, path);
  const { url } = await mirror.serve(t);
  const source = await openSource({ kind: "http", url });
  // Neither this run nor one of an earlier release deletes anything.
  await mirror.import(source, { isDryRun: true });
  assert.deepEqual(await mirror.staged(), ["a", "d/b", "d/e/c"]);
  assert.deepEqual(await mirror.import(source), { fetched: [], compared: 3 });
  assert.deepEqual(fs.readdirSync(join(mirror.staging, "tree")), []);
  assert.deepEqual(await mirror.import(source), { fetched: [], compared: 3 });

  mirror.remove("a");
  mirror.put("a/below", "a file became a directory");
  mirror.remove("d/e");
  assert.deepEqual((await mirror.import(source)).fetched, ["a/below"]);
  await mirror.assertInSync();

  mirror.tree.set("d/b", { leaf: { kind: "link", target: "by another publisher" } });
  assert.deepEqual((await mirror.import(source, { isDryRun: true })).fetched, []);
  assert.deepEqual((await mirror.import(source)).fetched, ["d/b"]);
  await mirror.assertInSync();

  await assert.rejects(mirror.import(source, { brokenServer: url }), /the newest state/);
  assert.deepEqual(await mirror.staged(), []);
});

test("http: a version that an interrupted run fetched is not published after the source went back", async (t) => {
  const mirror = new Mirror(t);
  mirror.put("a", "one");
  const source = await openSource({ kind: "http", url: (await mirror.serve(t)).url });
  await mirror.import(source);
  mirror.put("a", "another");
  await assert.rejects(mirror.import(source, { failsAfter: "compare" }), /interrupted/);
  mirror.put("a", "one");
  await mirror.import(source);
  await mirror.assertInSync();
  fs.writeFileSync(join(mirror.staging, "published.jsonl"), '["a",{"leaf":1}]\n["a');
  assert.deepEqual((await mirror.import(source)).fetched, ["a"]);
});

test("http: files that a concurrent import has published and deleted stay in the tree", async (t) => {
  const mirror = new Mirror(t);
  mirror.put("d/a", "one");
  const source = await openSource({ kind: "http", url: (await mirror.serve(t)).url });
  await mirror.import(source, { meanwhile: () => mirror.import(source) });
  await mirror.assertInSync();
});

test("apt: indices stay, and a package is known by the hash in its index", async (t) => {
  const mirror = new Mirror(t);
  const list = (text: string, fields: readonly string[]): void => {
    mirror.put("p.deb", text);
    const hashes = fields.map((field) => `${field}: ${hex(field, text)}\n`).join("");
    mirror.put(
      "Packages",
      `Package: p\nFilename: p.deb\nSize: 3\n${hashes}X: ${text === "one" ? "" : text}\n`,
    );
  };
  list("one", ["SHA1"]);
  const source = await openSource(
    { kind: "apt", url: (await mirror.serve(t)).url },
    { suites: ["./"] },
  );
  await mirror.import(source);
  assert.deepEqual(await mirror.staged(), ["Packages"]);
  assert.deepEqual((await mirror.import(source)).fetched, []);
  list("one", ["SHA256", "SHA512"]);
  assert.deepEqual((await mirror.import(source)).fetched, ["Packages"]);
  list("two", ["SHA256", "SHA512"]);
  assert.deepEqual((await mirror.import(source)).fetched, ["Packages", "p.deb"]);
  await mirror.assertInSync();
});

test("npm and pypi: a repeated import downloads no package, and keeps none", async (t) => {
  for (const [kind, below] of [
    ["npm", ""],
    ["pypi", "/simple"],
  ] as const) {
    const mirror = new Mirror(t);
    const { url } = await mirror.serve(t);
    const serve = (text: string): void => {
      mirror.put("p-1.0.0.tar.gz", text);
      const dist = { tarball: `${url}/p-1.0.0.tar.gz`, shasum: hex("sha1", text) };
      mirror.put(
        "p/index.json",
        JSON.stringify({
          name: "p",
          "dist-tags": {},
          versions: { "1.0.0": { name: "p", version: "1.0.0", dist } },
        }),
      );
      mirror.put(
        "simple/p/index.html",
        `<a href="${dist.tarball}#sha256=${hex("sha256", text)}">p-1.0.0.tar.gz</a>`,
      );
    };
    const source = await openSource({ kind, url: url + below }, { packages: ["p"] });
    const downloads: number[] = [];
    for (const text of ["one", "one", "two"]) {
      serve(text);
      downloads.push((await mirror.import(source)).fetched.length);
      assert.deepEqual([await mirror.staged(), mirror.tree.size], [[], kind === "npm" ? 2 : 3]);
    }
    assert.deepEqual(downloads, [1, 0, 1], kind);
  }
});

async function rsyncSource(t: TestContext, { base, archive }: Mirror): Promise<Source> {
  needTools("rsync");
  const config = join(base, "rsyncd.conf");
  fs.writeFileSync(config, `use chroot = no\nlog file = /dev/null\n[m]\npath = ${archive}\n`);
  const daemon = createServer({ pauseOnConnect: true }, (socket) => {
    endsWithUs(
      spawn("rsync", ["--daemon", `--config=${config}`], { stdio: [socket, socket, "ignore"] }),
    );
    socket.destroy();
  });
  await once(daemon.listen(0, "127.0.0.1"), "listening");
  t.after(() => void daemon.close());
  return openSource({
    kind: "rsync",
    url: `rsync://127.0.0.1:${(daemon.address() as AddressInfo).port}/m/`,
  });
}

test("rsync: only the reported paths are compared, unless the tree is not what the last run left", async (t) => {
  const mirror = new Mirror(t);
  for (let i = 0; i < 20; i++) mirror.put(`same/${i}`, "same");
  for (const path of ["mode", "gone/a", "file", "directory/a", "ä |\\#101"]) mirror.put(path, path);
  fs.symlinkSync("mode", join(mirror.archive, "link"));
  const source = await rsyncSource(t, mirror);
  const compared = async (options?: RunOptions): Promise<number> =>
    (await mirror.import(source, options)).compared;
  assert.equal(await compared(), 26);

  fs.chmodSync(join(mirror.archive, "mode"), 0o755);
  for (const path of ["gone", "file", "directory", "link"]) mirror.remove(path);
  for (const path of ["file/a", "directory", "ä |\\#101"]) mirror.put(path, "changed");
  fs.symlinkSync("same", join(mirror.archive, "link"));
  assert.equal(await compared(), 5);
  await mirror.assertInSync();
  assert.equal(await compared(), 0);

  for (const failsAfter of ["fetch", "compare"] as const) {
    mirror.put("same/0", failsAfter);
    await assert.rejects(compared({ failsAfter }), /interrupted/);
    assert.equal(await compared(), 25, failsAfter);
  }
  mirror.tree.delete("same/3");
  assert.equal(await compared(), 25);
  await mirror.assertInSync();

  mirror.remove("mode");
  assert.deepEqual(
    [await compared({ isKeeping: true }), await compared({ isKeeping: true })],
    [24, 0],
  );
  assert.equal(await compared(), 24);
  await mirror.assertInSync();
});

test("rsync: no change is lost if the staging directory was deleted, or changed by a concurrent import", async (t) => {
  const mirror = new Mirror(t);
  for (const path of ["d/a", "d/gone"]) mirror.put(path, path);
  const source = await rsyncSource(t, mirror);
  await mirror.import(source);
  fs.rmSync(mirror.staging, { recursive: true });
  mirror.remove("d/gone");
  await mirror.import(source);
  await mirror.assertInSync();

  const meanwhile = (): Promise<void> => {
    mirror.put("d/a", "changed");
    return assert.rejects(mirror.import(source, { failsAfter: "compare" }), /interrupted/);
  };
  await mirror.import(source, { meanwhile });
  await mirror.import(source);
  await mirror.assertInSync();
});

test("a file beyond the size limit is refused before it is read or downloaded", async (t) => {
  const mirror = new Mirror(t);
  mirror.put("huge", "");
  fs.truncateSync(join(mirror.archive, "huge"), limits.blobBytesMax + 1);
  await assert.rejects(
    mirror.import(await openSource({ kind: "dir", url: mirror.archive })),
    /huge is larger than 1 TiB/,
  );
  const server = createHttpServer(({ url }, response) => {
    if (url === "/")
      response.writeHead(200, { "content-type": "text/html" }).end('<a href="huge">');
    else response.writeHead(200, { "content-length": limits.blobBytesMax + 1 }).write("x");
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  await assert.rejects(
    mirror.import(await openSource({ kind: "http", url })),
    /huge is larger than 1 TiB/,
  );
});
