// Tier: quick
import assert from "node:assert/strict";
import { Readable } from "node:stream";
import { test } from "node:test";
import { ChangeLists } from "../../../src/app/host/content/index.ts";
import {
  UploadService,
  type UploadWriter,
} from "../../../src/app/host/publishing/upload-service.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { encodeChanges, signUpdate } from "../../../src/core/mirror/index.ts";
import { initialState } from "../../../src/core/replica/index.ts";
import type { BlobStore } from "../../../src/io/ports/index.ts";
import { castOf } from "../../support/mirror/evidence-cast.ts";
import { noTakedowns } from "../../support/storage/no-takedowns.ts";

const { network, verifier, signer } = castOf();

test("an update submitted while the epoch ends is refused; later it is ordered once", async () => {
  const alice = signer("alice");
  const content = sha256(Buffer.from("content"));
  const leaf = { kind: "file", digest: content, size: 7, executable: false } as const;
  const change = { path: "file", leaf, expect: "anything" } as const;
  const bytes = encodeChanges({ tree: "demo", baseHeight: 0, changes: [change] });
  const changes = { digest: sha256(bytes), bytes: bytes.length };
  const record = { group: network.group, publisher: alice.publicKey, tree: "demo", changes };
  const update = signUpdate({ ...record, nonce: "00".repeat(16) }, alice);
  const publishers = [{ key: alice.publicKey, name: "alice", trees: ["demo"] }];
  const state = initialState(network);
  let whyNot: UploadWriter["submitFault"];
  let isEnding = true;
  const ordered: unknown[] = [];
  const writer: UploadWriter = {
    state: { ...state, policy: { ...state.policy, publishers } },
    get submitFault() {
      return whyNot;
    },
    hasOutcome: () => false,
    publish: (one) => ordered.push(one.id),
    order: () => assert.fail(),
  };
  const blobs = {
    has: () => true,
    read: async () => bytes,
    space: { availableBytes: 1000 },
    suspects: { probe: async () => undefined },
    // The epoch ends while the service looks for the content.
    size: (digest: string) => {
      if (digest === content && isEnding)
        whyNot = { code: "STOPPED", detail: "the host is stopping" };
      return digest === content ? 7 : bytes.length;
    },
  } as unknown as BlobStore;
  const parts = {
    network,
    blobs,
    intake: blobs,
    writer,
    lists: new ChangeLists(blobs),
    takedowns: noTakedowns,
    repositories: { updateRefusal: async () => undefined },
    renewLease: () => undefined,
    currentFiles: () => () => undefined,
    budget: () => initialState(network),
  };
  const service = new UploadService(verifier, () => parts);
  const opened = await service.open(update.wire);
  assert.ok(opened.ok && opened.value.state === "open");
  const submitted = await service.submit(update.id);
  assert.ok(!submitted.ok && submitted.error.code === "STOPPED");
  assert.deepEqual(ordered, []);
  [whyNot, isEnding] = [undefined, false];
  for (const attempt of ["first", "repeated"])
    assert.ok((await service.submit(update.id)).ok, attempt);
  assert.deepEqual(ordered, [update.id]);
});

test("the content of an update in the order is taken, although a new update would be refused", async () => {
  const alice = signer("alice");
  const changes = { digest: sha256(Buffer.from("changes")), bytes: 7 };
  const record = { group: network.group, publisher: alice.publicKey, tree: "demo", changes };
  const update = signUpdate({ ...record, nonce: "00".repeat(16) }, alice);
  const pending = new Map();
  const state = { ...initialState(network), pending };
  const writer = { state, hasOutcome: () => false } as unknown as UploadWriter;
  const blobs = { has: () => false, size: () => undefined } as unknown as BlobStore;
  const parts = {
    network,
    blobs,
    intake: blobs,
    writer,
    lists: new ChangeLists(blobs),
    takedowns: noTakedowns,
    repositories: { updateRefusal: async () => undefined },
    renewLease: () => undefined,
    currentFiles: () => () => undefined,
    budget: () => initialState(network),
  };
  const service = new UploadService(verifier, () => parts);
  assert.equal((await service.open(update.wire)).ok, false);
  pending.set(update.id, {});
  assert.equal((await service.open(update.wire)).ok, true);
});

