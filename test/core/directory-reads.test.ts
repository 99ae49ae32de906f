import assert from "node:assert/strict";
import { test } from "node:test";
import type { Digest } from "../../src/core/base/index.ts";
import { applyChanges, type Change, DirectoryStore } from "../../src/core/mirror/index.ts";

test("an update of a directory with a thousand entries reads each node once", () => {
  const nodes = new Map<Digest, Uint8Array>();
  const read: Digest[] = [];
  const reader = (root: Digest): Uint8Array | undefined => {
    read.push(root);
    return nodes.get(root);
  };
  const store = new DirectoryStore(reader, (root, node) => nodes.set(root, node));
  const linksTo = (target: string): Change[] =>
    Array.from({ length: 1000 }, (_, i) => ({
      path: `d/f${i}`,
      leaf: { kind: "link", target },
      expect: "anything",
    }));
  const first = applyChanges(store, undefined, linksTo("a"));
  assert.ok(first.kind === "applied");
  const before = [...nodes.keys()];
  assert.equal(applyChanges(store, first.root, linksTo("b")).kind, "applied");
  assert.deepEqual(read.toSorted(), before.toSorted());
});
