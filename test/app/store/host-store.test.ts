// Tier: quick
import assert from "node:assert/strict";
import { beforeEach, describe, test } from "node:test";
import { planOf, SimBlobStore, SimDisk, SimStateStore, World } from "../../../sim/index.ts";
import {
  type HostStore,
  openHostStore,
  readGroupEpoch,
  readSplits,
  storeSplit,
} from "../../../src/app/host/store/index.ts";
import { Author, Digest, limits, Prng } from "../../../src/core/base/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { encodeCommit } from "../../../src/core/dag/commit.ts";
import { nameOf } from "../../../src/core/dag/index.ts";
import { blockRecord, commitRecord } from "../../../src/core/dag/records.ts";
import { type HostRecovery, initialState } from "../../../src/core/replica/index.ts";
import { createGuard } from "../../../src/io/files/index.ts";
import { type OpenFile, StorageError } from "../../../src/io/ports/index.ts";
import { configOf, fullRounds } from "../../support/consensus/dag-forge.ts";
import { ruleOf } from "../../support/consensus/dag-world.ts";

const { network } = new World(planOf(1, { n: 4 }));
const checkpoint = (size: number) => ({ size, root: Buffer.alloc(32, size) });

/** Whether a writer may still sign, given what its disk records. */
describe("recovery of what a host has signed", () => {
  let disk: SimDisk;
  let state: SimStateStore;

  const begin = async (): Promise<void> => {
    disk = new SimDisk(async () => undefined);
    state = new SimStateStore((work) => queueMicrotask(work));
    for (const directory of ["/data", "/keys"]) await disk.mkdir(directory);
    await createGuard("/data/guard", disk);
  };
  beforeEach(begin);

  /** Opens the store. `isAway`: the host is a writer, but does not take part. */
  async function opened(
    isAway = false,
  ): Promise<{ readonly store: HostStore; readonly found: HostRecovery & { isIntact: boolean } }> {
    const { store, isGuardIntact } = await openHostStore("/data", {
      files: disk,
      keysDirectory: "/keys",
      openState: async () => state,
      openBlobs: async () => new SimBlobStore(),
      setAside: async () => state.clear(),
    });
    const self = isAway ? undefined : Author(0);
    const about = { isGuardIntact, self, genesisFile: "genesis.json", isAway };
    const found = await store.recover(network, about);
    return { store, found };
  }

  const signed = async (store: HostStore, round: number): Promise<void> => {
    store.append({ type: "guard", place: round });
    await store.sync();
  };
  const cosigned = async (store: HostStore, size: number): Promise<void> => {
    store.append({ type: "guard-checkpoint", guard: checkpoint(size) });
    await store.sync();
  };

  test("a new host has signed nothing and may sign", async () => {
    const { found } = await opened();
    assert.deepEqual([found.guard.signedUpTo, found.maySign], [0, true]);
  });

  test("a new host has a state even if it crashes at once", async (t) => {
    let durable: unknown;
    t.mock.method(state, "flushed", async () => {
      durable = readGroupEpoch(state);
    });
    await opened();
    assert.notEqual(durable, undefined);
  });

  test("a host remembers its cosigned checkpoint and may still sign", async () => {
    const { store } = await opened();
    await cosigned(store, 3);
    const { found } = await opened();
    assert.deepEqual([found.guard.checkpoint.size, found.maySign], [3, true]);
  });

  test("a host whose guard knows a round that its log lacks may not sign", async () => {
    const { store } = await opened();
    await signed(store, 5);
    disk.remove("/data/log");
    const { found } = await opened();
    assert.deepEqual([found.guard.signedUpTo, found.maySign], [5, false]);
  });

  test("a host without an intact guard may not sign", async () => {
    for (const harm of ["lost", "rotten"]) {
      if (harm === "lost") disk.remove("/data/guard");
      else for (let at = 0; at < 1024; at += 64) await flip(at);
      assert.equal((await opened()).found.maySign, false, harm);
    }
  });

  async function flip(at: number): Promise<void> {
    const file = await disk.open("/data/guard", 2);
    await file.write(Buffer.from([0xff]), 0, 1, at);
  }

  test("a host that lost its guard may not sign, despite restarts and cosignatures", async () => {
    disk.remove("/data/guard");
    const { store } = await opened();
    for (const size of [3, 4, 5]) await cosigned(store, size);
    const { found, store: again } = await opened();
    assert.deepEqual([found.guard.checkpoint.size, found.maySign], [5, false]);
    await signed(again, 0);
    assert.equal((await opened()).found.maySign, true);
  });

  test("a host may not sign after a storage error, despite restarts", async () => {
    const { store } = await opened();
    await store.markFailed("a test");
    const { found, store: again } = await opened();
    assert.deepEqual([found.maySign, found.isIntact], [false, true]);
    await cosigned(again, 3);
    const { found: still, store: third } = await opened();
    assert.equal(still.maySign, false);
    await signed(third, 0);
    assert.equal((await opened()).found.maySign, true);
  });

  const join = { group: network.group, size: 7, plan: Digest("ab".repeat(32)), wire: undefined };
  const joining = (store: HostStore): Promise<void> => {
    store.append({ type: "guard-split", record: join });
    return store.sync();
  };
  const joinedPlan = async (): Promise<Digest | undefined> =>
    (await opened()).found.guard.joined?.plan;

  test("a split counts as joined only if its whole record was written", async () => {
    const failed: number[] = [];
    for (let step = 1; step <= 6; step++) {
      await begin();
      const { store } = await opened();
      disk.plan({ step, what: "short" });
      const isDurable = await joining(store).then(
        () => true,
        (error: unknown) => {
          assert.ok(error instanceof StorageError && error.code === "STORAGE_WRITE_FAILED");
          return false;
        },
      );
      if (isDurable) assert.equal(await joinedPlan(), join.plan, `after step ${step}`);
      else failed.push(step);
    }
    assert.equal(failed.length, 1, "the record takes more than one write");
  });

  test("a host remembers a joined split after a crash while recording it again", async () => {
    for (let step = 1; step <= 6; step++) {
      await begin();
      await joining((await opened()).store);
      const { store } = await opened();
      disk.onCrash = () => disk.kill();
      disk.plan({ step, what: "crash-after" });
      void joining(store);
      await new Promise((done) => setImmediate(done));
      disk.heal();
      assert.equal(await joinedPlan(), join.plan, `after step ${step}`);
    }
  });

  test("new founding documents of splits do not evict the earlier ones", () => {
    const documents = Array.from({ length: 70 }, (_, i) => Buffer.from([i]));
    for (const document of documents) assert.equal(storeSplit(state, document), true);
    const kept = [...documents.slice(0, 63), documents.at(-1)];
    assert.deepEqual(
      readSplits(state).map((one) => one[0]),
      kept.map((one) => one?.[0]),
    );
  });

  test("a disk that is full while the log is repaired is an error for the operator", async () => {
    const { store } = await opened();
    const [block] = fullRounds(configOf(ruleOf("three", 4, 1)), 1).flat();
    assert.ok(block !== undefined);
    store.append({ type: "log", record: blockRecord(block) });
    await store.sync();
    disk.plan({ step: 1, what: "short" });
    await assert.rejects(opened(), { code: "STORAGE_OPEN_FAILED" });
  });

  test("a host that loses its data remembers a joined split", async () => {
    await joining((await opened()).store);
    disk.remove("/data");
    state.clear();
    await createGuard("/data/guard", disk);
    assert.equal(await joinedPlan(), join.plan);
  });

  test("a record in one location, as earlier releases wrote it, is copied to the other", async () => {
    await joining((await opened()).store);
    disk.remove("/keys/joined-split");
    assert.equal(await joinedPlan(), join.plan);
    disk.remove("/data");
    state.clear();
    await createGuard("/data/guard", disk);
    assert.equal(await joinedPlan(), join.plan);
  });

  test("a host that joined a split never forgets it, though the power fails while it joins again", async () => {
    const plan = sha256(Buffer.from("a plan"));
    const join = async (store: HostStore): Promise<void> => {
      store.append({
        type: "guard-split",
        record: { group: network.group, size: 3, plan, wire: undefined },
      });
      await store.sync();
    };
    await join((await opened()).store);
    for (let seed = 0; seed < 40; seed++) {
      const { store, found } = await opened();
      assert.equal(found.guard.joined?.plan, plan);
      disk.onCrash = () => disk.powerCut(new Prng(seed));
      disk.plan({ step: 1 + (seed % 4), what: "crash-after" });
      void join(store);
      await new Promise((done) => setImmediate(done));
    }
  });

  test("a writer that paused its participation remembers what it signed", async () => {
    const { store } = await opened();
    const blocks = fullRounds(configOf(ruleOf("three", 4, 1)), 8).flat();
    for (const block of blocks) store.append({ type: "log", record: blockRecord(block) });
    await signed(store, 8);
    const away = await opened(true);
    away.store.writeState([], away.found.state, 10_000);
    await state.flushed();
    const { found } = await opened();
    assert.deepEqual([found.guard.signedUpTo, found.maySign], [8, true]);
  });

  test("after a restart, the store knows how far its log is ahead of the state", async () => {
    const { store } = await opened();
    const [block] = fullRounds(configOf(ruleOf("three", 4, 1)), 1)[0] ?? [];
    assert.ok(block !== undefined);
    const prev = network.consensus.genesisDigest;
    const commit = { index: 1, prev, leader: block.ref, blocks: [block.ref], tsMs: 1 };
    for (const record of [blockRecord(block), commitRecord(commit, encodeCommit(commit))])
      store.append({ type: "log", record });
    await store.sync();
    assert.deepEqual([store.recoveredUntil, (await opened()).store.recoveredUntil], [0, 1]);
  });

  for (const horizons of [
    [1, limits.gcRounds, limits.gcRounds + 1, 1000],
    [1000, 1000],
  ])
    test(`the store serves blocks of any age by their full names only, across restarts from horizon ${horizons[0]}`, async () => {
      let store: HostStore = (await opened()).store;
      const config = configOf(ruleOf("three", 4, 1));
      const [block] = fullRounds(config, 1)[0] ?? [];
      assert.ok(block !== undefined);
      store.append({ type: "log", record: blockRecord(block) });
      const name = nameOf(block.ref);
      const samePrefix = { ...name, digest: name.digest.slice(0, 16).padEnd(64, "0") };
      const other = blockRecord(fullRounds(config, 1)[0]?.[1] ?? assert.fail());
      store.append({ type: "log", record: { ...other, name: samePrefix } });
      await store.sync();
      const names = [
        name,
        samePrefix,
        { ...name, author: 2 },
        { ...name, digest: "ab".repeat(32) },
      ];
      for (const horizon of horizons) {
        store.writeState([], initialState(network), horizon);
        const wires: readonly Uint8Array[] = await store.records(names, () => undefined);
        const given = wires.map((wire): boolean => Buffer.compare(wire, block.wire) === 0);
        assert.deepEqual(given, [true], `at horizon ${horizon}`);
        store = (await opened()).store;
      }
    });
});

