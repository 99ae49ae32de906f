// Tier: ci
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, test } from "node:test";
import { type Digest, Prng } from "../../../src/core/base/index.ts";
import { BucketError, type StateStore } from "../../../src/io/ports/index.ts";
import {
  type FileBlobStore,
  openBlobStore,
  openStateStore,
} from "../../../src/io/storage/index.ts";
import { draws } from "../../support/scope.ts";
import { bytesOf, digestOf, inPieces } from "../../support/storage/blob-rules.ts";
import { PlainBucket } from "../../support/storage/plain-bucket.ts";
import { until } from "../../support/until.ts";

/** A versioned bucket that fails, loses responses, garbles reads and omits objects from listings, but destroys nothing. */
class MoodyBucket extends PlainBucket {
  readonly oldVersions = new Map<string, Uint8Array[]>();
  isMoody = true;
  readonly #random: Prng;
  readonly versions = {
    areKept: async () => true,
    hasOld: async (start: string) =>
      [...this.oldVersions.keys()].some((name) => name.startsWith(start)),
    removeOld: async (name: string) => {
      this.#mayFail();
      this.oldVersions.delete(name);
    },
  };

  constructor(random: Prng) {
    super();
    this.#random = random;
  }

  #happens(chance: number): boolean {
    return this.isMoody && this.#random.chance(chance);
  }

  #mayFail(): void {
    if (this.#happens(0.04)) throw new BucketError(this.where, "HTTP 503");
  }

  #keepVersion(name: string): void {
    const old = this.files.get(name);
    if (old !== undefined) this.oldVersions.set(name, [...(this.oldVersions.get(name) ?? []), old]);
  }

  override async put(name: string, file: Parameters<PlainBucket["put"]>[1]): Promise<void> {
    this.#mayFail();
    this.#keepVersion(name);
    await super.put(name, file);
    this.#mayFail();
  }

  override async get(name: string, from: number, to: number): Promise<Uint8Array | undefined> {
    this.#mayFail();
    const bytes = await super.get(name, from, to);
    return name !== "owner" && this.#happens(0.15) ? bytes && new Uint8Array(bytes.length) : bytes;
  }

  override async remove(name: string): Promise<void> {
    this.#mayFail();
    this.#keepVersion(name);
    await super.remove(name);
    this.#mayFail();
  }

  override async *list(): AsyncGenerator<{ name: string; bytes: number }> {
    for await (const entry of super.list())
      if (!entry.name.startsWith("large/") || !this.#happens(0.3)) yield entry;
  }

  override close(): void {
    // The next start finds the objects.
  }
}

/** A sole writer's store, and what it must and must not have. */
class Story {
  readonly #random: Prng;
  readonly #directory: string;
  readonly #bucket: MoodyBucket;
  readonly #kept = new Map<Digest, Uint8Array>();
  readonly #erased = new Map<Digest, Uint8Array>();
  readonly told: string[] = [];
  #open: { readonly store: FileBlobStore; readonly state: StateStore } | undefined;

  constructor(seed: number, directory: string) {
    this.#random = new Prng(seed);
    this.#directory = directory;
    this.#bucket = new MoodyBucket(new Prng(seed + 1));
  }

