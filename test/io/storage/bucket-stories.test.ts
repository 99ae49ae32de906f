// Tier: ci
import assert from "node:assert/strict";
import { cp, mkdtemp, readdir, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Readable } from "node:stream";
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

/** A versioned bucket that fails, loses responses, garbles reads and listings, but destroys nothing. */
class MoodyBucket extends PlainBucket {
  readonly oldVersions = new Map<string, Uint8Array[]>();
  isMoody = true;
  readonly #random: Prng;
  readonly versions = {
    areKept: async () => true,
    listOld: (start: string) =>
      Readable.from(
        [...this.oldVersions].flatMap(([name, versions]) =>
          name.startsWith(start) ? versions.map(({ length: bytes }) => ({ name, bytes })) : [],
        ),
      ),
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
      if (entry.name === "owner" || !this.#happens(0.2))
        yield this.#happens(0.05) ? { ...entry, bytes: this.#random.below(2) * 5009 } : entry;
  }

  override close(): void {
    // The next start finds the objects.
  }
}

/** A sole writer's store, and what it must and must not have. */
class Story {
  readonly #random: Prng;
  readonly #work: string;
  readonly #directory: string;
  readonly #bucket: MoodyBucket;
  readonly #kept = new Map<Digest, Uint8Array>();
  readonly #erased = new Map<Digest, Uint8Array>();
  #backups = 0;
  readonly told: string[] = [];
  #open: { readonly store: FileBlobStore; readonly state: StateStore } | undefined;

  constructor(seed: number, directory: string) {
    this.#random = new Prng(seed);
    this.#work = directory;
    this.#directory = join(directory, "data");
    this.#bucket = new MoodyBucket(new Prng(seed + 1));
  }

  get #store(): FileBlobStore {
    return this.#open?.store ?? assert.fail("the store is closed");
  }

  async start(attempts = 100): Promise<void> {
    const options = { bucket: this.#bucket, owner: "me", segmentBytes: 16_384, cacheBytes: 0 };
    const state = await openStateStore(join(this.#directory, "state"));
    const store = await openBlobStore(join(this.#directory, "blobs"), state, options).catch(
      (error: unknown) => (attempts > 0 ? ignoreBucket(error) : Promise.reject(error)),
    );
    if (store === undefined) return state.close().then(() => this.start(attempts - 1));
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

  async #backUp(): Promise<void> {
    await this.stop();
    await cp(this.#directory, join(this.#work, `${this.#backups++}`), { recursive: true });
    await this.start();
  }

  /** What only the replaced disk had is lost. All that the bucket or the new disk has must survive. */
  async #restore(part: "state" | "."): Promise<void> {
    if (this.#backups === 0) return this.#backUp();
    const backup = join(this.#work, `${this.#random.below(this.#backups)}`);
    await this.stop();
    await rm(join(this.#directory, part), { recursive: true });
    await cp(join(backup, part), join(this.#directory, part), { recursive: true });
    const copies = [...this.#bucket.files.values()].map((bytes) => Buffer.from(bytes));
    const blobs = join(this.#directory, "blobs");
    for (const entry of await readdir(blobs, { recursive: true, withFileTypes: true }))
      if (entry.isFile()) copies.push(await readFile(join(entry.parentPath, entry.name)));
    for (const [digest, bytes] of this.#kept)
      if (!copies.some((copy) => copy.includes(Buffer.from(bytes)))) this.#kept.delete(digest);
    // The host has left the bucket since, and its error gives this advice.
    for (const path of this.#bucket.files.has("owner") ? [] : ["blobs/owner", "state"])
      await rm(join(this.#directory, path), { recursive: true, force: true });
    await this.start();
  }

  /** Waits for one pass, however it ends. */
  #pass(): Promise<void> {
    const hasEnded = (): boolean => {
      const { isSettled, trouble } = this.#store.cold?.report() ?? assert.fail();
      return isSettled || trouble !== undefined;
    };
    // While a pack waits for its next attempt, the store is neither settled nor in trouble.
    return until(hasEnded, 3000, "a pass has ended").catch(() => undefined);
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
      backup: () => this.#backUp(),
      restore: () => this.#restore("."),
      "older index": () => this.#restore("state"),
      migrate: () => {
        cold.target = cold.target === "s3" ? "disk" : "s3";
        return this.#pass();
      },
    };
    const names = [...Object.keys(steps), "small", "small", "small", "large", "pass", "pass"];
    const name = names[this.#random.below(names.length)] ?? "";
    this.told.push(name);
    await steps[name]?.();
  }

  /** Once the bucket behaves, nothing is lost, and no erased byte stays there unreported. */
  async check(): Promise<void> {
    this.#bucket.isMoody = false;
    await this.#restart(false);
    const isWhole = async (): Promise<boolean> => {
      for (const [digest, { length: size }] of this.#kept) {
        await this.#store.read(digest).catch(() => undefined);
        // The repair takes the size from the tree.
        if (!this.#store.has(digest)) this.#store.suspects.add({ digest, size });
        if (!(await this.#store.suspects.recheck(digest, { isForced: true }))) return false;
      }
      return true;
    };
    await until(isWhole, 20_000, "every blob is stored");
    for (const digest of this.#kept.keys())
      assert.equal(digestOf(await this.#store.read(digest)), digest);
    const isErased = (): Promise<boolean> => this.#collectLost().then(() => this.#erase());
    await until(isErased, 20_000, "the erasures are complete");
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
    await this.#leaveBucket();
  }

  /** A collection removes the suspects that no tree needs. */
  async #collectLost(): Promise<void> {
    for await (const { digest } of this.#store.suspects.all())
      if (!this.#kept.has(digest)) await this.#store.remove([digest]);
  }

  async #leaveBucket(): Promise<void> {
    const cold = this.#store.cold ?? assert.fail();
    cold.target = "disk";
    const hasLeft = (): Promise<boolean> => this.#collectLost().then(() => cold.report().isSettled);
    await until(hasLeft, 60_000, "the content is on the disk");
    assert.equal(this.#bucket.content.join(), "", `${this.#bucket.content} stayed in the bucket`);
    this.#bucket.files.clear();
    for (const digest of this.#kept.keys())
      assert.equal(digestOf(await this.#store.read(digest)), digest);
  }
}

function ignoreBucket(error: unknown): undefined {
  if (!(error instanceof BucketError)) throw error;
}

describe("random stories with a bucket whose faults pass", { concurrency: 8 }, () => {
  for (let seed = 1; seed <= draws(4, 6, 200); seed++)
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