/** A disk that knows which of its files are open. */
class WatchedDisk extends SimDisk {
  readonly #open = new Map<OpenFile, string>();

  override async open(path: string, flags: number): Promise<OpenFile> {
    const file = await super.open(path, flags);
    this.#open.set(file, path);
    return { ...file, close: async () => void this.#open.delete(file) };
  }

  get openPaths(): readonly string[] {
    return [...this.#open.values()];
  }
}

describe("a store leaves no file open", () => {
  let disk: WatchedDisk;
  let state: SimStateStore;

  const begin = (): void => {
    disk = new WatchedDisk(async () => undefined);
    state = new SimStateStore((work) => queueMicrotask(work));
  };
  beforeEach(begin);

  async function opened(): Promise<HostStore> {
    const { store } = await openHostStore("/data", {
      files: disk,
      openState: async () => state,
      openBlobs: async () => new SimBlobStore(),
      setAside: async () => state.clear(),
    });
    return store;
  }

  test("whichever step of the disk fails", async () => {
    const live = async (): Promise<void> => {
      const store = await opened();
      await store.markFailed("a test");
      await store.close();
    };
    await live();
    const { steps } = disk;
    for (let step = 1; step <= steps; step++) {
      begin();
      disk.plan({ step, what: "eio" });
      await live().catch(() => undefined);
      assert.deepEqual(disk.openPaths, [], `step ${step}`);
    }
  });

  test("if its state cannot be written at the end", async () => {
    const store = await opened();
    state.flushed = () => Promise.reject(new Error("the disk is full"));
    await assert.rejects(store.close(), /the disk is full/);
    assert.deepEqual(disk.openPaths, []);
  });

  test("if past batches are asked for after its end", async () => {
    const store = await opened();
    await store.close();
    await assert.rejects(store.past.log, { code: "STOPPED" });
    assert.deepEqual(disk.openPaths, []);
  });
});
