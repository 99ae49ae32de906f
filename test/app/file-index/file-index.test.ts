// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { SimStateStore } from "../../../sim/index.ts";
import type { ChangeLists } from "../../../src/app/host/content/index.ts";
import { FileIndex } from "../../../src/app/host/file-index/index.ts";
import type { Archive } from "../../../src/app/host/store/index.ts";
import { type Digest, defined } from "../../../src/core/base/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { DirectoryStore, type Entry, lookup } from "../../../src/core/mirror/index.ts";

test("without the change lists, a large directory is indexed in bounded writes", async (t) => {
  const nodes = new Map<Digest, Uint8Array>();
  const directories = new DirectoryStore(
    (root) => nodes.get(root),
    (root, node) => nodes.set(root, node),
  );
  const directoryOf = (
    entries: readonly (readonly [string, Entry])[],
  ): Entry & { root: Digest } => ({
    kind: "directory",
    ...defined(directories.edit(undefined, new Map(entries)), "a directory has entries"),
  });
  const digest = sha256(Buffer.from("x"));
  const file: Entry = { kind: "file", digest, size: 1, executable: false };
  const files = directoryOf(Array.from({ length: 1500 }, (_, i) => [`file ${i}`, file]));
  const tree = directoryOf([["pool", files]]);
  const trees = directoryOf([
    ["a", tree],
    ["b", tree],
    ["b~s0000001", tree],
  ]).root;
  const archive = {
    directories,
    height: () => ({ trees, changes: digest }),
    entry: (_: unknown, name: string, path: readonly string[]) =>
      lookup(directories, trees, [name, ...path]),
  } as unknown as Archive;
  const lists = { read: async () => undefined } as unknown as ChangeLists;
  const state = new SimStateStore((flush) => flush());
  const writes = t.mock.method(state, "write");
  const index = new FileIndex({ state, archive, lists, isStopped: () => false, complete: () => 3 });
  assert.ok(await index.ready(60_000));
  const paths = index.findByName("file 1499").map(({ path }) => path);
  assert.deepEqual(paths.sort(), ["a/pool/file 1499", "b/pool/file 1499"]);
  for (const { arguments: parts } of writes.mock.calls)
    assert.ok(parts.flatMap((part) => [...(part as Iterable<unknown>)]).length <= 2048);
});

test("the index waits for the store, however few files each height has", async (t) => {
  const leaf = { kind: "file", digest: sha256(Buffer.of()), size: 0, executable: false } as const;
  const changes = Array.from({ length: 100 }, (_, i) => ({ path: `${i}`.padEnd(4000, "x"), leaf }));
  function* read() {
    yield 1;
    return { ok: true, value: { tree: "t", changes } };
  }
  const state = new SimStateStore((flush) => flush());
  const flushes = t.mock.method(state, "flushed");
  const index = new FileIndex({
    state,
    archive: { height: () => ({ changes: leaf.digest }) } as unknown as Archive,
    lists: { read: async () => ({ read }) } as unknown as ChangeLists,
    isStopped: () => false,
    complete: () => 25,
  });
  assert.ok(await index.ready(60_000));
  assert.equal(flushes.mock.callCount(), 2);
});