  get #store(): FileBlobStore {
    return this.#open?.store ?? assert.fail("the store is closed");
  }

  async start(): Promise<void> {
    const options = { bucket: this.#bucket, owner: "me", segmentBytes: 16_384, cacheBytes: 0 };
    const state = await openStateStore(join(this.#directory, "state"));
    const store = await openBlobStore(join(this.#directory, "blobs"), state, options).catch(
      ignoreBucket,
    );
    if (store === undefined) return state.close().then(() => this.start());
    store.erasure.refuse((digest) => this.#erased.has(digest));
    this.#open = { store, state };
    // As a host does for the content that its trees name.
    for (const [digest, { length: size }] of this.#kept)
      if (!store.has(digest)) store.suspects.add({ digest, size });
  }

  async stop(): Promise<void> {
    await this.#open?.store.close();
    await this.#open?.state.close();
    this.#open = undefined;
  }

  async #put(size: number): Promise<void> {
    const bytes = bytesOf(this.#random.next(), size);
    const digest = digestOf(bytes);
    if (size < 10_000) await this.#store.putSmall([{ digest, bytes }]);
    else await this.#store.putLarge({ digest, size, offset: 0 }, inPieces(bytes));
    this.#kept.set(digest, bytes);
  }

  /** Returns whether all erasures are complete. */
  #erase(): Promise<boolean> {
    for (const digest of this.#erased.keys()) this.#store.erasure.hide(digest);
    return this.#store.erasure.erase([...this.#erased.keys()]).then(
      ({ size }) => size === 0,
      () => false,
    );
  }

  async #restart(losesIndex: boolean): Promise<void> {
    await this.stop();
    if (losesIndex) await rm(join(this.#directory, "state"), { recursive: true });
    await this.start();
  }

  /** Waits for one pass, however it ends. */
  #pass(): Promise<void> {
    const hasEnded = (): boolean => {
      const { isSettled, trouble } = this.#store.cold?.report() ?? assert.fail();
      return isSettled || trouble !== undefined;
    };
    return until(hasEnded, 60_000, "a pass has ended");
  }

  async step(): Promise<void> {
    const [digest, bytes] = [...this.#kept][this.#random.below(this.#kept.size || 1)] ?? [];
    const cold = this.#store.cold ?? assert.fail();
    const steps: Readonly<Record<string, () => unknown>> = {
      small: () => this.#put(5000).then(() => this.#put(6000)),
      large: () => this.#put(300_000),
      pass: () => this.#pass(),
      read: async () => {
        const read = digest && (await this.#store.read(digest).catch(() => undefined));
        assert.ok(read === undefined || digestOf(read) === digest, "it serves wrong bytes");
      },
      collect: async () => {
        if (digest && this.#kept.delete(digest)) await this.#store.remove([digest]);
        await this.#store.compact().catch(ignoreBucket);
      },
      erase: () => {
        if (digest && bytes && this.#kept.delete(digest)) this.#erased.set(digest, bytes);
        return this.#erase();
      },
      restart: () => this.#restart(false),
      rebuild: () => this.#restart(true),
      migrate: () => {
        cold.target = cold.target === "s3" ? "disk" : "s3";
        return this.#pass();
      },
    };
    const names = [...Object.keys(steps), "small", "small", "large", "pass"];
    const name = names[this.#random.below(names.length)] ?? "";
    this.told.push(name);
    await steps[name]?.();
  }

  /** Once the bucket behaves, nothing is lost, and no erased byte stays there unreported. */
  async check(): Promise<void> {
    this.#bucket.isMoody = false;
    await this.#restart(false);
    const isWhole = async (): Promise<boolean> => {
      for (const digest of this.#kept.keys()) {
        await this.#store.read(digest).catch(() => undefined);
        if (!(await this.#store.suspects.recheck(digest, { isForced: true }))) return false;
      }
      return true;
    };
    await until(isWhole, 20_000, "every blob is stored");
    for (const digest of this.#kept.keys())
      assert.equal(digestOf(await this.#store.read(digest)), digest);
    await until(() => this.#erase(), 20_000, "the erasures are complete");
    const isClean = (): boolean => {
      const { files, oldVersions } = this.#bucket;
      const isReported = /old versions/.test(this.#store.cold?.report().trouble ?? "");
      const objects = [...files.values(), ...(isReported ? [] : [...oldVersions.values()].flat())];
      const erased = [...this.#erased.values()].map((bytes) =>
        Buffer.from(bytes.subarray(0, 1000)),
      );
      return !objects.some((object) => erased.some((bytes) => Buffer.from(object).includes(bytes)));
    };
    await until(isClean, 20_000, "the bucket has nothing that was erased");
  }
}

function ignoreBucket(error: unknown): undefined {
  if (!(error instanceof BucketError)) throw error;
}

describe("random stories with a bucket whose faults pass", { concurrency: 8 }, () => {
  for (let seed = 1; seed <= draws(4, 16, 200); seed++)
    test(`seed ${seed}: nothing is lost, and nothing erased stays`, async () => {
      const directory = await mkdtemp(join(tmpdir(), "smalti-stories-"));
      const story = new Story(seed, directory);
      // The store itself keeps no process alive.
      const alive = setInterval(() => undefined, 1000);
      try {
        await story.start();
        for (let i = 0; i < 40; i++) await story.step();
        await story.check();
      } catch (error) {
        assert.fail(`${String(error)} after: ${story.told.join(" ")}`);
      } finally {
        await story.stop();
        clearInterval(alive);
        await rm(directory, { recursive: true, force: true });
      }
    });
});
