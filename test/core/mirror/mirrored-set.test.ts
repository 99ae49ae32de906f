// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import type { Digest } from "../../../src/core/base/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import {
  applyChanges,
  DirectoryStore,
  MirroredSet,
  type NodeReader,
  walkChanges,
} from "../../../src/core/mirror/index.ts";

test("a host holds all of a path, a part of it, or nothing", () => {
  const holding = new MirroredSet(["debian", "npm-*", "data/2026/may"]);
  for (const [tree, path, part] of [
    ["debian", "", "all"],
    ["debian", "dists/x", "all"],
    ["debian2", "", "none"],
    ["npm-a", "b", "all"],
    ["data", "", "part"],
    ["data", "2026", "part"],
    ["data", "2026/may", "all"],
    ["data", "2026/may/1", "all"],
    ["data", "2026/mayor", "none"],
    ["data", "2025", "none"],
  ] as const)
    assert.equal(holding.coverage(tree, path), part, `${tree}/${path}`);
  assert.equal(new MirroredSet().coverage("any", "thing"), "all");
});

const name = fc.constantFrom("a", "b", "c", "d");
const path = fc.array(name, { minLength: 2, maxLength: 4 }).map((names) => names.join("/"));

/** Digests of the files that a walk visits. Equal paths in two trees have equal content. */
function walked(files: readonly string[], holding: MirroredSet): ReadonlySet<Digest> {
  const nodes = new Map<string, Uint8Array>();
  const read: NodeReader = (root) => nodes.get(root);
  const store = new DirectoryStore(read, (root, node) => void nodes.set(root, node));
  const changes = files.toSorted().map((one) => ({
    path: one,
    leaf: { kind: "file" as const, digest: contentOf(one), size: 1, executable: false },
    expect: "absent" as const,
  }));
  const made = applyChanges(store, undefined, changes);
  assert.ok(made.kind !== "conflict");
  const met = new Set<Digest>();
  for (const one of walkChanges(read, made.root, { holding }))
    if (one.kind === "leaf" && one.leaf.kind === "file") met.add(one.leaf.digest);
  return met;
}

const contentOf = (file: string): Digest => sha256(Buffer.from(file.slice(2)));

test("a directory held in part in one tree is still visited as a whole in another", () => {
  const files = ["a", "b"].flatMap((tree) => ["x/1", "y/2"].map((path) => `${tree}/${path}`));
  for (const patterns of [
    ["a/x", "b"],
    ["a", "b/x"],
  ])
    assert.equal(walked(files, new MirroredSet(patterns)).size, 2, patterns.join());
});

test("property: a walk visits exactly the held files", async () => {
  await fc.assert(
    fc.property(
      fc.uniqueArray(path, { maxLength: 25 }),
      fc.array(fc.array(name, { minLength: 1, maxLength: 3 }), { maxLength: 3 }),
      (paths, patterns) => {
        // No path is both a file and a directory.
        const files = paths.filter((one) => !paths.some((other) => other.startsWith(`${one}/`)));
        const holding = new MirroredSet(patterns.map((names) => names.join("/")));
        const held = files.filter((one) => holding.has(one.slice(0, 1), one.slice(2)));
        assert.deepEqual(walked(files, holding), new Set(held.map(contentOf)));
      },
    ),
  );
});
