// Tier: ci
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, type TestContext, test } from "node:test";
import { Worker } from "node:worker_threads";
import { Prng } from "../../../src/core/base/index.ts";
import { type LmdbStateStore, openStateStore } from "../../../src/io/storage/index.ts";
import { StateCommit } from "../../../src/io/storage/state-commit.ts";
import { StateDatabase } from "../../../src/io/storage/state-database.ts";
import { StoredEntries } from "../../../src/io/storage/stored-entries.ts";
import { seedOf } from "../../support/seed.ts";

const layout = {
  directEntriesMax: 40,
  pageBytes: 256,
  sectionBytes: 1024,
  smallBytes: 512,
  fanIn: 3,
  stepBytes: 2 ** 30,
};
const options = { hashedSpaces: ["b"], layout };
const hex = (n: number): string => createHash("sha256").update(`${n}`).digest("hex").slice(0, 24);
const texts = (entries: Iterable<readonly [string, Uint8Array]>): string[][] =>
  Array.from(entries, ([key, value]) => [key, Buffer.from(value).toString()]);
const all = { start: "a", end: "z" };

describe("a state store with sorted runs", () => {
  let directory: string;
  let store: LmdbStateStore;
  const open = (stepBytes = layout.stepBytes): Promise<LmdbStateStore> =>
    openStateStore(directory, { hashedSpaces: ["b", "p"], layout: { ...layout, stepBytes } });

  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), "smalti-runs-"));
    store = await open();
  });
  afterEach(async () => {
    await store.close();
    await rm(directory, { recursive: true, force: true });
  });

  /** Commits `count` keys from number `first` on. */
  function commit(first: number, count: number, value: Uint8Array | undefined): Promise<void> {
    store.write(Array.from({ length: count }, (_, i) => [`b/${hex(first + i)}`, value]));
    return store.flushed();
  }

  /** Runs `work` on the database of the closed store, and opens the store again. */
  async function onDisk<T>(work: (database: StateDatabase) => T, stepBytes?: number): Promise<T> {
    await store.close();
    const database = new StateDatabase(directory);
    const result = work(database);
    await database.lmdb.close();
    store = await open(stepBytes);
    return result;
  }
  const pageIds = ({ lmdb }: StateDatabase): number[] =>
    [...lmdb.getKeys()].filter((key) => typeof key === "number");

  const countReads = (t: TestContext): (() => number) => {
    const { mock } = t.mock.method(StateDatabase.prototype, "get");
    const borrowed = t.mock.method(StateDatabase.prototype, "borrowPage").mock;
    return () =>
      borrowed.callCount() +
      mock.calls.filter(({ arguments: [key] }) => typeof key === "number").length;
  };

  test("behaves like a map through merges, snapshots and reopenings", async () => {
    const random = new Prng(seedOf("sorted runs"));
    const model = new Map<string, string>();
    const anyKey = (): string =>
      `${"bcp".charAt(random.below(3))}/${hex(random.below(150))}/${"1é3".charAt(random.below(3))}`;
    const expected = ({ start, end }: typeof all): string[][] =>
      [...model].filter(([key]) => key >= start && key < end).sort(([a], [b]) => (a < b ? -1 : 1));
    const change = (removalsIn10: number): [string, Uint8Array | undefined] => {
      const key = anyKey();
      const value = `${random.next()}`.repeat(random.below(9) === 0 ? 40 : random.below(2));
      if (random.below(10) < removalsIn10) model.delete(key);
      else model.set(key, value);
      return [key, model.has(key) ? Buffer.from(value) : undefined];
    };
    const compare = (): void => {
      const prefix = anyKey().slice(0, -1);
      for (const range of [
        { start: anyKey(), end: anyKey() },
        { start: prefix, end: `${prefix}é` },
      ]) {
        assert.deepEqual(texts(store.range(range)), expected(range));
        assert.deepEqual(
          texts(store.range({ ...range, reverse: true })),
          expected(range).reverse(),
        );
        assert.deepEqual(
          store.keys(range),
          expected(range).map(([key]) => key),
        );
      }
      for (const key of Array.from({ length: 30 }, anyKey))
        assert.equal(store.get(key)?.toString(), model.get(key));
    };
    for (let round = 0; round < 6; round++) {
      const [frozen, then] = [await store.frozen(), expected(all)];
      const begun = store.range(all)[Symbol.iterator]();
      const head = begun.next();
      for (let step = 0; step < 15; step++) {
        const length = 1 + random.below(2 ** random.below(9));
        store.write(Array.from({ length }, () => change(round % 4 === 3 ? 9 : 1)));
        await store.flushed();
        compare();
      }
      assert.deepEqual(texts(frozen.range(all)), then);
      const rest = texts({ [Symbol.iterator]: () => begun });
      assert.deepEqual(head.done === true ? [] : [...texts([head.value]), ...rest], then);
      frozen.close();
      // From here on, a commit of more than about 20 entries takes several transactions.
      if (round % 3 === 2) await onDisk(() => undefined, 5000);
    }
    assert.ok((await onDisk(pageIds)).length > 20);
    await store.dissolveRuns();
    assert.deepEqual(await onDisk(pageIds), []);
    assert.deepEqual(texts(store.range({ ...all, reverse: true })), expected(all).reverse());
  });

  test("rewrites an entry once per tier, and reads about one page to find it", async (t) => {
    const value = new Uint8Array(8);
    // These commits fill four tiers.
    for (let i = 0; i < 81; i++) await commit(50 * i, 50, value);
    const manifest = await onDisk((database) => database.manifest());
    const [written = 0, live] = [manifest?.nextId, (await onDisk(pageIds)).length];
    assert.ok(written < 6 * live, `${written} pages were written for ${live}`);
    assert.ok((manifest?.spaces["b"]?.runs.length ?? 99) <= 12);
    const reads = countReads(t);
    await onDisk(() => undefined);
    assert.equal(reads(), 0, "a start reads no run");
    const lookUp = (first: number): number => {
      const before = reads();
      for (let i = first; i < first + 4000; i += 4)
        assert.equal(store.get(`b/${hex(i)}`)?.length, first === 0 ? 8 : undefined);
      return reads() - before;
    };
    // The first lookups fill the cache of sections.
    lookUp(0);
    assert.ok(lookUp(0) < 1100);
    assert.ok(lookUp(9000) < 150);
    const before = reads();
    for (let i = 9000; i < 9100; i++)
      assert.deepEqual(store.keys({ start: `b/${hex(i)}/`, end: `b/${hex(i)}0` }), []);
    assert.ok(reads() - before < 30, "the filters also answer for the range of one digest");
  });

  test("searches the direct entries only for keys that may be there", async (t) => {
    const value = new Uint8Array(8);
    await commit(0, 5, value);
    await commit(5, 500, value);
    const searches = [
      t.mock.method(StateDatabase.prototype, "get"),
      t.mock.method(StateDatabase.prototype, "range"),
    ];
    const find = (n: number) => [
      store.get(`b/${hex(n)}`)?.length,
      [...store.range({ start: `b/${hex(n)}`, end: `b/${hex(n)}0` })].length,
    ];
    for (let n = 0; n < 1000; n++) assert.deepEqual(find(n), n < 505 ? [8, 1] : [undefined, 0]);
    for (const { mock } of searches) {
      const direct = mock.calls.filter(({ arguments: [key] }) => typeof key !== "number").length;
      assert.ok(direct >= 5 && direct < 40, `${direct} searches`);
    }
    // All entries are direct now, and then new runs begin.
    await store.dissolveRuns();
    await commit(505, 500, value);
    for (let n = 0; n < 1000; n++) assert.deepEqual(find(n), [8, 1]);
  });

  test("values stay intact after later reads, also beside more direct entries than a filter holds", async () => {
    const entry = (n: number) => [`b/${hex(n)}`, Buffer.from(`${n}`)] as const;
    const entries = Array.from({ length: 17_500 }, (_, n) => entry(n));
    await onDisk((database) =>
      database.lmdb.transactionSync(() => {
        for (const direct of entries.slice(500)) database.put(...direct);
      }),
    );
    store.write(entries.slice(0, 500));
    await store.flushed();
    const values = entries.map(([key]) => store.get(key));
    assert.equal(values.filter((value, n) => value?.toString() !== `${n}`).length, 0);
  });

  test("frees the pages of removed entries, also in commits to other keys", async () => {
    for (let i = 0; i < 4; i++) await commit(200 * i, 200, new Uint8Array(8));
    await commit(0, 800, undefined);
    for (let i = 0; i < 40; i++) {
      store.write([["other", Uint8Array.of(i)]]);
      await store.flushed();
    }
    assert.deepEqual(await onDisk(pageIds), [0], "only the manifest is left");
  });

  test("reads the runs that the worker thread wrote", async () => {
    await commit(0, 50, Uint8Array.of(1));
    assert.equal(store.get(`b/${hex(0)}`)?.[0], 1);
    await commit(25, 5000, Uint8Array.of(2));
    assert.deepEqual(
      [0, 25, 5024].map((n) => store.get(`b/${hex(n)}`)?.[0]),
      [1, 2, 2],
    );
  });

  test("keeps replaced runs for one commit, since a reader may have the previous manifest", () =>
    onDisk((database) => {
      const add = (first: number, count: number): void => {
        const entries = Array.from(
          { length: count },
          (_, i) => [`b/${hex(first + i)}`, Uint8Array.of(1)] as const,
        );
        new StateCommit(database, options).finish(entries);
      };
      add(0, 50);
      const stale = new StoredEntries(database);
      assert.ok(stale.get(`b/${hex(0)}`));
      add(50, 1000);
      assert.equal(database.manifest()?.spaces["b"]?.runs.length, 1, "the first run is replaced");
      assert.ok(stale.get(`b/${hex(49)}`));
    }));

  for (const stored of [0, 20, 2000])
    test(`the steps of a commit change nothing before its end, in a store of ${stored} entries`, async () => {
      for (let i = 0; i < stored; i += 20) await commit(i, 20, Uint8Array.of(1));
      const before = texts(store.range(all));
      const left = await onDisk((database) => {
        const interrupted = new StateCommit(database, options);
        const reader = new StoredEntries(database);
        for (let step = 0; step < 30; step++) {
          const keys = Array.from({ length: 100 }, (_, i) => `b/${hex(100 * step + i)}`);
          interrupted.step([
            ...keys.map((key, i) => [key, i % 2 ? undefined : Uint8Array.of(2)] as const),
            [`c/${step}`, Uint8Array.of(2)],
          ]);
          assert.deepEqual(texts(reader.range(all)), before);
        }
        return pageIds(database).length;
      });
      assert.deepEqual(texts(store.range(all)), before);
      await commit(5000, 1, Uint8Array.of(3));
      assert.equal(texts(store.range(all)).length, stored + 1);
      const { nextId = 0 } = (await onDisk((database) => database.manifest())) ?? {};
      const ids = await onDisk(pageIds);
      assert.ok(ids.length < left && ids.every((id) => id < nextId), "its pages are removed");
    });

  test("a large commit takes many transactions, and holds back whoever waits for the store", async (t) => {
    await onDisk(() => undefined, 2 ** 20);
    const sent = t.mock.method(Worker.prototype, "postMessage").mock;
    const count = (message: string): number =>
      sent.calls.filter((call) => call.arguments[0] === message).length;
    const value = new Uint8Array(2 ** 16);
    store.write(Array.from({ length: 640 }, (_, i) => [`b/${hex(i)}`, value]));
    await store.drained();
    assert.deepEqual([count("step"), count("finish")], [40, 1]);
    store.write(Array.from({ length: 64 }, (_, i) => [`b/${hex(i)}`, value]));
    await store.drained();
    assert.equal(count("finish"), 1, "a small backlog holds back nobody");
  });

  test("repeats a commit that the library's list of free pages refused, once", async (t) => {
    await onDisk((database) => {
      const { lmdb } = database;
      const transact = lmdb.transactionSync.bind(lmdb);
      let refusals = 1;
      t.mock.method(lmdb, "transactionSync", (work: () => void) =>
        transact(() => {
          work();
          if (refusals-- > 0) throw new Error("MDB_BAD_TXN: Transaction must abort");
        }),
      );
      function* entries(): Generator<readonly [string, Uint8Array]> {
        for (let i = 0; i < 100; i++) yield [`${"ab"[i % 2]}/${hex(i)}`, Uint8Array.of(1)];
      }
      const write = (): void => new StateCommit(database, options).finish(entries());
      write();
      refusals = 2;
      assert.throws(write, /MDB_BAD_TXN/);
    });
    assert.equal(texts(store.range(all)).length, 100);
  });

  test("reports a missing manifest as damage, not as an empty store", async () => {
    await commit(0, 50, new Uint8Array(8));
    await onDisk((database) => database.lmdb.transactionSync(() => database.put(0, undefined)));
    const isDamage = { code: "STORAGE_STATE_CORRUPT" };
    assert.throws(() => store.get(`b/${hex(0)}`), isDamage);
    await assert.rejects(commit(50, 50, new Uint8Array(8)), isDamage);
  });

  test("reports a missing page as damage, in a read and in a merge", async () => {
    await commit(0, 50, new Uint8Array(8));
    await onDisk((database) => database.lmdb.transactionSync(() => database.put(1, undefined)));
    const isDamage = { code: "STORAGE_STATE_CORRUPT" };
    assert.throws(() => texts(store.range(all)), isDamage);
    await assert.rejects(commit(50, 5000, new Uint8Array(8)), isDamage);
  });
});