test("an abandoned upload gives up its content only when space is short", async (t) => {
  const alice = signer("alice");
  const bytes = encodeChanges({ tree: "demo", baseHeight: 0, changes: [] });
  const changes = { digest: sha256(bytes), bytes: bytes.length };
  const record = { group: network.group, publisher: alice.publicKey, tree: "demo", changes };
  const update = signUpdate({ ...record, nonce: "00".repeat(16) }, alice);
  const state = { ...initialState(network), pending: new Map([[update.id, {}]]) };
  const space = { availableBytes: 1000, hasRefused: false };
  const blobs = { has: () => false, size: () => undefined, space } as unknown as BlobStore;
  const service = new UploadService(verifier, () => ({
    network,
    blobs,
    intake: blobs,
    writer: { state, hasOutcome: () => false } as unknown as UploadWriter,
    lists: new ChangeLists(blobs),
    takedowns: noTakedowns,
    repositories: { updateRefusal: async () => undefined },
    renewLease: () => undefined,
    currentFiles: () => () => undefined,
    budget: () => initialState(network),
  }));
  let nowMs = 0;
  t.mock.method(performance, "now", () => nowMs);
  await service.open(update.wire);
  const isOpenAfter = (ms: number, hasRefused: boolean): boolean => {
    [nowMs, space.hasRefused] = [nowMs + ms, hasRefused];
    service.reserves(changes.digest);
    return service.find(update.id).ok;
  };
  assert.deepEqual(
    [isOpenAfter(600_000, false), isOpenAfter(60_000, true), isOpenAfter(600_000, true)],
    [true, true, false],
  );
});

test("a record alone neither reserves nor leases the blob that it names as its change list", async () => {
  const alice = signer("alice");
  const bytes = Buffer.from("a file, and no change list");
  const changes = { digest: sha256(bytes), bytes: bytes.length };
  const record = { group: network.group, publisher: alice.publicKey, tree: "demo", changes };
  const update = signUpdate({ ...record, nonce: "00".repeat(16) }, alice);
  const state = { ...initialState(network), pending: new Map([[update.id, {}]]) };
  const blobs = {
    has: () => true,
    size: () => bytes.length,
    read: async () => bytes,
    space: { availableBytes: 1000 },
  } as unknown as BlobStore;
  let leases = 0;
  const deps = {
    network,
    blobs,
    writer: { state, hasOutcome: () => false },
    lists: new ChangeLists(blobs),
    takedowns: noTakedowns,
    repositories: { updateRefusal: async () => undefined },
    renewLease: () => leases++,
  };
  const service = new UploadService(verifier, () => deps as never);
  await service.open(update.wire);
  assert.ok(service.find(update.id).ok);
  assert.deepEqual([service.reserves(changes.digest), leases], [false, 0]);
});

test("a request cannot repeat an empty blob", async (t) => {
  const digest = sha256(Buffer.alloc(0));
  const writer = { state: initialState(network), hasOutcome: () => false };
  const service = new UploadService(verifier, () => ({ writer }) as never);
  const value = { update: { record: {} }, blobs: new Map([[digest, 0]]) };
  t.mock.method(service, "find", () => ({ ok: true, value }));
  const body = Buffer.from(`${digest}00000000`.repeat(2), "hex");
  const stored = await service.putBlobs(digest, Readable.from([body]));
  assert.equal(stored.ok || stored.error.code, "NOT_NAMED");
});

test("a publisher does not pay for requests with a record that is ordered, and so public", () => {
  const writer = {
    state: { pending: new Set(["pending"]) },
    hasOutcome: (id: string) => id === "finished",
  };
  const { gate } = new UploadService(verifier, () => ({ writer }) as never);
  const payerOf = (id: string) => gate.payerOf({ id, record: { publisher: "alice" } } as never);
  assert.deepEqual(["new", "pending", "finished"].map(payerOf), ["alice", "", ""]);
});

test("a change list is checked and stored once, however often it is sent or its upload is opened", async () => {
  const alice = signer("alice");
  const removal = { path: "file", leaf: undefined, expect: "anything" } as const;
  const bytes = encodeChanges({ tree: "demo", baseHeight: 0, changes: [removal] });
  const changes = { digest: sha256(bytes), bytes: bytes.length };
  const record = { group: network.group, publisher: alice.publicKey, tree: "demo", changes };
  const update = signUpdate({ ...record, nonce: "00".repeat(16) }, alice);
  const state = { ...initialState(network), pending: new Map([[update.id, {}]]) };
  let stores = 0;
  const blobs = {
    has: () => stores > 0,
    size: () => undefined,
    putSmall: async () => stores++,
    space: { availableBytes: 1000, prioritise: () => undefined },
    suspects: { probe: async () => undefined },
  } as unknown as BlobStore;
  const writer = { state, hasOutcome: () => false };
  const deps = {
    network,
    blobs,
    writer,
    lists: new ChangeLists(blobs),
    budget: () => state,
    takedowns: noTakedowns,
    repositories: { updateRefusal: async () => undefined },
    renewLease: () => undefined,
  };
  const service = new UploadService(verifier, () => deps as never);
  const send = async () => {
    await service.open(update.wire);
    assert.deepEqual(await service.putChanges(update.id, Readable.from([bytes])), {
      ok: true,
      value: { blobs: 0 },
    });
  };
  await Promise.all(Array.from({ length: 50 }, send));
  await send();
  assert.equal(stores, 1);
  assert.equal(service.reserves(changes.digest), true);
  writer.hasOutcome = () => true;
  assert.equal(service.reserves(changes.digest), false, "a finished update reserves nothing");
});
