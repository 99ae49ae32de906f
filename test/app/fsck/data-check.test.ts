// Tier: ci
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { type CheckedData, checkData } from "../../../src/app/host/fsck/data-check.ts";
import { encodeRetained } from "../../../src/app/host/retention/retention.ts";
import { SnapshotFiles } from "../../../src/app/host/store/index.ts";
import { bigEndian, type Digest, Height } from "../../../src/core/base/index.ts";
import { sha256, sha256Text } from "../../../src/core/crypto/index.ts";
import {
  applyChanges,
  type Change,
  DirectoryStore,
  loadNode,
  lookup,
  MirroredSet,
  type NodeReader,
  stateKeys,
} from "../../../src/core/mirror/index.ts";
import { encodeHeightRecord } from "../../../src/core/mirror/records.ts";
import { nodeFiles } from "../../../src/io/files/index.ts";
import { openBlobStore, openStateStore } from "../../../src/io/storage/index.ts";
import { noTakedowns } from "../../support/storage/no-takedowns.ts";

const fileCount = 1200;
const pathOf = (i: number): string => `t/d${i % 40}/f${i}`;
const version = (name: string, indexes: readonly number[]): Record<string, string> =>
  Object.fromEntries(indexes.map((i) => [pathOf(i), `${name} ${i}`]));
const indexesBelow = (count: number): number[] => Array.from({ length: count }, (_, i) => i);

function nodesBelow(root: Digest, read: NodeReader): Digest[] {
  const node = loadNode(root, read);
  const below = node.kind === "inner" ? node.children : node.entries.map(({ entry }) => entry);
  return [
    root,
    ...below.flatMap((child) => (child && "root" in child ? nodesBelow(child.root, read) : [])),
  ];
}

/** The stores of a host whose height 1 has `fileCount` files in 40 directories. */
async function hostData(t: TestContext) {
  const directory = await mkdtemp(join(tmpdir(), "smalti-check-"));
  const state = await openStateStore(join(directory, "state"));
  const blobs = await openBlobStore(join(directory, "blobs"), state);
  t.after(async () => {
    await blobs.close();
    await state.close();
    await rm(directory, { recursive: true });
  });
  const written: Digest[] = [];
  const read = (root: Digest) => state.get(stateKeys.node(root));
  const directories = new DirectoryStore(read, (root, node) => {
    written.push(root);
    state.write([[stateKeys.node(root), node]]);
  });
  let [height, trees] = [0, undefined as Digest | undefined];
  /** Stores a new height. Returns the function that makes it the newest one. */
  const prepare = async (files: Record<string, string>): Promise<() => void> => {
    const contents = Object.entries(files).map(([path, text]) => {
      const bytes = Buffer.from(text);
      return { path, bytes, digest: sha256(bytes) };
    });
    await blobs.putSmall(contents);
    const changes = contents.map(({ path, bytes, digest }): Change => {
      const leaf = { kind: "file", digest, size: bytes.length, executable: false } as const;
      return { path, leaf, expect: "anything" };
    });
    const applied = applyChanges(directories, trees, changes);
    assert.ok(applied.kind === "applied");
    trees = applied.root;
    const zero = sha256Text("");
    const fields = { height: Height(++height), trees, tsMs: 0, leaf: 0, policy: zero };
    const record = encodeHeightRecord({
      ...fields,
      by: zero,
      tree: "t",
      changes: zero,
      changesBytes: 1,
    });
    return () =>
      state.write([
        [stateKeys.height(height), record],
        [stateKeys.complete, bigEndian(height, 6)],
      ]);
  };
  const publish = async (files: Record<string, string>) => (await prepare(files))();
  await publish(version("old", indexesBelow(fileCount)));
  const retain = (from: number, more: number[] = []): void =>
    state.write([[stateKeys.retainedHeights, encodeRetained({ from, more: new Set(more) })]]);
  const check = (options: Partial<CheckedData> = {}) =>
    checkData({
      takedowns: noTakedowns,
      state,
      blobs,
      holding: new MirroredSet(),
      fetch: undefined,
      snapshots: new SnapshotFiles(nodeFiles, "/nonexistent"),
      fetchPiece: undefined,
      signal: t.signal,
      onFiles: () => undefined,
      ...options,
    });
  return { state, blobs, written, prepare, publish, retain, check };
}

test("an older height costs only its differences, and content with two paths is read once", async (t) => {
  const { publish, check, written } = await hostData(t);
  for (const i of indexesBelow(10)) await publish(version("new", [i]));
  await publish({ "t/copy": "old 500" });
  const { files, directories, problems } = await check();
  assert.deepEqual([files, directories, problems], [fileCount + 10, written.length, []]);
});

