// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Digest, Prng } from "../../../src/core/base/index.ts";
import {
  applyChanges,
  DirectoryStore,
  lookup,
  PathCursor,
} from "../../../src/core/mirror/index.ts";

const nodes = new Map<Digest, Uint8Array>();
let reads = 0;
const store = new DirectoryStore(
  (root) => {
    reads++;
    return nodes.get(root);
  },
  (root, node) => nodes.set(root, node),
);

function treeOf(paths: readonly string[]): Digest | undefined {
  const changes = paths.map(
    (path) => ({ path, leaf: { kind: "link", target: path }, expect: "anything" }) as const,
  );
  const applied = applyChanges(store, undefined, changes);
  return applied.kind === "applied" ? applied.root : assert.fail();
}

test("paths in one deep directory cost one read each", () => {
  const names = Array<string>(100).fill("d");
  const [root, cursor] = [treeOf([`${names.join("/")}/7`]), new PathCursor(store)];
  reads = 0;
  const found = Array.from({ length: 50 }, (_, i) => cursor.lookup(root, [...names, `${i}`]));
  assert.deepEqual([found.findIndex(Boolean), reads], [7, 150]);
});

test("a cursor finds what a single lookup does, in any order of paths and trees", () => {
  const random = new Prng(1);
  const roots = [treeOf(["a/a/a", "a/b", "b/a/b"]), treeOf(["a/a/b", "b"]), undefined];
  const cursor = new PathCursor(store);
  for (let i = 0; i < 2000; i++) {
    const root = roots[random.below(3)];
    const names = Array.from({ length: 1 + random.below(4) }, () => "ab".charAt(random.below(2)));
    assert.deepEqual(cursor.lookup(root, names), lookup(store, root, names));
  }
});
