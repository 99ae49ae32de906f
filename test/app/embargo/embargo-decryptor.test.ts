// Tier: quick
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { beforeEach, describe, test } from "node:test";
import { SimBlobStore } from "../../../sim/kernel/blob-store.ts";
import { ChangeLists } from "../../../src/app/host/content/index.ts";
import { EmbargoDecryptor } from "../../../src/app/host/embargo/embargo-decryptor.ts";
import { encryptEmbargo } from "../../../src/app/shared/embargo-cipher/index.ts";
import { type Digest, Height } from "../../../src/core/base/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import {
  DirectoryStore,
  encodeChanges,
  type Leaf,
  signUpdate,
} from "../../../src/core/mirror/index.ts";
import { DiskFullError } from "../../../src/io/ports/index.ts";
import { SodiumVerifier } from "../../../src/io/signatures/index.ts";
import { realSigner } from "../../support/consensus/dag-world.ts";

const key = randomBytes(32);
const files = [300, 400_000, 5, 1_300_001, 70_000].map((size) => randomBytes(size));
const fileLeaf = (bytes: Uint8Array): Leaf => ({
  kind: "file",
  digest: sha256(bytes),
  size: bytes.length,
  executable: false,
});
const list = encodeChanges({
  tree: "t",
  baseHeight: Height(0),
  changes: files.map((bytes, i) => ({ path: `f${i}`, leaf: fileLeaf(bytes), expect: "absent" })),
});
const contents = [list, ...files];
const signer = realSigner();
const update = signUpdate(
  {
    group: sha256(key),
    publisher: signer.publicKey,
    tree: "t",
    changes: { digest: sha256(list), bytes: list.length },
    nonce: "00".repeat(16),
  },
  signer,
);

/** What a publisher seals: these contents, one after the other. */
async function sealed(): Promise<Buffer> {
  const all = contents.map((bytes) => ({ digest: sha256(bytes), size: bytes.length }));
  const pieces: Uint8Array[] = [];
  const read = async function* ({ digest }: { readonly digest: Digest }) {
    yield contents.find((bytes) => sha256(bytes) === digest) ?? Buffer.alloc(0);
  };
  for await (const piece of encryptEmbargo(key, all, read)) pieces.push(piece);
  return Buffer.concat(pieces);
}

describe("an embargo that ended", () => {
  let blobs: SimBlobStore;
  let warnings: string[];
  let retried: Promise<void>;
  beforeEach(() => {
    blobs = new SimBlobStore();
    warnings = [];
  });

  /** Opens a sealed tree with these parts. All content has a notice if `withheld` names any path. */
  async function open(
    parts: readonly Uint8Array[],
    withheld: readonly string[] = [],
    { isLate = false, tree = "t~1" } = {},
  ): Promise<void> {
    const nodes = new Map<Digest, Uint8Array>();
    const directories = new DirectoryStore(
      (root) => nodes.get(root),
      (root, node) => nodes.set(root, node),
    );
    const storeParts = () =>
      blobs.putSmall(parts.map((bytes) => ({ digest: sha256(bytes), bytes })));
    if (!isLate) await storeParts();
    const leaves = parts.map((bytes, i): readonly [string, Leaf] => [String(i), fileLeaf(bytes)]);
    const root = directories.edit(undefined, new Map(leaves))?.root ?? update.id;
    const trees = directories.edit(
      undefined,
      new Map([[tree, { kind: "directory", root, count: parts.length }]]),
    );
    const unsealer = new EmbargoDecryptor({
      blobs,
      lists: new ChangeLists(blobs),
      verifier: new SodiumVerifier(),
      takedowns: {
        isWithheldAnywhere: () => withheld.length > 0,
        isWithheld: ({ path }: { path: string }) => withheld.includes(path),
      },
      archive: { directories },
      state: { get: () => undefined },
      tasks: { run: (_: string, work: () => Promise<void>) => (retried = work().catch(work)) },
      isOpen: () => true,
      notifier: { isClosed: false, until: () => storeParts() },
      log: {
        info: () => undefined,
        warn: ({ reason }: { reason: string }) => warnings.push(reason),
      },
    } as unknown as ConstructorParameters<typeof EmbargoDecryptor>[0]);
    unsealer.decrypt({ tree, trees: trees?.root, key, updates: [update.wire] });
    await unsealer.whenDecrypted(update.id);
  }

  test("gives all its content, however it was cut into files", async () => {
    const stream = await sealed();
    await open([stream.subarray(0, 500), stream.subarray(500, 900_001), stream.subarray(900_001)]);
    assert.deepEqual(warnings, []);
    for (const bytes of contents)
      assert.ok(Buffer.from(await blobs.read(sha256(bytes))).equals(bytes));
  });

  test("gives no file that is taken down at its path, and those that are taken down elsewhere", async () => {
    await open([await sealed()], ["f0", "f3"]);
    assert.deepEqual(
      contents.map((bytes) => blobs.has(sha256(bytes))),
      [true, false, true, true, false, true],
    );
  });

  test("that ends within a large file leaves no partial file", async (t) => {
    const removals = t.mock.method(blobs, "removePartial");
    const stream = await sealed();
    await open([stream.subarray(0, stream.length - 70_000 - 2)]);
    assert.equal(removals.mock.calls.at(-1)?.arguments[0].digest, sha256(files[3] as Buffer));
  });

  test("shares no partial file with another one that has the same large file", async (t) => {
    const puts = t.mock.method(blobs, "putLarge");
    for (const tree of ["t~1", "t~2"]) await open([await sealed()], [], { tree });
    assert.equal(new Set(puts.mock.calls.map(({ arguments: [blob] }) => blob.by)).size, 2);
  });

  test("that announces more than its ciphertext holds reserves no space for it", async (t) => {
    const puts = t.mock.method(blobs, "putLarge");
    await open([(await sealed()).subarray(0, 1000)]);
    assert.match(warnings.join(), /is truncated/);
    assert.equal(puts.mock.callCount(), 0);
  });

  test("before its ciphertext arrived is decrypted once that is there", async () => {
    await open([await sealed()], [], { isLate: true });
    await retried;
    assert.ok(contents.every((bytes) => blobs.has(sha256(bytes))));
  });

  test("that finds the disk full is decrypted later", async (t) => {
    const full = (): Promise<never> => Promise.reject(new DiskFullError("the disk is full"));
    t.mock.method(blobs, "putLarge", full, { times: 1 });
    await open([await sealed()]);
    await retried;
    assert.ok(contents.every((bytes) => blobs.has(sha256(bytes))));
  });

  test("that ends too early, or names a file twice, gives what was right until there", async () => {
    const stream = await sealed();
    await open([stream.subarray(0, 1_000_000)]);
    assert.match(warnings.join(), /is truncated/);
    assert.ok(blobs.has(sha256(files[1] ?? key)) && !blobs.has(sha256(files[3] ?? key)));
    const half = stream.subarray(0, 900_000);
    await open([half, half]);
    assert.match(warnings.join(), /the same file twice/);
  });
});
