// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Digest, fromHex } from "../../../src/core/base/index.ts";
import { decode, decodeKeepingBom, encode } from "../../../src/core/codec/index.ts";
import {
  applyChanges,
  type Change,
  DirectoryStore,
  nodeDigest,
} from "../../../src/core/mirror/index.ts";
import { lookupInNodes } from "../../../src/core/proof/index.ts";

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

test("a proof with a trie that is deeper than the hash is refused", () => {
  const outcomes = [64, 65].map((depth) => {
    const nodes = [encode([1, Array(16).fill(null)])];
    let root = nodeDigest(nodes[0] as Uint8Array);
    while (nodes.length < depth) {
      const node = encode([1, Array(16).fill([fromHex(root), 1])]);
      nodes.push(node);
      root = nodeDigest(node);
    }
    const found = lookupInNodes(nodes, root, { path: ["a"] });
    return found.ok ? "absent" : found.error.code;
  });
  assert.deepEqual(
    outcomes,
    ["absent", "MALFORMED_SHAPE"],
    "no node is missing: clients would fetch it for ever",
  );
});

test("nodes that a stranger adds to a proof are never decoded", () => {
  const top = encode([1, Array(16).fill(null)]);
  const asked: Uint8Array[] = [];
  const isReadable = (node: Uint8Array): boolean => asked.push(node) > 0;
  assert.ok(lookupInNodes([encode("junk"), top], nodeDigest(top), { path: ["a"], isReadable }).ok);
  assert.deepEqual(asked, [top]);
});

test("text that begins with a byte order mark is read in nodes, and still refused in messages", () => {
  for (const length of [0, 20, 21, 252, 253, 70_000])
    for (const marks of ["\uFEFF", "\uFEFF\uFEFF"]) {
      const value = [marks + "x".repeat(length), 1];
      assert.deepEqual(decodeKeepingBom(encode(value)), { ok: true, value });
      assert.equal(decode(encode(value)).ok, false);
    }
  // The first bytes of a mark in the text, and the last one behind it.
  assert.equal(decodeKeepingBom(Uint8Array.of(0x82, 0x62, 0xef, 0xbb, 0xbf)).ok, false);
});
