import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { cp, mkdtemp, rename, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach } from "node:test";
import type { Digest } from "../../../src/core/base/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import type { Bucket, StateStore } from "../../../src/io/ports/index.ts";
import {
  type BlobStoreOptions,
  type FileBlobStore,
  openBlobStore,
  openStateStore,
} from "../../../src/io/storage/index.ts";
import { until } from "../until.ts";
import { PlainBucket } from "./plain-bucket.ts";

/** Keeps its objects when a store closes it. */
export class LastingBucket extends PlainBucket {
  override close(): void {
    // The next start finds them.
  }
}

/** The directory and the bucket of the running test. */
export let work: string;
export let bucket: LastingBucket;

/** Gives each test of a suite its own directory and bucket. */
export function useBucket(): void {
  let alive: NodeJS.Timeout;
  beforeEach(async () => {
    work = await mkdtemp(join(tmpdir(), "smalti-mishaps-"));
    bucket = new LastingBucket();
    // The store itself keeps no process alive.
    alive = setInterval(() => undefined, 1000);
  });
  afterEach(async () => {
    clearInterval(alive);
    await rm(work, { recursive: true, force: true });
  });
}

export async function during<T>(
  act: (store: FileBlobStore, index: StateStore) => Promise<T>,
  options: BlobStoreOptions = {},
): Promise<T> {
  const all = { bucket: bucket as Bucket, owner: "a", segmentBytes: 16_384, ...options };
  const index = await openStateStore(join(work, all.owner, "state"));
  try {
    const store = await openBlobStore(join(work, all.owner, "blobs"), index, all);
    store.erasure.refuse(() => false);
    return await act(store, index).finally(() => store.close());
  } finally {
    await index.close();
  }
}

export const settled = ({ cold }: FileBlobStore) =>
  until(() => cold?.report().isSettled === true, 20_000, "nothing is left to move");

export function moveBack(store: FileBlobStore): Promise<void> {
  (store.cold ?? assert.fail("a bucket")).target = "disk";
  return settled(store);
}

export async function troubleOf({ cold }: FileBlobStore): Promise<string> {
  await until(() => cold?.report().trouble !== undefined, 20_000, "trouble is reported");
  return cold?.report().trouble ?? "";
}

/** Stores a large blob, and small ones in three packs. */
export async function fill(store: FileBlobStore): Promise<readonly [Digest, ...Digest[]]> {
  const small = Array.from({ length: 5 }, () => randomBytes(9000));
  for (const bytes of small) await store.putSmall([{ digest: sha256(bytes), bytes }]);
  const large = randomBytes(300_000);
  const pieces = async function* () {
    yield large;
  };
  await store.putLarge({ digest: sha256(large), size: large.length, offset: 0 }, pieces());
  return [sha256(large), ...small.map((bytes) => sha256(bytes))];
}

export const moved = (options?: BlobStoreOptions) =>
  during(async (store) => {
    const all = await fill(store);
    await settled(store);
    assert.equal(bucket.content.length, 3);
    return all;
  }, options);

export async function areReadable(store: FileBlobStore, all: readonly Digest[]): Promise<void> {
  for (const digest of all) assert.equal(sha256(await store.read(digest)), digest);
}

export const loseIndex = () => rm(join(work, "a", "state"), { recursive: true });

export const noEviction = { cacheBytes: 2 ** 30 };
export const firstPack = () => join(work, "a", "blobs", "packs", "00000000.log");
export const isInBucket = (bytes: Buffer) =>
  [...bucket.files.values()].some((object) => Buffer.from(object).includes(bytes));

export async function putSmall(store: FileBlobStore, bytes = randomBytes(1000)): Promise<Digest> {
  await store.putSmall([{ digest: sha256(bytes), bytes }]);
  return sha256(bytes);
}

export async function erase(store: FileBlobStore, digest: Digest): Promise<void> {
  store.erasure.refuse((one) => one === digest);
  store.erasure.hide(digest);
  assert.equal((await store.erasure.erase([digest])).size, 0);
  await settled(store);
}

/** Runs the store, and then restores a backup from before that. */
export async function undone(act: (store: FileBlobStore) => Promise<unknown>): Promise<void> {
  await cp(join(work, "a"), join(work, "backup"), { recursive: true });
  await during((store) => act(store).then(() => settled(store)));
  await rm(join(work, "a"), { recursive: true });
  await rename(join(work, "backup"), join(work, "a"));
}
