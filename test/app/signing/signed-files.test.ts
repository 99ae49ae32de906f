// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { SimBlobStore } from "../../../sim/kernel/blob-store.ts";
import { ContentHashes } from "../../../src/app/shared/signatures/content-hashes.ts";
import { signFiles } from "../../../src/app/shared/signatures/signed-files.ts";
import type { PublicKey } from "../../../src/core/base/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import type { Change, Leaf, SignatureForm } from "../../../src/core/mirror/index.ts";
import { tier } from "../../support/scope.ts";

const key = "ab".repeat(32) as PublicKey;
const text = Buffer.from("a text\n");
const leaf: Leaf = { kind: "file", digest: sha256(text), size: text.length, executable: false };
const added = (path: string): Change => ({ path, leaf, expect: "anything" });
const deleted = (path: string): Change => ({ path, leaf: undefined, expect: "anything" });

/** Signs files with false signatures. Returns what that adds, and how many messages were signed at a time. */
async function sign(
  changes: readonly Change[],
  form: SignatureForm = "minisign",
  isThere: (path: string) => boolean = () => false,
  counts: number[] = [],
) {
  const blobs = new SimBlobStore();
  await blobs.putSmall([{ digest: sha256(text), bytes: text }]);
  let reads = 0;
  const lend: SimBlobStore["lend"] = (digest, range) => {
    reads++;
    return blobs.lend(digest, range);
  };
  const made = await signFiles(changes, {
    rulesOn: () => [{ key, name: "k", rule: { form, tree: "t", path: ["*"] } }],
    keys: new Map([[key, { name: "k", publicKey: key, createdS: 0, number: undefined }]]),
    rules: [],
    protocol: 4,
    signatureTimeS: () => 1,
    leafAt: (path) => (isThere(path) ? leaf : undefined),
    blobs,
    hashes: new ContentHashes({ lend }),
    isCancelled: () => false,
    schedule: (step: () => Promise<void>) => step(),
    sign: async (_, messages) => {
      counts.push(messages.length);
      return messages.map(() => new Uint8Array(64));
    },
  });
  return { changes: made.changes, counts, reads };
}

test("many files are signed in portions, and one content is read once", async () => {
  const files = Array.from({ length: 2500 }, (_, i) => added(`f${i}`));
  const { changes, counts, reads } = await sign(files);
  assert.equal(changes.length, 5000);
  assert.deepEqual(counts, [1000, 1000, 1000, 1000, 500, 500]);
  assert.equal(reads, 1);
});

test("a file whose signature would have too long a name is refused by name", async () => {
  const path = "a".repeat(250);
  await assert.rejects(sign([added(path)]), { code: "UNSIGNABLE", message: /a{250}.*too long/ });
});

test("deleted files take along the signatures that there are, and no others", async () => {
  const files = ["a", "b", "c"].map(deleted);
  const { changes } = await sign(files, "ssh", (path) => path === "b.sshsig");
  assert.deepEqual(
    changes.map(({ path }) => path),
    ["a", "b", "c", "b.sshsig"],
  );
});

test(
  "more signatures than an update can hold are refused before anything is signed",
  tier("ci"),
  async () => {
    const files = Array.from({ length: 600_000 }, (_, i) => added(`f${i}`));
    const counts: number[] = [];
    const signing = sign(files, "ssh", undefined, counts);
    await assert.rejects(signing, { code: "UNSIGNABLE", message: /too long together/ });
    assert.deepEqual(counts, []);
  },
);
