// Tier: quick
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";
import { type SignedChanges, signFiles } from "../../../src/app/shared/signatures/signed-files.ts";
import { defined, type PublicKey } from "../../../src/core/base/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { type Leaf, rulesForPath, signingRules } from "../../../src/core/mirror/index.ts";
import { ThresholdWorld } from "../../support/mirror/threshold-world.ts";
import { tier } from "../../support/scope.ts";

const key = "ab".repeat(32) as PublicKey;
const patterns = [
  "openpgp:t/*/Release",
  "openpgp,days=7:t/Release",
  "openpgp:t/*.xml",
  "signify:t/SHA256",
  "note:t/note",
  "nix:t/*.narinfo",
];
const rules = signingRules({
  publishers: [{ key, name: "k", trees: patterns.map((pattern) => `sign:${pattern}`) }],
});
const sha512 = (bytes: Uint8Array): Uint8Array => createHash("sha512").update(bytes).digest();

/** Path → content, or `->` and the target of a link. */
type Files = Readonly<Record<string, string | undefined>>;

function leafOf(text: string | undefined): Leaf | undefined {
  if (text === undefined) return undefined;
  if (text.startsWith("->")) return { kind: "link", target: text.slice(2) };
  return { kind: "file", digest: sha256(Buffer.from(text)), size: text.length, executable: false };
}

/** Signs an update of a tree. A signature is the hash of its message. */
function sign(protocol: number, update: Files, tree: Files = {}): Promise<SignedChanges> {
  const read = async (digest: string): Promise<Uint8Array> =>
    Buffer.from(
      Object.values(update).find((text = "") => sha256(Buffer.from(text)) === digest) ?? "",
    );
  return signFiles(
    Object.entries(update).map(([path, text]) => ({
      path,
      leaf: leafOf(text),
      expect: "anything",
    })),
    {
      protocol,
      rules,
      rulesOn: (path) => rulesForPath(rules, path),
      keys: new Map([[key, { name: "k", publicKey: key, createdS: 0, number: undefined }]]),
      signatureTimeS: () => 1,
      leafAt: (path) => leafOf(tree[path]),
      blobs: { read },
      hashes: {
        hash: async ({ digest }, { after }) => sha512(Buffer.concat([await read(digest), after])),
      },
      isCancelled: () => false,
      schedule: (step) => step(),
      sign: async (_, messages) => messages.map(sha512),
    },
  );
}

test("protocol version 3 signs the same bytes as the releases before version 4", async () => {
  const { changes } = await sign(3, {
    Release: "Suite: dated\nSHA256:\n",
    "a/Release": "Suite: ä \r\n-dash\n\n",
    "b/Release": "->../a/Release",
    "b/InRelease": "own",
    "repomd.xml": "<x/>",
    SHA256: `SHA256 (f) = ${"0".repeat(64)}\n`,
    note: "a\tb\n",
    "p.narinfo": `StorePath: /s/p\nNarHash: sha256:${"0".repeat(52)}\nNarSize: 1\nReferences: b a\n`,
  });
  assert.equal(
    sha256(Buffer.from(JSON.stringify(changes))),
    "e9b795f8a9bd45dae3b7fff46cbfb37acdc2bb671dff84bd2afc3495fbc02bdf",
  );
});

test("version 4 refuses a note with a control character", async () => {
  for (const note of ["a\tb\n", "a\r\n"])
    await assert.rejects(sign(4, { note }), { code: "UNSIGNABLE" });
});

test("a text that could be an OpenPGP digest is not signed", async () => {
  for (const path of ["note", "SHA256"])
    for (const protocol of [3, 4]) {
      const refused: number[] = [];
      for (let length = 1; length <= 70; length++)
        await sign(protocol, { [path]: "\n".padStart(length, "a") }).catch((error: unknown) => {
          assert.match(String(error), /could be the hash of another file/);
          refused.push(length);
        });
      assert.deepEqual(refused, protocol === 3 ? [64] : [20, 28, 32, 48, 64]);
    }
});

test("version 4 links the signatures of a link, or leaves it the publisher's", async () => {
  const cases: readonly (readonly [update: Files, tree: Files, expected: string | undefined])[] = [
    [{ "l.xml": "->f.xml", "f.xml": "x" }, {}, "->f.xml.asc"],
    [{ "l.xml": "->f.xml" }, { "f.xml": "x" }, "->f.xml.asc"],
    [{ "l.xml": "->missing.xml" }, {}, undefined],
    [{ "l.xml": "->../f.xml" }, { "f.xml": "x" }, undefined],
    [{ "l.xml": "->f", "l.xml.asc": "own" }, { "l.xml": "x" }, "own"],
    [{ "l.xml": "->f" }, { "l.xml": "->g", "l.xml.asc": "own" }, "own"],
    [{ "l.xml": "->f" }, { "l.xml": "x", "l.xml.asc": "outdated" }, undefined],
    [{ "l.xml": "->f" }, { "l.xml": "->g.xml", "l.xml.asc": "->g.xml.asc" }, undefined],
  ];
  for (const [update, tree, expected] of cases) {
    const change = (await sign(4, update, tree)).changes.find(({ path }) => path === "l.xml.asc");
    assert.deepEqual(
      change ? change.leaf : leafOf(tree["l.xml.asc"]),
      leafOf(expected),
      JSON.stringify([update, tree]),
    );
  }
});

test("rules that earlier releases cannot read are refused before version 4", tier("ci"), () => {
  for (const protocol of [3, 4]) {
    const world = new ThresholdWorld(4, 1, { protocol });
    world.change({ kind: "joint-key", name: "k" });
    world.talk();
    const publishers = [defined(world.state.thresholdKeys.get("k")?.publicKey, "a key")];
    for (const rule of ["sign:pacman:t/*", "sign:openpgp,keep:t/Release"]) {
      const events = world.change({
        kind: "grant",
        publishers,
        needs: 1,
        name: "k",
        trees: [rule],
      });
      const finished = events.find((event) => event.type === "finished");
      assert.match(
        finished?.cause ?? finished?.outcome ?? "",
        protocol === 3 ? /needs protocol version 4/ : /^published$/,
      );
    }
  }
});

test("from version 5 on, a file that is renamed to the name of its signature stays", async () => {
  const tree = { "a.xml": "text", "a.xml.asc": "signature" };
  for (const [protocol, text] of [
    [4, undefined],
    [5, "text"],
  ] as const) {
    const { changes } = await sign(protocol, { "a.xml": undefined, "a.xml.asc": "text" }, tree);
    assert.deepEqual(changes.find(({ path }) => path === "a.xml.asc")?.leaf, leafOf(text));
  }
});