test("only retained heights are checked", async (t) => {
  const { state, blobs, publish, retain, check, written } = await hostData(t);
  const top = written.at(-1) as Digest;
  await publish(version("new", [0]));
  await publish(version("newer", [0]));
  state.write([[stateKeys.node(top), undefined]]);
  await blobs.remove([sha256Text("new 0")]);
  const found = async (): Promise<string[]> => (await check()).problems.map(({ what }) => what);
  retain(3);
  assert.deepEqual(await found(), []);
  retain(3, [1]);
  assert.deepEqual(await found(), [top]);
  retain(2);
  assert.deepEqual(await found(), [sha256Text("new 0")]);
});

test("what a collection removes during the check is no damage, and hides none", async (t) => {
  const { state, blobs, prepare, retain, check, written } = await hostData(t);
  // One file changes in every directory.
  const advance = await prepare(version("new", indexesBelow(40)));
  const live = new Set(
    nodesBelow(written.at(-1) as Digest, (root) => state.get(stateKeys.node(root))),
  );
  const garbage = written.filter((root) => !live.has(root));
  const lost = indexesBelow(40).map((i) => sha256Text(`old ${40 + i}`));
  await blobs.remove(lost);
  let removal: Promise<void> | undefined;
  const collect = (): Promise<void> => {
    advance();
    retain(2);
    state.write(garbage.map((root) => [stateKeys.node(root), undefined]));
    return blobs.remove(indexesBelow(40).map((i) => sha256Text(`old ${i}`)));
  };
  const onFiles = (): void => {
    removal ??= collect();
  };
  const { problems } = await check({ onFiles });
  await removal;
  assert.deepEqual(problems.map(({ what }) => what).sort(), lost.sort());
});

test("a lost directory of the newest trees is reported after a collection dropped the walked height", async (t) => {
  const { state, prepare, retain, check, written } = await hostData(t);
  const read = (root: Digest) => state.get(stateKeys.node(root));
  const directories = new DirectoryStore(read, () => undefined);
  const roots = indexesBelow(40).map((i) => {
    const entry = lookup(directories, written.at(-1), ["t", `d${i}`]);
    return entry?.kind === "directory" ? entry.root : assert.fail();
  });
  const advance = await prepare({ "t/new": "new" });
  const collect = (): void => {
    advance();
    retain(2);
    state.write([[stateKeys.directoriesFrom, bigEndian(2, 6)]]);
    state.write(roots.map((root) => [stateKeys.node(root), undefined]));
  };
  const { problems } = await check({ onFiles: collect });
  assert.equal(problems[0]?.detail, "missing or damaged at height 2");
});

test("below the first height with all directories, a wrong node and a lost record are damage", async (t) => {
  const { state, publish, retain, check, written } = await hostData(t);
  const top = written.at(-1) as Digest;
  await publish(version("new", [0]));
  await publish(version("newer", [0]));
  retain(3, [1]);
  state.write([
    [stateKeys.directoriesFrom, bigEndian(3, 6)],
    [stateKeys.node(top), undefined],
  ]);
  const found = async (): Promise<string[]> => (await check()).problems.map(({ what }) => what);
  assert.deepEqual(await found(), []);
  state.write([
    [stateKeys.node(top), Uint8Array.of(1)],
    [stateKeys.height(2), undefined],
  ]);
  assert.deepEqual(await found(), ["2", top]);
});

test("a repair keeps a blob whose read failed without proof of damage", async (t) => {
  const { blobs, check } = await hostData(t);
  const digest = sha256Text("old 0");
  const readMany = blobs.readMany.bind(blobs);
  t.mock.method(blobs, "readMany", (all: Digest[]) => readMany(all.filter((d) => d !== digest)));
  t.mock.method(blobs, "lend", () => assert.fail("EMFILE"));
  const { problems } = await check({ fetch: async () => undefined });
  assert.deepEqual(problems, [{ kind: "file", what: digest, detail: "EMFILE", isRepaired: false }]);
  assert.ok(blobs.has(digest));
});

test("a check lets other work run, and ends when it is aborted", async (t) => {
  const { check } = await hostData(t);
  const stop = new AbortController();
  let checked = 0;
  const onFiles = (files: number): void => {
    checked = files;
    setImmediate(() => stop.abort());
  };
  await assert.rejects(check({ signal: stop.signal, onFiles }), { name: "AbortError" });
  assert.equal(checked, 256);
});
