// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { Completion } from "../../../src/app/host/content/completion.ts";
import { RetryingTasks } from "../../../src/app/host/content/index.ts";
import { Notifier } from "../../../src/app/shared/async/index.ts";
import { bigEndian } from "../../../src/core/base/index.ts";
import { stateKeys } from "../../../src/core/mirror/index.ts";

test("a host that joined by snapshot pauses while no source has a file", async (t) => {
  // The pause must not run out, however long this process waits for a processor.
  t.mock.method(performance, "now", () => 0);
  const errors: string[] = [];
  const log = { error: ({ reason }: { reason: string }) => void errors.push(reason) };
  const notifier = new Notifier();
  const tasks = new RetryingTasks({ notifier, log, fatal: assert.fail } as never);
  let rounds = 0;
  let ended: Promise<void> = Promise.resolve();
  const completion = new Completion({
    state: { get: (key: string) => (key === stateKeys.firstHeight ? bigEndian(5, 6) : undefined) },
    archive: { height: () => ({}) },
    fetcher: { isStopped: false },
    newest: () => 5,
    fetchTrees: async () => {
      rounds++;
      return 1;
    },
    retry: (what: string, work: () => Promise<void>) => {
      ended = tasks.run(what, work);
      return ended;
    },
  } as never);
  completion.advance();
  for (let i = 0; i < 50; i++) {
    await new Promise((done) => setImmediate(done));
    notifier.notify();
  }
  notifier.close();
  await ended;
  assert.equal(rounds, 1);
  assert.match(errors.join(), /no host has 1 files of height 5/);
});

test("heights that are executed while the current one is in transit are prefetched, two at most", async () => {
  const records = [1, 2, 3, 4].map((height) => ({ height, changes: `list ${height}` }));
  const prefetched: string[] = [];
  let newest = 1;
  const completion = new Completion({
    state: { get: () => undefined },
    archive: { height: (height: number) => (height <= newest ? records[height - 1] : undefined) },
    fetcher: {
      complete: () => new Promise(() => undefined),
      prefetch: async ({ digest }: { digest: string }) => void prefetched.push(digest),
    },
    retainer: { needAt: () => undefined },
    fileLookup: () => () => undefined,
    whenDecrypted: () => Promise.resolve(),
    newest: () => newest,
    retry: (_: string, work: () => Promise<void>) => work(),
  } as never);
  for (; newest <= records.length; newest++) {
    completion.advance();
    await new Promise((done) => setImmediate(done));
  }
  assert.deepEqual(prefetched, ["list 2", "list 3"]);
});

test("a height does not wait for the decryption of a later one", { timeout: 20_000 }, async () => {
  const records = Array.from({ length: 20 }, (_, i) => ({
    height: i + 1,
    changes: "list",
    by: i + 1,
    changesBytes: 2 ** 20,
  }));
  const reached = await new Promise<number>((resolve) => {
    const timer = setTimeout(() => resolve(completion.height), 10_000);
    const completion: Completion = new Completion({
      state: { get: () => undefined, write: () => undefined },
      archive: { height: (height: number) => records[height - 1] },
      fetcher: {
        complete: async () => true,
        prefetch: async () => undefined,
        fetchAvailable: async () => 0,
      },
      retainer: { needAt: () => undefined },
      fileLookup: () => () => undefined,
      whenDecrypted: (by: number) => (by === 20 ? new Promise(() => undefined) : Promise.resolve()),
      newest: () => records.length,
      retry: (_: string, work: () => Promise<void>) => work(),
      onComplete: (height: number) => {
        if (height < 19) return;
        clearTimeout(timer);
        resolve(height);
      },
    } as never);
    completion.advance();
  });
  assert.equal(reached, 19);
});
