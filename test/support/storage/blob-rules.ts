import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { crc32 } from "node:zlib";
import { type Digest, limits } from "../../../src/core/base/index.ts";
import type { BlobStore } from "../../../src/io/ports/index.ts";

/** A blob store under test. */
export interface BlobWorld {
  readonly store: BlobStore;
  /** Waits until every finished blob is at its final location. */
  settle(): Promise<void>;
}

export const digestOf = (bytes: Uint8Array): Digest =>
  createHash("sha256").update(bytes).digest("hex") as Digest;

/** Deterministic pseudo-random bytes. */
export function bytesOf(seed: number, length: number): Buffer {
  const bytes = Buffer.alloc(length);
  for (let i = 0, x = seed; i < length; i++) {
    x = (Math.imul(x, 1_664_525) + 1_013_904_223) >>> 0;
    bytes[i] = x >>> 24;
  }
  return bytes;
}

export async function* inPieces(bytes: Uint8Array, size = 65_536): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < bytes.length; at += size) yield bytes.subarray(at, at + size);
}

async function joined(pieces: AsyncIterable<Uint8Array>): Promise<Buffer> {
  const all: Uint8Array[] = [];
  for await (const piece of pieces) all.push(Uint8Array.from(piece));
  return Buffer.concat(all);
}

const small = bytesOf(1, 5000);
const large = bytesOf(2, 5 * limits.blobChunkBytes + 77);
const whole = { digest: digestOf(large), size: large.length, offset: 0 };

/** What every blob store guarantees, wherever it keeps content. */
export const blobRules: Readonly<Record<string, (world: BlobWorld) => Promise<void>>> = {
  "content is read back whole and in ranges": async ({ store, settle }) => {
    await store.putSmall([{ digest: digestOf(small), bytes: small }]);
    assert.equal(await store.putLarge(whole, inPieces(large)), true);
    for (let turn = 0; turn < 2; turn++) {
      for (const bytes of [small, large]) {
        const digest = digestOf(bytes);
        assert.deepEqual([store.has(digest), store.size(digest)], [true, bytes.length]);
        assert.ok(Buffer.from(await store.read(digest)).equals(bytes));
        for (const [start, end] of [
          [0, 1],
          [100, 4999],
          [bytes.length - 1, bytes.length],
          [bytes.length >> 1, bytes.length],
        ] as const) {
          const expected = bytes.subarray(start, end);
          assert.ok((await joined(store.stream(digest, start, end))).equals(expected));
          assert.ok((await joined(store.lend(digest, { start, end }))).equals(expected));
          for (const room of [Buffer.alloc(2 ** 18), Buffer.alloc(2 ** 16)])
            for (const mayBlock of [false, true])
              assert.ok(
                (await joined(store.lend(digest, { start, end, room, mayBlock }))).equals(expected),
              );
        }
      }
      await settle();
    }
  },
  "content that does not match its digest is refused and leaves nothing": async ({ store }) => {
    const digest = digestOf(small);
    await assert.rejects(store.read(digest));
    await assert.rejects(store.putSmall([{ digest, bytes: large.subarray(0, 5000) }]));
    const altered = Buffer.from(large);
    altered.writeUInt8((altered.at(300_000) ?? 0) ^ 1, 300_000);
    await assert.rejects(store.putLarge(whole, inPieces(altered)));
    for (const one of [digest, whole.digest]) assert.equal(store.has(one), false);
    assert.equal(await store.partialSize(whole.digest), 0);
    assert.equal(await store.putLarge(whole, inPieces(large)), true);
  },
  "an interrupted upload continues where it stopped": async ({ store }) => {
    const [first, rest] = [large.subarray(0, 300_001), large.subarray(300_001)];
    assert.equal(await store.putLarge(whole, inPieces(first)), false);
    assert.equal(await store.partialSize(whole.digest), 300_001);
    assert.equal(await store.partialSize(whole.digest, "another"), 0);
    assert.equal(await store.putLarge({ ...whole, offset: 300_001 }, inPieces(rest)), true);
    assert.ok(Buffer.from(await store.read(whole.digest)).equals(large));
  },
  "a blob is stored with no other size than its own": async ({ store }) => {
    assert.equal(await store.putLarge({ ...whole, size: whole.size + 1 }, inPieces(large)), false);
    const shorter = { ...whole, size: 200_000, offset: whole.size };
    await assert.rejects(store.putLarge(shorter, inPieces(new Uint8Array(0))));
    assert.equal(store.has(whole.digest), false);
  },
  "a small blob that came as a large one is read with the small ones": async ({ store }) => {
    const digest = digestOf(small);
    await store.putLarge({ digest, size: small.length, offset: 0 }, inPieces(small));
    const found: Digest[] = [];
    for await (const { bytes } of store.readMany([digest])) found.push(digestOf(bytes));
    assert.deepEqual(found, [digest]);
  },
  "many blobs are read at once, listed, and summed in chunks": async ({ store, settle }) => {
    const blobs = Array.from({ length: 50 }, (_, i) => bytesOf(i + 10, 9000 + i));
    await store.putSmall(blobs.map((bytes) => ({ digest: digestOf(bytes), bytes })));
    await store.putLarge(whole, inPieces(large));
    await settle();
    const found = new Map<Digest, Uint8Array>();
    const asked = [...blobs.map(digestOf), digestOf(small)];
    for await (const { digest, bytes } of store.readMany(asked)) found.set(digest, bytes);
    assert.equal(found.size, blobs.length);
    for (const [digest, bytes] of found) assert.equal(digestOf(bytes), digest);
    const sizes = new Map<Digest, number>();
    for await (const { digest, size } of store.all()) sizes.set(digest, size);
    assert.equal(sizes.size, blobs.length + 1);
    assert.equal(sizes.get(whole.digest), large.length);
    assert.equal(await store.sums(digestOf(small)), undefined);
    const { chunkBytes, sums } = (await store.sums(whole.digest)) ?? { chunkBytes: 0, sums: small };
    assert.equal(
      Buffer.from(sums).readUInt32BE(4),
      crc32(large.subarray(chunkBytes, 2 * chunkBytes)),
    );
  },
  "removed blobs are gone, and can be stored again": async ({ store, settle }) => {
    const blobs = Array.from({ length: 40 }, (_, i) => bytesOf(i + 90, 20_000));
    for (const bytes of blobs) await store.putSmall([{ digest: digestOf(bytes), bytes }]);
    await store.putLarge(whole, inPieces(large));
    await settle();
    const [kept, gone] = [blobs.slice(0, 5), blobs.slice(5).map(digestOf)];
    await store.remove([...gone, whole.digest]);
    await store.compact();
    await settle();
    for (const digest of [...gone, whole.digest]) assert.equal(store.has(digest), false);
    for (const bytes of kept)
      assert.ok(Buffer.from(await store.read(digestOf(bytes))).equals(bytes));
    assert.equal(await store.putLarge(whole, inPieces(large)), true);
    await settle();
    assert.ok(Buffer.from(await store.read(whole.digest)).equals(large));
  },
};
