// Tier: quick
import assert from "node:assert/strict";
import { mock, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { SignedUpdates } from "../../../src/app/host/signing/signed-updates.ts";
import { CancelledError } from "../../../src/app/shared/signatures/signing.ts";
import { Author } from "../../../src/core/base/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import {
  type Change,
  EncodedChanges,
  encodeChanges,
  signUpdate,
  writeRule,
} from "../../../src/core/mirror/index.ts";
import { realSigner } from "../../support/consensus/dag-world.ts";
import { ThresholdWorld } from "../../support/mirror/threshold-world.ts";

/** How often a writer begins to sign an update in 40 polls, if every attempt is cancelled. */
async function attempts(world: ThresholdWorld, voters: readonly number[]): Promise<number> {
  const { id, wire, record } = world.update("files", []);
  const update = {
    id,
    wire,
    publisher: record.publisher,
    heldBy: new Set(voters.map(Author)),
    approvedBy: new Set(),
    signatureWait: { kind: "indefinite" },
  };
  let count = 0;
  const read = (): never => {
    count++;
    throw new CancelledError();
  };
  const updates = new SignedUpdates(
    {
      network: world.network,
      nodeKey: world.writers[0]?.node,
      role: { state: { ...world.state, pending: new Map([[id, update]]) } },
      fetcher: { lists: { read } },
    } as never,
    { signing: { pollAgain: () => undefined } } as never,
  );
  for (let i = 0; i < 40; i++) {
    updates.poll();
    await setImmediate();
  }
  return count;
}

test("the updates of a publisher wait after 16 abandoned attempts", async () => {
  assert.equal(await attempts(new ThresholdWorld(4), [0, 1, 2]), 16);
});

test("an update is not signed while it lacks a vote, an approval or a grant", async () => {
  const world = new ThresholdWorld(4);
  assert.equal(await attempts(world, [0, 1]), 0);
  const publishers = [world.publisher.publicKey, realSigner().publicKey];
  world.change({ kind: "grant", publishers, needs: 2, name: "builders", trees: ["files"] });
  assert.equal(await attempts(world, [0, 1, 2]), 0);
  const alone = [world.publisher.publicKey];
  world.change({ kind: "grant", publishers: alone, needs: 1, name: "p", trees: ["other"] });
  assert.equal(await attempts(world, [0, 1, 2]), 0);
});

/** A writer with two large updates of `files/f` that wait for signatures. The publisher has the grant `pattern`. */
function twoLargeUpdates(pattern: string, { isText = false } = {}) {
  const world = new ThresholdWorld(4);
  const publicKey = world.createKey("k");
  const trees = [writeRule({ form: isText ? "note" : "minisign", tree: "files", path: ["*"] })];
  world.change({ kind: "grant", publishers: [publicKey], needs: 1, name: "k", trees });
  const publishers = [world.publisher.publicKey];
  world.change({ kind: "grant", publishers, needs: 1, name: "p", trees: [pattern] });
  const leaf = { kind: "file", digest: sha256(Buffer.of()), size: 4e6, executable: false } as const;
  const changes: readonly Change[] = isText
    ? [..."abcdefghijklmno"].map((path) => ({ path, leaf, expect: "anything" }))
    : [{ path: "f", leaf: undefined, expect: "anything" }];
  const pending = [0, 1].map(() => {
    const { record } = world.update("files", changes);
    const large = { ...record, changes: { ...record.changes, bytes: 9_000_000 } };
    const { id, wire } = signUpdate(isText ? record : large, world.publisher.signer);
    const votes = { heldBy: new Set([0, 1, 2]), approvedBy: new Set() };
    return {
      id,
      wire,
      publisher: record.publisher,
      ...votes,
      signatureWait: { kind: "indefinite" },
    };
  });
  const state = { ...world.state, pending: new Map(pending.map((one) => [one.id, one])) };
  const list = new EncodedChanges(encodeChanges({ tree: "files", baseHeight: 0, changes }));
  const signed: string[] = [];
  const read = mock.fn(() => list);
  const readFile = mock.fn(() => new Promise(() => undefined));
  let onPoll = (): void => undefined;
  const updates = new SignedUpdates(
    {
      network: world.network,
      nodeKey: world.writers[0]?.node,
      role: { state },
      store: { blobs: { read: readFile } },
      archive: {},
      fetcher: { lists: { read } },
      log: { warn: assert.fail },
    } as never,
    {
      signing: {
        keys: new Map([[publicKey, { publicKey, createdS: 1 }]]),
        pollAgain: () => onPoll(),
      },
      publisher: { publish: ({ source }: { source: { url: string } }) => signed.push(source.url) },
    } as never,
  );
  const attempt = () =>
    new Promise<void>((resolve) => {
      onPoll = resolve;
      updates.poll();
    });
  return { updates, attempt, read, readFile, signed, ids: pending.map(({ id }) => id) };
}

test("a large update whose signatures do not publish it lets the next one go first", async () => {
  const { attempt, signed, ids } = twoLargeUpdates("files");
  for (const _ of ids) await attempt();
  assert.deepEqual(signed, ids);
});

test("an update is read once, and not signed, while its publisher may write only other paths", async () => {
  const { updates, read, signed, ids } = twoLargeUpdates("files/other");
  for (let i = 0; i < 40; i++) {
    updates.poll();
    await setImmediate();
  }
  assert.deepEqual([signed, read.mock.callCount()], [[], ids.length]);
});

test("short lists whose files fill the memory are signed one after the other", async () => {
  const { updates, read, readFile } = twoLargeUpdates("files", { isText: true });
  for (let i = 0; i < 20; i++) {
    updates.poll();
    await setImmediate();
  }
  assert.deepEqual([read.mock.callCount(), readFile.mock.callCount()], [2, 1]);
});
