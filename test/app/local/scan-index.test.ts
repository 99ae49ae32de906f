// Tier: quick
import assert from "node:assert/strict";
import fs from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, resolve } from "node:path";
import { type TestContext, test } from "node:test";
import { Spool, scanDirectory } from "../../../src/app/client/local/index.ts";
import { rootOfLeaves } from "../../../src/app/client/local/local-root.ts";
import { SortedSpool } from "../../../src/app/client/local/spool.ts";
import type { NodeClient } from "../../../src/app/client/publish/compare-tries.ts";
import {
  compareIndex,
  compareListed,
  indexDirectory,
  type ListedPath,
  type OrderedDifference,
  PathSet,
  ScanFiles,
  scanListed,
} from "../../../src/app/client/publish/index.ts";
import { findRenamedBases, renamedBases } from "../../../src/app/shared/delta/index.ts";
import { compareText, type Digest, Prng } from "../../../src/core/base/index.ts";
import { sha256Text } from "../../../src/core/crypto/index.ts";
import {
  applyChanges,
  type Difference,
  DirectoryStore,
  differences,
  type Leaf,
  loadNode,
} from "../../../src/core/mirror/index.ts";
import { tier } from "../../support/scope.ts";

/** A directory, its caches, and a server that has every tree that the directory has been. */
class Site {
  readonly root: string;
  readonly caches: string;
  readonly nodes = new Map<Digest, Uint8Array>();
  readonly store = new DirectoryStore(
    (root) => this.nodes.get(root),
    (root, node) => this.nodes.set(root, node),
  );
  /** The number of nodes in each request. */
  requests: number[] = [];
  readonly client: NodeClient = {
    trim: () => undefined,
    fetchNodes: async (digests) => {
      const wanted = new Set(digests);
      if (wanted.size > 0) this.requests.push(wanted.size);
      return (digest) =>
        loadNode(digest, (root) => (wanted.has(root) ? this.nodes.get(root) : undefined));
    },
  };

  /** The clock. At first it is so far ahead that every file counts as old. */
  nowMs = Date.now() + 3_600_000;

  constructor(t: TestContext) {
    const base = fs.realpathSync(fs.mkdtempSync(join(tmpdir(), "smalti-index-")));
    t.after(() => fs.rmSync(base, { recursive: true }));
    [this.root, this.caches] = [join(base, "tree"), join(base, "cache")];
    fs.mkdirSync(this.root);
    t.mock.method(Date, "now", () => this.nowMs);
  }

  /** Writes a file, and removes what is in its way. */
  put(path: string, text: string | Uint8Array = path): void {
    for (let above = path; above !== "."; above = dirname(above))
      if (above === path || !this.#isDirectory(above)) this.remove(above);
    fs.mkdirSync(dirname(join(this.root, path)), { recursive: true });
    fs.writeFileSync(join(this.root, path), text);
  }

  #isDirectory(path: string): boolean {
    return (
      fs.existsSync(join(this.root, path)) && fs.lstatSync(join(this.root, path)).isDirectory()
    );
  }

