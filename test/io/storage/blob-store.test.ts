// Tier: quick, own-process
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import {
  type FileHandle,
  mkdtemp,
  open,
  readdir,
  readFile,
  rm,
  stat,
  truncate,
  utimes,
  writeFile,
} from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, test } from "node:test";
import { type Digest, limits } from "../../../src/core/base/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { BlobError, type Bucket } from "../../../src/io/ports/index.ts";
import {
  type FileBlobStore,
  type LmdbStateStore,
  openBlobStore,
  openStateStore,
  SeedStore,
} from "../../../src/io/storage/index.ts";
import { flipByte } from "../../support/consensus/signed-blocks.ts";
import { onLinux } from "../../support/scope.ts";
import { contentNames, largePath } from "../../support/storage/large-files.ts";

const small = Buffer.from("a small blob");
const large = Buffer.alloc(700_000, "large ");
const digestOf = (bytes: Uint8Array): Digest => sha256(bytes);

async function* pieces(bytes: Uint8Array, size = 65_536): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < bytes.length; at += size) yield bytes.subarray(at, at + size);
}

const isCode =
  (code: BlobError["code"]) =>
  (error: unknown): boolean =>
    error instanceof BlobError && error.code === code;

describe("blob store", () => {
  let directory: string;
  let index: LmdbStateStore;
  let store: FileBlobStore;

  const openAll = async (): Promise<void> => {
    index = await openStateStore(join(directory, "state"));
    store = await openBlobStore(join(directory, "blobs"), index);
  };
  const closeAll = async (): Promise<void> => {
    await store.close();
    await index.close();
  };
  const putSmall = (bytes: Uint8Array): Promise<void> =>
    store.putSmall([{ digest: digestOf(bytes), bytes }]);
  const putLarge = (offset = 0, bytes: Uint8Array = large): Promise<boolean> =>
    store.putLarge({ digest: digestOf(large), size: large.length, offset }, pieces(bytes));
  const largeFile = (suffix = ""): string => largePath(directory, `${digestOf(large)}${suffix}`);

  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), "smalti-blobs-"));
    await openAll();
  });
  afterEach(async () => {
    await closeAll();
    await rm(directory, { recursive: true, force: true });
  });

  test("blobs are read back whole and in ranges, also after reopening", async () => {
    await putSmall(small);
    assert.equal(await putLarge(), true);
    for (const turn of [1, 2]) {
      assert.deepEqual(Buffer.from(await store.read(digestOf(small))), small, `turn ${turn}`);
      assert.deepEqual(Buffer.from(await store.read(digestOf(large))), large);
      const parts: Uint8Array[] = [];
      for await (const part of store.stream(digestOf(large), 262_100, 524_300)) parts.push(part);
      assert.deepEqual(Buffer.concat(parts), large.subarray(262_100, 524_300));
      await closeAll();
      await openAll();
    }
  });

  test("a borrowed buffer stays intact until the second next one is read", async () => {
    await putSmall(small);
    // Seven chunks, read in two stretches, the second of three chunks.
    const long = Buffer.from(
      Array.from({ length: 1_800_000 }, (_, i) => (i * 37 + (i >> 8)) % 251),
    );
    await store.putLarge({ digest: digestOf(long), size: long.length, offset: 0 }, pieces(long));
    for (const [start, end] of [
      [0, long.length],
      [262_100, 1_500_000],
      [1_799_999, 1_800_000],
      [5, 5],
    ] as const) {
      let [at, before]: [number, Uint8Array] = [start, new Uint8Array(0)];
      const buffers = new Set<ArrayBufferLike>();
      for await (const piece of store.lend(digestOf(long), { start, end })) {
        assert.ok(long.subarray(at - before.length, at).equals(before), "the previous piece");
        assert.deepEqual(Buffer.from(piece), long.subarray(at, at + piece.length));
        before = piece;
        at += piece.length;
        buffers.add(piece.buffer);
      }
      assert.equal(at, end);
      assert.ok(buffers.size <= 2);
    }
    for await (const piece of store.lend(digestOf(small), { start: 2, end: 7 }))
      assert.deepEqual(Buffer.from(piece), small.subarray(2, 7));
  });

  test("a slice is verified when it is read, also after its chunk was", async () => {
    const digest = digestOf(large);
    await store.putLarge({ digest, size: large.length, offset: 0 }, pieces(large));
    const slices = store.lend(digest, { start: 0, end: large.length, room: Buffer.alloc(1000) });
    assert.deepEqual((await slices.next()).value, large.subarray(0, 1000));
    await writeFile(largePath(directory, digest), Buffer.from(large).fill(0, 1500, 1501));
    await assert.rejects(slices.next(), isCode("BLOB_CORRUPT"));
  });

  test("a failed early sync fails the write, although the last one would succeed", async (t) => {
    const handle = await open(directory);
    const failure = Object.assign(new Error("EIO"), { code: "EIO", syscall: "fdatasync" });
    t.mock.method(Object.getPrototypeOf(handle), "datasync", () => Promise.reject(failure), {
      times: 1,
    });
    await handle.close();
    const long = Buffer.alloc(40_000_000, 1);
    const blob = { digest: digestOf(long), size: long.length, offset: 0 };
    await assert.rejects(store.putLarge(blob, pieces(long)), { code: "STORAGE_WRITE_FAILED" });
    assert.deepEqual([store.has(blob.digest), await store.partialSize(blob.digest)], [false, 0]);
  });

  test("a resumed transfer writes its prefix again, whose sync may have failed", async (t) => {
    const blob = { digest: digestOf(large), size: large.length, offset: 0 };
    await store.putLarge(blob, pieces(large.subarray(0, 1000)));
    const handle = await open(directory);
    const writes = t.mock.method(Object.getPrototypeOf(handle), "writev");
    await handle.close();
    assert.ok(await store.putLarge({ ...blob, offset: 1000 }, pieces(large.subarray(1000))));
    assert.deepEqual(
      writes.mock.calls.slice(0, 2).map((call: { arguments: unknown[] }) => call.arguments[1]),
      [0, 1000],
    );
  });

  test("a seed is adopted without a write, so that a reflink stays one", async (t) => {
    const blob = { digest: digestOf(large), size: large.length };
    const seeds = new SeedStore(directory);
    await writeFile(join(directory, "copy"), large);
    await seeds.add(join(directory, "copy"), blob);
    const handle = await open(directory);
    const writes = t.mock.method(Object.getPrototypeOf(handle), "writev");
    await handle.close();
    await seeds.moveInto(store, [blob]);
    assert.deepEqual([store.has(blob.digest), writes.mock.callCount()], [true, 0]);
  });

  test("hostile file names in a bucket touch nothing outside the store's directory", async () => {
    const outside = join(directory, "outside");
    await writeFile(outside, "mine");
    const bucket: Bucket = {
      where: "a hostile service",
      put: async () => undefined,
      get: async (name, start, end) =>
        name === "owner" ? undefined : Buffer.alloc(end - start, "x"),
      remove: async () => undefined,
      async *list() {
        for (const name of [
          "packs/../../outside",
          "../outside",
          "packs/00000000.log/../../../outside",
        ])
          yield { name, bytes: 4 };
      },
      close: () => undefined,
    };
    const fresh = await openStateStore(join(directory, "fresh"));
    const other = await openBlobStore(join(directory, "blobs2"), fresh, { bucket });
    await other.close();
    await fresh.close();
    assert.equal(await readFile(outside, "utf8"), "mine");
  });

  test("storing the same blob again takes no space", async () => {
    await putSmall(small);
    const packs = join(directory, "blobs", "packs", "00000000.log");
    const { size } = await stat(packs);
    await putSmall(small);
    await store.putSmall([small, small].map((bytes) => ({ digest: digestOf(bytes), bytes })));
    assert.equal((await stat(packs)).size, size);
  });

  test("bytes that do not match their digest are refused and leave nothing behind", async () => {
    const wrong = { digest: digestOf(Buffer.from("other")), bytes: small };
    await assert.rejects(store.putSmall([wrong]), isCode("BLOB_CORRUPT"));
    const changed = Buffer.from(large);
    changed.writeUInt8(1, 300_000);
    await assert.rejects(putLarge(0, changed), isCode("BLOB_CORRUPT"));
    assert.equal(store.has(digestOf(large)), false);
    assert.equal(await store.partialSize(digestOf(large)), 0);
    await assert.rejects(putLarge(0, Buffer.concat([large, small])), isCode("BLOB_CORRUPT"));
    assert.equal(await putLarge(), true);
  });

  test("an interrupted upload continues where it stopped", async () => {
    assert.equal(await putLarge(0, large.subarray(0, 300_001)), false);
    await closeAll();
    await openAll();
    assert.equal(await store.partialSize(digestOf(large)), 300_001);
    await assert.rejects(putLarge(300_002, large.subarray(300_002)), isCode("BLOB_MISSING"));
    assert.equal(await putLarge(300_001, large.subarray(300_001)), true);
    assert.deepEqual(Buffer.from(await store.read(digestOf(large))), large);
  });

  test("damage is detected before a wrong byte is returned, and can be repaired", async () => {
    for (const damage of ["chunk", "outboard", "missing", "cut"]) {
      assert.equal(await putLarge(), true);
      if (damage === "chunk") await flipByte(largeFile(), 400_000, 8);
      else if (damage === "outboard") await flipByte(largeFile(".chunks"), 33, 8);
      else if (damage === "missing") await rm(largeFile());
      else await truncate(largeFile(), 2 * limits.blobChunkBytes);
      await assert.rejects(store.read(digestOf(large)), isCode("BLOB_CORRUPT"), damage);
      assert.equal(store.has(digestOf(large)), false, damage);
    }
    await putSmall(small);
    await flipByte(join(directory, "blobs", "packs", "00000000.log"), 12, 8);
    await assert.rejects(store.read(digestOf(small)), isCode("BLOB_CORRUPT"));
    assert.equal(store.has(digestOf(small)), false);
    await putSmall(small);
    assert.deepEqual(Buffer.from(await store.read(digestOf(small))), small);
  });

  test("after the loss of the index, every durable blob is found again", async () => {
    await putSmall(small);
    assert.equal(await putLarge(), true);
    await closeAll();
    await rm(join(directory, "state"), { recursive: true });
    await openAll();
    assert.equal(store.has(digestOf(small)), true, "small");
    assert.equal(store.has(digestOf(large)), true, "large");
  });

  test("a blob is not forgotten because file handles run out", onLinux, async () => {
    assert.equal(await putLarge(), true);
    const pid = String(process.pid);
    const limit = execFileSync("prlimit", ["--pid", pid, "--nofile", "--raw", "--noheadings"]);
    const [, soft = "1024", hard = "1024"] = /NOFILE.*?(\d+)\s+(\d+)/.exec(limit.toString()) ?? [];
    execFileSync("prlimit", ["--pid", pid, `--nofile=200:${hard}`]);
    const handles: FileHandle[] = [];
    try {
      for (;;) handles.push(await open("/dev/null"));
    } catch {
      await assert.rejects(store.read(digestOf(large)), "a read succeeded without file handles");
    } finally {
      for (const handle of handles) await handle.close();
      execFileSync("prlimit", ["--pid", pid, `--nofile=${soft}:${hard}`]);
    }
    assert.equal(store.has(digestOf(large)), true);
  });

  test("an abandoned upload does not block other uploads of the same blob", async () => {
    const digest = digestOf(large);
    const by = (name: string, offset: number, bytes: Uint8Array): Promise<boolean> =>
      store.putLarge({ digest, size: large.length, offset, by: name }, pieces(bytes));
    let leave = (): void => undefined;
    const stalled = store.putLarge(
      { digest, size: large.length, offset: 0, by: "mallory" },
      (async function* () {
        yield Buffer.from("rubbish");
        await new Promise<void>((done) => {
          leave = done;
        });
      })(),
    );
    assert.equal(await by("alice", 0, large.subarray(0, 300_001)), false);
    assert.equal(await store.partialSize(digest, "alice"), 300_001);
    assert.equal(
      await store.partialSize(digest),
      0,
      "another uploader's bytes count for this host's own download",
    );
    assert.equal(await by("alice", 300_001, large.subarray(300_001)), true);
    leave();
    assert.equal(await stalled, false);
    // A later upload changes nothing, whether it is complete or wrong.
    const rest = large.subarray("rubbish".length);
    assert.equal(await by("mallory", "rubbish".length, rest), true);
    assert.ok(Buffer.from(await store.read(digest)).equals(large));
    const partial = join(directory, "blobs", "partial");
    assert.deepEqual(await readdir(partial), [`${digest}.mallory`]);
    const old = new Date(Date.now() - 8 * 86_400_000);
    await utimes(join(partial, `${digest}.mallory`), old, old);
    await store.compact();
    assert.deepEqual(await readdir(partial), [], "an abandoned upload is deleted after a week");
  });

  test("a start removes the unfinished uploads that are older than a week", async () => {
    const digest = digestOf(large);
    const partial = join(directory, "blobs", "partial");
    for (const [by, days] of [
      ["recent", 6],
      ["old", 8],
    ] as const) {
      await store.putLarge(
        { digest, size: large.length, offset: 0, by },
        pieces(large.subarray(0, 100)),
      );
      const then = new Date(Date.now() - days * 86_400_000);
      await utimes(join(partial, `${digest}.${by}`), then, then);
    }
    await closeAll();
    index = await openStateStore(join(directory, "state"));
    store = await openBlobStore(join(directory, "blobs"), index);
    assert.deepEqual(await readdir(partial), [`${digest}.recent`]);
  });

  test("a complete blob leaves nothing in `partial`, where foreign files may be", async () => {
    await writeFile(join(directory, "blobs", "partial", "rubbish"), "rubbish");
    assert.equal(await putLarge(), true);
    assert.deepEqual(await readdir(join(directory, "blobs", "partial")), ["rubbish"]);
  });

  test("removed blobs are gone, their space is freed, and the others are intact", async () => {
    await closeAll();
    index = await openStateStore(join(directory, "state"));
    store = await openBlobStore(join(directory, "blobs"), index, { segmentBytes: 200_000 });
    const blobs = Array.from({ length: 60 }, (_, i) => Buffer.alloc(20_000, `blob ${i} `));
    // A sync closes a full segment.
    for (const blob of blobs) await putSmall(blob);
    await putLarge();
    const used = async (): Promise<number> => {
      const packs = join(directory, "blobs", "packs");
      const sizes = (await contentNames(packs)).map(
        async (name) => (await stat(join(packs, name))).size,
      );
      return (await Promise.all(sizes)).reduce((sum, size) => sum + size, 0);
    };
    const before = await used();
    const kept = blobs.filter((_, i) => i % 5 === 0);
    const gone = blobs.filter((_, i) => i % 5 !== 0).map(digestOf);
    // A stream that began before the removal continues to its end.
    const begun = store.stream(digestOf(large), 0, large.length);
    const first = await begun.next();
    await store.remove([...gone, digestOf(large)]);
    const rest: Uint8Array[] = first.done === true ? [] : [first.value];
    for await (const piece of begun) rest.push(piece);
    assert.ok(Buffer.concat(rest).equals(large));
    for (const digest of [...gone, digestOf(large)]) assert.ok(!store.has(digest));
    await assert.rejects(stat(largeFile()), { code: "ENOENT" });
    await assert.rejects(stat(largeFile(".chunks")), { code: "ENOENT" });
    // Blobs stay readable while compaction moves them.
    const reading = (async () => {
      for (let i = 0; i < 200; i++) {
        const blob = kept[i % kept.length] ?? small;
        assert.ok(Buffer.from(await store.read(digestOf(blob))).equals(blob));
      }
    })();
    const freed = await store.compact();
    await reading;
    assert.ok(freed > 700_000, `${freed} of ${before} bytes were freed`);
    assert.ok((await used()) < before / 2, `${await used()} of ${before} bytes are used`);
    assert.equal(await store.compact(), 0);
    const listed = async (): Promise<Digest[]> => {
      const found: Digest[] = [];
      for await (const { digest } of store.all()) found.push(digest);
      return found.sort();
    };
    assert.deepEqual(await listed(), kept.map(digestOf).sort());
    await closeAll();
    index = await openStateStore(join(directory, "state"));
    store = await openBlobStore(join(directory, "blobs"), index, { segmentBytes: 200_000 });
    assert.deepEqual(await listed(), kept.map(digestOf).sort());
    for (const blob of kept) assert.ok(Buffer.from(await store.read(digestOf(blob))).equals(blob));
    // Removed blobs can be stored again.
    await store.putSmall([{ digest: gone[0] ?? digestOf(small), bytes: blobs[1] ?? small }]);
    assert.ok(await putLarge());
    assert.ok(Buffer.from(await store.read(digestOf(large))).equals(large));
  });

  test("the segment open for writing is compacted too, once most of it is removed", async () => {
    const blobs = Array.from({ length: 40 }, (_, i) => Buffer.alloc(100_000, `now ${i} `));
    await closeAll();
    index = await openStateStore(join(directory, "state"));
    store = await openBlobStore(join(directory, "blobs"), index, { segmentBytes: 8_000_000 });
    await store.putSmall(blobs.map((bytes) => ({ digest: digestOf(bytes), bytes })));
    const packs = join(directory, "blobs", "packs");
    const used = async (): Promise<readonly number[]> =>
      Promise.all(
        (await contentNames(packs)).map(async (name) => (await stat(join(packs, name))).size),
      );
    assert.equal(await store.compact(), 0, "a segment without removed blobs was compacted");
    assert.equal((await used()).length, 1);
    const kept = blobs.slice(0, 3);
    await store.remove(blobs.slice(3).map(digestOf));
    // Blobs stored during the compaction are not lost.
    const late = Array.from({ length: 20 }, (_, i) => Buffer.alloc(50_000, `late ${i} `));
    const coming = (async () => {
      for (const bytes of late) await store.putSmall([{ digest: digestOf(bytes), bytes }]);
    })();
    const freed = await store.compact();
    await coming;
    assert.ok(freed > 3_600_000, `${freed} bytes were freed`);
    assert.equal((await used())[0], 0);
    await closeAll();
    index = await openStateStore(join(directory, "state"));
    store = await openBlobStore(join(directory, "blobs"), index, { segmentBytes: 8_000_000 });
    for (const blob of [...kept, ...late])
      assert.ok(Buffer.from(await store.read(digestOf(blob))).equals(blob));
    assert.equal(await store.compact(), 0);
    // Also if no blob is left.
    await store.remove([...kept, ...late].map(digestOf));
    assert.ok((await store.compact()) > 1_000_000);
    assert.deepEqual(
      (await used()).filter((size) => size > 0),
      [],
    );
    await putSmall(small);
    assert.ok(Buffer.from(await store.read(digestOf(small))).equals(small));
  });

  test("compaction keeps blobs that are in a sealed segment and not indexed yet", async () => {
    await closeAll();
    index = await openStateStore(join(directory, "state"));
    store = await openBlobStore(join(directory, "blobs"), index, { segmentBytes: 10_000 });
    const blobs = Array.from({ length: 40 }, (_, i) => Buffer.alloc(1000, `queued ${i} `));
    // The first sync writes all blobs and seals their segment. The other calls still wait for their own syncs.
    const puts = blobs.map(putSmall);
    await puts[0];
    await Promise.all([store.compact(), ...puts]);
    for (const blob of blobs) assert.ok(Buffer.from(await store.read(digestOf(blob))).equals(blob));
  });

  test("a blob that is packed during its upload as a large one stays readable", async () => {
    async function* overtaken(): AsyncGenerator<Uint8Array> {
      await putSmall(small);
      yield small;
    }
    const blob = { digest: digestOf(small), size: small.length, offset: 0 };
    assert.equal(await store.putLarge(blob, overtaken()), true);
    assert.ok(Buffer.from(await store.read(blob.digest)).equals(small));
  });

  test("a read of many blobs omits the damaged ones", async () => {
    const blobs = Array.from({ length: 20 }, (_, i) => Buffer.alloc(20_000, `one ${i} `));
    await store.putSmall(blobs.map((bytes) => ({ digest: digestOf(bytes), bytes })));
    const packs = join(directory, "blobs", "packs", "00000000.log");
    // Damages the bytes of the first blob, the checksum of the third and the length of the fifth.
    for (const at of [5000, 2 * 20_009 + 8, 4 * 20_009 + 3]) await flipByte(packs, at, 1);
    const given: Buffer[] = [];
    for await (const { digest, bytes } of store.readMany([...blobs, large].map(digestOf))) {
      assert.equal(digestOf(bytes), digest);
      given.push(Buffer.from(bytes));
    }
    assert.deepEqual(
      given,
      blobs.filter((_, i) => ![0, 2, 4].includes(i)),
    );
  });

  test("compaction keeps the intact blobs of a segment that has a damaged one", async () => {
    await closeAll();
    index = await openStateStore(join(directory, "state"));
    store = await openBlobStore(join(directory, "blobs"), index, { segmentBytes: 100_000 });
    const blobs = Array.from({ length: 20 }, (_, i) => Buffer.alloc(20_000, `one ${i} `));
    for (const blob of blobs) await putSmall(blob);
    await closeAll();
    const [bad = small, good = small] = blobs;
    await flipByte(join(directory, "blobs", "packs", "00000000.log"), 5000, 1);
    index = await openStateStore(join(directory, "state"));
    store = await openBlobStore(join(directory, "blobs"), index, { segmentBytes: 100_000 });
    await store.remove(blobs.slice(2).map(digestOf));
    await store.compact();
    assert.ok(Buffer.from(await store.read(digestOf(good))).equals(good));
    await assert.rejects(store.read(digestOf(bad)));
    await putSmall(bad);
    assert.ok(Buffer.from(await store.read(digestOf(bad))).equals(bad));
  });
});
