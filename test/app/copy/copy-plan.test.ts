// Tier: quick
import assert from "node:assert/strict";
import fs, {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { type TestContext, test } from "node:test";
import * as fc from "fast-check";
import { applyPlan } from "../../../src/app/client/copy/apply-plan.ts";
import { CopyIndex } from "../../../src/app/client/copy/copy-index.ts";
import { planWholeCopy } from "../../../src/app/client/copy/copy-plan.ts";
import { copyName } from "../../../src/app/client/copy/copy-record.ts";
import { compareLocal } from "../../../src/app/client/copy/index.ts";
import { withDestination } from "../../../src/app/client/directory/index.ts";
import type { MirrorClient } from "../../../src/app/client/verify/index.ts";
import { ServerPool } from "../../../src/app/client/verify/read/server-pool.ts";
import { type Files, treesInMemory } from "../../support/trees-in-memory.ts";

/** A local copy that is updated in small batches. */
function openCopy(t: TestContext) {
  const top = mkdtempSync(join(tmpdir(), "smalti-copy-"));
  t.after(() => rmSync(top, { recursive: true }));
  const [directory, caches] = [join(top, "copy"), join(top, "caches")];
  for (const path of [directory, caches]) mkdirSync(path);
  const trees = treesInMemory();
  const pool = new ServerPool({ servers: [] });
  const client = Object.assign(trees.client, { pool }) as unknown as MirrorClient;
  const indexFile = join(caches, `index-${copyName(directory)}.v1`);
  /** Makes the index look as if it was saved so many seconds from now. */
  const dateIndex = (seconds: number): void =>
    utimesSync(indexFile, new Date(), new Date(Date.now() + 1000 * seconds));
  async function get(files: Files) {
    const root = trees.rootOf(files) ?? assert.fail();
    trees.resetCounts();
    const index = new CopyIndex(caches, directory);
    const goal = { client, root, directory, scratch: caches };
    const plan = await planWholeCopy(goal, { index, onUnreadable: assert.fail });
    try {
      const extraneous = [...plan.extraneous];
      for (const path of extraneous) rmSync(join(directory, path));
      const result = await withDestination(directory, {}, (destination) =>
        applyPlan(client, plan, { destination, index, batchEntries: 3 }),
      );
      dateIndex(60);
      const { bytes: checkedBytes, collisions, hasWork } = plan;
      const nodes = trees.client.fetched.size;
      return { ...result, extraneous, checkedBytes, collisions, hasWork, nodes };
    } finally {
      plan.close();
      index.close();
    }
  }
  async function differing(files: Files) {
    const paths: string[] = [];
    const root = trees.rootOf(files) ?? assert.fail();
    await compareLocal(client, { root, directory }, ({ path }) => paths.push(path));
    return paths;
  }
  const write = (path: string, text: string): void => {
    mkdirSync(dirname(join(directory, path)), { recursive: true });
    writeFileSync(join(directory, path), text);
  };
  return { ...trees, top, directory, caches, indexFile, dateIndex, get, differing, write };
}

/** `a-` and `a.x` sort between `a` and `a/`. */
const tree = fc
  .dictionary(
    fc
      .tuple(
        fc.array(fc.constantFrom("a", "a-", "b"), { maxLength: 2 }),
        fc.constantFrom("a.x", "a0", "c"),
      )
      .map((names) => names.flat().join("/")),
    fc.constantFrom("x", "y", ">z"),
    { minKeys: 1, maxKeys: 20, size: "max" },
  )
  .map((files) => new Map(Object.entries(files)));

test("a copy follows any series of trees, and the lists are sorted by path", async (t) => {
  const copy = openCopy(t);
  let before = new Map<string, string>();
  for (const files of await fc.sample(tree, { numRuns: 25 })) {
    const paths = [...new Set([...before.keys(), ...files.keys()])].sort();
    const changed = paths.filter((path) => before.get(path) !== files.get(path));
    assert.deepEqual(await copy.differing(files), changed);
    const got = await copy.get(files);
    const fetched = changed.filter((path) => files.get(path)?.length === 1);
    assert.deepEqual(
      [got.extraneous, got.files, got.bytes, got.checkedBytes],
      [paths.filter((path) => !files.has(path)), files.size, fetched.length, fetched.length],
    );
    assert.deepEqual(await copy.differing(files), []);
    before = files;
  }
});

const pool = Array.from({ length: 40 }, (_, i) => [`d${i % 20}/f${i}`, `${i % 10}`] as const);

test("an unchanged directory needs no node, and an unchanged file is not read", async (t) => {
  const copy = openCopy(t);
  const large = Array.from({ length: 300 }, (_, i) => [`large/${i}`, ">x"] as const);
  const files = [...pool, ...large];
  await copy.get(files);
  const { ino } = statSync(copy.indexFile);
  const same = await copy.get(files);
  assert.deepEqual([same.nodes, same.checkedBytes, same.files, same.unchanged], [0, 0, 340, 40]);
  assert.equal(statSync(copy.indexFile).ino, ino);
  const more = [...files, ["large/new", "n"] as const];
  const changed = await copy.get(more);
  assert.ok(changed.nodes <= 12, `${changed.nodes} nodes`);
  assert.deepEqual([changed.checkedBytes, (await copy.get(more)).hasWork], [1, false]);
});

test("local changes are found in directories that the tree has not changed", async (t) => {
  const copy = openCopy(t);
  const files = [...pool, ["d0/link", ">f0"] as const];
  const at = (path: string): string => join(copy.directory, path);
  copy.write("d1/f1", "1");
  utimesSync(at("d1/f1"), 1, 1);
  await copy.get(files);
  // Only the ctime tells this edit.
  for (const { ctimeMs } = statSync(at("d1/f1")); statSync(at("d1/f1")).ctimeMs === ctimeMs;)
    copy.write("d1/f1", "!");
  utimesSync(at("d1/f1"), 1, 1);
  copy.write("d2/extra/file", "!");
  for (const path of ["d0/link", "d3", "d4/f4"]) rmSync(at(path), { recursive: true });
  symlinkSync("other", at("d0/link"));
  const got = await copy.get(files);
  assert.deepEqual([got.nodes, got.bytes, got.extraneous], [0, 4, ["d2/extra/file"]]);
  assert.deepEqual(await copy.differing(files), []);
  utimesSync(copy.indexFile, 1, 1);
  assert.equal((await copy.get(files)).checkedBytes, 40, "files as new as the index are read");
});

test("a damaged index, a lost version or a former cache only costs time", async (t) => {
  const copy = openCopy(t);
  writeFileSync(join(copy.caches, `scan-${copyName(copy.directory)}.json`), "{}");
  writeFileSync(`${copy.indexFile}.${process.pid}.tmp`, "");
  await copy.get(pool);
  assert.equal(readdirSync(copy.caches).length, 1);
  const text = readFileSync(copy.indexFile, "utf8");
  for (const damaged of ["", text.slice(0, text.length / 2), text.replace('"f7"', '"g7"')]) {
    writeFileSync(copy.indexFile, damaged);
    const got = await copy.get(pool);
    assert.deepEqual([got.files, got.unchanged, got.extraneous], [40, 40, []]);
    assert.equal((await copy.get(pool)).hasWork, false);
  }
  copy.nodes.clear();
  assert.equal((await copy.get([...pool, ["new", "n"]])).checkedBytes, 1);
});

test("an index that has lost a line does not mix two directories", async (t) => {
  const copy = openCopy(t);
  const kept = [["b/f", "x"]] as const;
  await copy.get([...Array.from({ length: 40 }, (_, i) => [`a/${i}`, "x"] as const), ...kept]);
  const lines = readFileSync(copy.indexFile, "utf8").split("\n");
  writeFileSync(copy.indexFile, lines.toSpliced(2, 1).join("\n"));
  await copy.get(kept);
  assert.deepEqual(await copy.differing(kept), []);
});

test("a file that another process replaces right after its download is not taken as current", async (t) => {
  const copy = openCopy(t);
  const { renameSync: rename } = fs;
  const mocked = t.mock.method(fs, "renameSync", (from: string, to: string) => {
    rename(from, to);
    if (to !== join(copy.directory, "f")) return;
    copy.write("other", "!");
    rename(join(copy.directory, "other"), to);
  });
  syncBuiltinESMExports();
  await copy.get([["f", "x"]]).finally(() => {
    mocked.mock.restore();
    syncBuiltinESMExports();
  });
  assert.equal((await copy.get([["f", "x"]])).bytes, 1);
});

test("a plan names the paths that would collide where case is ignored", async (t) => {
  const paths = ["a/README", "a/readme", "b/X/1", "b/x/2", "c/readme"];
  const { collisions } = await openCopy(t).get(paths.map((path) => [path, "x"]));
  assert.deepEqual(collisions, { first: ["a/README", "a/readme"], count: 2 });
});

test("a long plan moves to the disk, and leaves no file", async (t) => {
  const { client, rootOf, top, directory } = openCopy(t);
  const root = rootOf(Array.from({ length: 1100 }, (_, i) => [`${i}/f`, "x"])) ?? assert.fail();
  const scratch = join(top, "scratch");
  mkdirSync(scratch);
  const options = { index: undefined, onUnreadable: assert.fail };
  const plan = await planWholeCopy({ client, root, directory, scratch }, options);
  const rows = [...plan.steps].flatMap((step) => ("part" in step ? step.part[3] : []));
  assert.deepEqual([rows.length, readdirSync(join(top, "scratch"))], [2200, []]);
  plan.close();
});

test("indices wait for the content of later batches", async (t) => {
  const copy = openCopy(t);
  const renames = t.mock.method(fs, "renameSync");
  syncBuiltinESMExports();
  t.after(() => {
    renames.mock.restore();
    syncBuiltinESMExports();
  });
  const indices = ["a/main/Packages.xz", "a/Release", "a/InRelease"];
  await copy.get(new Map([...indices.map((path) => [path, path] as const), ...pool]));
  assert.deepEqual(
    renames.mock.calls.slice(-4, -1).map((call) => call.arguments[1]),
    indices.map((path) => join(copy.directory, path)),
  );
});