  remove(path: string): void {
    if (this.#isDirectory(dirname(path)))
      fs.rmSync(join(this.root, path), { recursive: true, force: true });
  }

  /** The root of the directory, by the scan that holds everything in memory. */
  async publish(): Promise<Digest | undefined> {
    return rootOfLeaves(await scanDirectory(this.root), this.nodes);
  }

  async scan(tree?: Digest, options: Partial<Parameters<typeof indexDirectory>[2]> = {}) {
    const files = new ScanFiles(this.caches, this.root);
    this.requests = [];
    try {
      const quiet = { onOmitted: () => undefined, onEmptyDirectory: () => undefined };
      const count = await indexDirectory(this.root, files, { ...quiet, ...options });
      const { current, previous } = files;
      const found = await collect(compareIndex(tree, { client: this.client, current, previous }));
      return { root: current.top?.root, count, found };
    } finally {
      files.close();
    }
  }

  cacheFiles(): readonly string[] {
    return fs.readdirSync(this.caches).map((name) => join(this.caches, name));
  }

  /** Gives a file another digest in all caches. A scan that reports this digest has not read the file. */
  falsify(text: string): void {
    for (const file of this.cacheFiles())
      fs.writeFileSync(
        file,
        fs.readFileSync(file, "utf8").replaceAll(sha256Text(text), falseDigest),
      );
  }

  /** Returns the paths that a scan takes from falsified caches. */
  async believed(options: Parameters<Site["scan"]>[1] = {}): Promise<readonly string[]> {
    const { found } = await this.scan(undefined, options);
    return found.flatMap(({ path, after }) =>
      after?.kind === "file" && after.digest === falseDigest ? path : [],
    );
  }

  /** Checks that the differences are those of two trees, and that each of them applies after the earlier ones. */
  check(found: readonly OrderedDifference[], roots: Parameters<typeof differences>[1]): void {
    const sorted = (list: Iterable<Difference>): Difference[] =>
      [...list]
        .map(({ path, before, after }) => ({ path, before, after }))
        .sort((a, b) => compareText(a.path, b.path));
    assert.deepEqual(sorted(found), sorted(differences(this.store, roots)));
    const added = found.filter(({ after }) => after !== undefined);
    for (const one of found.filter(({ after }) => after === undefined)) {
      const needing = added.filter(
        ({ path }) => path.startsWith(`${one.path}/`) || one.path.startsWith(`${path}/`),
      );
      assert.equal(one.isReplaced, needing.length > 0, one.path);
      for (const addition of needing)
        assert.ok(found.indexOf(one) < found.indexOf(addition), one.path);
    }
    assert.ok(added.every(({ isReplaced }) => !isReplaced));
    const half = found
      .slice(0, found.length >> 1)
      .map(({ path, after }) => ({ path, leaf: after, expect: "anything" }) as const);
    assert.equal(applyChanges(this.store, roots.before, half).kind, "applied");
  }
}

const falseDigest = sha256Text("never in a file");

async function collect<T>(batches: AsyncIterable<readonly T[]>): Promise<readonly T[]> {
  const all: T[] = [];
  for await (const batch of batches) all.push(...batch);
  return all;
}

const range = (count: number): number[] => Array.from({ length: count }, (_, i) => i);

/** Changes a few paths, often between file and directory. Now and then a directory passes the size of one block. */
function changeSome(site: Site, random: Prng, run: number): void {
  const name = (): string => ["a", "a.b", "b", "c"][random.below(4)] ?? "";
  for (let i = random.below(6); i > 0; i--) {
    const path = range(1 + random.below(3))
      .map(name)
      .join("/");
    const action = random.below(5);
    if (action === 0) site.remove(path);
    else site.put(path, "x".repeat(run));
    if (action !== 1) continue;
    site.remove(path);
    fs.symlinkSync(`nowhere${run}`, join(site.root, path));
  }
  wideChanges[run % 12]?.(site);
}

const times = (count: number, work: (i: number) => void): void => range(count).forEach(work);

const wideChanges: Readonly<Record<number, (site: Site) => void>> = {
  2: (site) => times(250, (i) => site.put(`wide/${i}`)),
  4: (site) => times(30, (i) => site.put(`wide/more${i}/file`)),
  6: (site) => site.put("wide/7", "changed"),
  8: (site) => times(30, (i) => site.remove(`wide/more${i}/file`)),
  9: (site) =>
    times(245, (i) => {
      site.remove(`wide/${i}`);
      fs.mkdirSync(join(site.root, `wide/${i}`));
    }),
  10: (site) => site.put("wide"),
};

test(
  "an index has the root of its tree, and the differences to any other, removals first",
  tier("ci"),
  async (t) => {
    const [site, random] = [new Site(t), new Prng(7)];
    const roots: (Digest | undefined)[] = [undefined];
    let replaced = 0;
    for (const run of range(24)) {
      changeSome(site, random, run);
      const [before, after] = [roots.at(-1), await site.publish()];
      const { root, found } = await site.scan(before);
      assert.equal(root, after, `run ${run}`);
      assert.deepEqual(site.requests, [], "the last scan knows the tree");
      site.check(found, { before, after });
      for (const other of [before, roots[random.below(roots.length)]])
        site.check((await site.scan(other)).found, { before: other, after });
      replaced += found.filter(({ isReplaced }) => isReplaced).length;
      roots.push(after);
    }
    assert.ok(replaced > 10);
    assert.equal(site.cacheFiles().length, 1);
  },
);

test("a list of all changed paths gives the differences of a walk", tier("ci"), async (t) => {
  const [site, random] = [new Site(t), new Prng(11)];
  let before: Digest | undefined;
  for (const run of range(40)) {
    changeSome(site, random, run < 12 ? run : 12 * run + 1);
    const after = await site.publish();
    const [paths, listed] = [new PathSet(), new Spool<ListedPath>()];
    for (const { path } of differences(site.store, { before, after })) {
      paths.add(path);
      if (path.includes("/") && random.below(2) === 0) paths.add(dirname(path));
    }
    await scanListed(site.root, paths, { into: listed });
    const found = await collect(
      compareListed(listed, { client: site.client, root: before, onUnknown: assert.fail }),
    );
    site.check(found, { before, after });
    before = after;
  }
});

test("one change in a wide directory fetches a few nodes, one request for each level", async (t) => {
  const site = new Site(t);
  for (const i of range(600)) site.put(`wide/${i}`);
  const before = await site.publish();
  site.put("wide/5", "changed");
  const { found, count } = await site.scan(before);
  assert.deepEqual([found.map(({ path }) => path), count], [["wide/5"], 600]);
  assert.deepEqual(site.requests.slice(0, 4), [1, 1, 1, 1]);
  assert.ok(site.requests.length === 5 && (site.requests[4] ?? 0) <= 16, `${site.requests}`);
});

test("a file is not read again when its directory splits or shrinks, but after a change, or on request", async (t) => {
  const site = new Site(t);
  site.put("d/kept");
  await site.scan();
  site.falsify("d/kept");
  for (const i of range(300)) site.put(`d/${i}`);
  assert.deepEqual(await site.believed(), ["d/kept"]);
  for (const i of range(300)) site.remove(`d/${i}`);
  assert.deepEqual(await site.believed(), ["d/kept"]);
  assert.deepEqual(await site.believed({ isChecksum: true }), []);
  site.falsify("d/kept");
  fs.chmodSync(join(site.root, "d/kept"), 0o755);
  fs.utimesSync(join(site.root, "d/kept"), 1, 1);
  assert.deepEqual(await site.believed(), []);
});

test("a file that was modified just before a scan is read again", async (t) => {
  const site = new Site(t);
  site.put("fresh");
  site.nowMs = fs.statSync(join(site.root, "fresh")).ctimeMs + 1000;
  await site.scan();
  site.falsify("fresh");
  assert.deepEqual(await site.believed(), []);
});

test("a scan resumes after a kill, and after a second, earlier interruption", async (t) => {
  const site = new Site(t);
  for (const i of range(9)) site.put(`d${i % 3}/e/${i}`, "same");
  const killed = join(dirname(site.root), "killed");
  const copyAtFifth = (done: number): void => {
    if (done === 5) fs.cpSync(site.caches, killed, { recursive: true });
  };
  await site.scan(undefined, { saveEveryMs: 0, onFile: copyAtFifth });
  fs.rmSync(site.caches, { recursive: true });
  fs.renameSync(killed, site.caches);
  await assert.rejects(
    site.scan(undefined, { onFile: () => assert.fail("interrupted") }),
    /interrupted/,
  );
  site.falsify("same");
  assert.deepEqual(await site.believed(), ["d0/e/0", "d0/e/3", "d0/e/6", "d1/e/1"]);
  assert.match(site.cacheFiles().join(), /^[^,]*\.index$/);
});

test("large files in many directories are hashed while the walk goes on", async (t) => {
  const site = new Site(t);
  for (const i of range(10)) site.put(`d${i}/large`, Buffer.alloc(1024 * 1024 + 1, i));
  assert.equal((await site.scan()).root, await site.publish());
});

test("a damaged index only costs time", async (t) => {
  const site = new Site(t);
  for (const i of range(12)) site.put(`d${i % 4}/${i}`);
  const before = await site.publish();
  await site.scan();
  const [file = ""] = site.cacheFiles();
  const bytes = fs.readFileSync(file);
  site.remove("d1");
  site.put("d2/new");
  const after = await site.publish();
  for (let at = 0; at < bytes.length; at += 150)
    for (const damaged of [
      bytes.subarray(0, at),
      Buffer.from(bytes).fill(0, at, Math.min(bytes.length, at + 20)),
    ]) {
      fs.writeFileSync(file, damaged);
      site.check((await site.scan(before)).found, { before, after });
    }
});

test("the JSON cache of an earlier release is removed", async (t) => {
  const site = new Site(t);
  site.put("old");
  await site.believed();
  const [index = ""] = site.cacheFiles();
  fs.writeFileSync(resolve(site.caches, index.replace(/index$/, "json")), "{}");
  await site.believed();
  assert.deepEqual(site.cacheFiles(), [index]);
});

test("a sorted spool yields each string once, each time", () => {
  const random = new Prng(3);
  const items = range(9000).map(() => `${random.below(5000)}`);
  const spool = new SortedSpool(1500);
  for (const item of items) spool.add(item);
  const expected = [...new Set(items)].sort();
  assert.deepEqual([[...spool], [...spool]], [expected, expected]);
  spool.close();
});

test("the bases of renamed files are the same from a stream as from a list", async () => {
  const file = (text: string): Leaf => ({
    kind: "file",
    digest: sha256Text(text),
    size: 2 ** 23,
    executable: false,
  });
  const tree = ["kept-1", "moved-3", "twice-1", "twice-3"];
  const added = ["kept-2", "moved-9", "twice-9", "new-2"].map((path) => ({
    path,
    before: undefined,
    after: file(path),
  }));
  const removed = tree.slice(1).map((path) => ({ path, before: file(path), after: undefined }));
  const inTree = (path: string): Digest | undefined =>
    tree.includes(path) ? sha256Text(path) : undefined;
  for (const isDeleting of [true, false]) {
    const changes = [...added, ...(isDeleting ? removed : [])].map(
      ({ path, after }) => ({ path, leaf: after, expect: "anything" }) as const,
    );
    const bases = await findRenamedBases([...added, ...removed], {
      isDeleting,
      lookUp: async () => inTree,
    });
    assert.deepEqual(bases, renamedBases(changes, inTree));
    assert.equal(bases.size, isDeleting ? 2 : 1);
  }
});
