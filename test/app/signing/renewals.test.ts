// Tier: ci
import assert from "node:assert/strict";
import { test } from "node:test";
import { SimBlobStore } from "../../../sim/kernel/blob-store.ts";
import { DueGroups } from "../../../src/app/host/signing/due-groups.ts";
import { RenewalSchedule } from "../../../src/app/host/signing/renewal-schedule.ts";
import { Renewals } from "../../../src/app/host/signing/renewals.ts";
import { StaleTrees } from "../../../src/app/host/signing/stale-trees.ts";
import {
  type Publication,
  ThresholdPublisher,
} from "../../../src/app/host/signing/threshold-publisher.ts";
import { ContentHashes } from "../../../src/app/shared/signatures/content-hashes.ts";
import { CancelledError } from "../../../src/app/shared/signatures/signing.ts";
import { type Digest, defined, Height } from "../../../src/core/base/index.ts";
import { sha256, taggedDigest } from "../../../src/core/crypto/index.ts";
import {
  type Change,
  DirectoryStore,
  fingerprint,
  type Leaf,
  leavesOf,
  lookup,
  type SigningRule,
  stateKeys,
  writeRule,
} from "../../../src/core/mirror/index.ts";
import { encodeOutcome } from "../../../src/core/mirror/records.ts";
import type { StateStore } from "../../../src/io/ports/index.ts";
import { ThresholdWorld, timeUp } from "../../support/mirror/threshold-world.ts";
import { until } from "../../support/until.ts";

/** Hosts with files that were there before the writers had to sign them. */
class Before {
  readonly world = new ThresholdWorld(4);
  readonly #contents = new Map<Digest, Uint8Array>();
  /** Paths of which the log complains. */
  readonly complaints: string[] = [];
  /** The nonces of the writers' updates. */
  readonly nonces: string[] = [];
  /** What happens while the writers sign. */
  meanwhile: () => void = () => undefined;
  /** If set, no other writer requests the same updates, which then collect here. */
  unanswered: Publication[] | undefined;

  constructor() {
    this.world.change({ kind: "joint-key", name: "archive" });
    this.world.talk();
  }

  change(path: string, text: string): Change {
    const bytes = Buffer.from(text);
    const digest = sha256(bytes);
    this.#contents.set(digest, bytes);
    const leaf = { kind: "file", digest, size: bytes.length, executable: false } as const;
    return { path, leaf, expect: "anything" };
  }

  publish(...changes: readonly Change[]): void {
    this.world.publish(this.world.update("files", changes));
  }

  get #directories(): DirectoryStore {
    const { data } = this.world;
    return new DirectoryStore(
      (root) => data.get(stateKeys.node(root)),
      () => undefined,
    );
  }

  get files(): Readonly<Record<string, string>> {
    const found = lookup(this.#directories, this.world.state.trees, ["files"]);
    assert.ok(found?.kind === "directory");
    const textOf = (leaf: Leaf): string =>
      leaf.kind === "file" ? Buffer.from(this.#contents.get(leaf.digest) ?? "").toString() : "";
    const leaves = [...leavesOf(this.#directories, found.root)];
    return Object.fromEntries(leaves.map(({ path, leaf }) => [path, textOf(leaf)]));
  }

  /** A live view of the replicated state. */
  get replica(): object {
    const { world } = this;
    const directories = (): DirectoryStore => this.#directories;
    return {
      role: {
        get state() {
          return world.state;
        },
      },
      archive: {
        get directories() {
          return directories();
        },
      },
    };
  }

  /** Has all files signed that lack a signature. The signatures are false, which nobody checks here. */
  look(): Renewals {
    const { world } = this;
    const [named = assert.fail(), ...others] = [...world.state.thresholdKeys].map(([name, key]) => {
      return { name, publicKey: defined(key.publicKey, "a key"), createdS: 0, number: undefined };
    });
    const signing = {
      keys: new Map([
        ...[named, ...others].map((key) => [key.publicKey, key] as const),
        [world.publisher.publicKey, { ...named, name: "unrelated", createdS: 9_999_999_999 }],
      ]),
      get nowMs() {
        return world.state.tsMs;
      },
      signMany: async (_: string, messages: readonly Uint8Array[]) => {
        this.meanwhile();
        return messages.map(() => new Uint8Array(64));
      },
    };
    const publisher = {
      publish: async (publication: Publication) => {
        const { signed, nonce, onStored } = publication;
        onStored?.();
        if (this.unanswered?.push(publication)) await new Promise(() => undefined);
        this.nonces.push(nonce);
        for (const { digest, bytes } of signed.blobs) this.#contents.set(digest, bytes);
        // The writers would publish it without waiting for themselves, so this leaves out the unchanged files.
        const changes = signed.changes.filter(({ path, expect, leaf: next }) => {
          const leaf = lookup(this.#directories, world.state.trees, ["files", ...path.split("/")]);
          const isSame = leaf?.kind === "file" && fingerprint(leaf) === expect;
          return !isSame || (next && fingerprint(next)) !== expect;
        });
        world.publish(world.update("files", changes));
        world.nowMs += 2000;
        world.order(timeUp);
      },
    };
    const read = async (digest: Digest): Promise<Uint8Array> =>
      this.#contents.get(digest) ?? new Uint8Array(0);
    const lend = async function* (digest: Digest): AsyncGenerator<Uint8Array> {
      yield await read(digest);
    };
    const range: StateStore["range"] = ({ start, end, reverse }) =>
      [...world.data]
        .filter(([key]) => key >= start && key < end)
        .sort(([a], [b]) => (a < b === (reverse === true) ? 1 : -1));
    const of = {
      ...this.replica,
      store: { state: { get: (key: string) => world.data.get(key), range }, blobs: { read } },
      log: { warn: ({ path = "" }: { readonly path?: string }) => this.complaints.push(path) },
    };
    const renewals = new Renewals(
      of as unknown as ConstructorParameters<typeof Renewals>[0],
      {
        signing,
        publisher,
        hashes: new ContentHashes({ lend }),
      } as unknown as ConstructorParameters<typeof Renewals>[1],
    );
    renewals.poll();
    return renewals;
  }
}

test("a file that a publisher replaces while the writers sign the old one stays new", async () => {
  const before = new Before();
  const { world } = before;
  before.publish(before.change("a", "old"), before.change("b", "old"));
  const rule = writeRule({ form: "minisign", tree: "files", path: ["*"], timeoutS: 1 });
  const publishers = [defined(world.state.thresholdKeys.get("archive")?.publicKey, "a key")];
  world.change({ kind: "grant", publishers, needs: 1, name: "archive", trees: [rule] });
  let isReplaced = false;
  before.meanwhile = () => {
    if (isReplaced) return;
    isReplaced = true;
    before.publish(before.change("a", "new"));
    world.nowMs += 2000;
    world.order(timeUp);
    assert.equal(before.files["a"], "new");
  };
  before.look();
  const isDone = async (): Promise<boolean> => "b.minisig" in before.files && isReplaced;
  await until(isDone, 10_000, "the files are signed");
  assert.deepEqual([before.files["a"], before.files["b"]], ["new", "old"]);
});

test("the update with a file's first signature requires that file, since it may be published late", async () => {
  const before = new Before();
  const { world } = before;
  before.publish(before.change("a", "text"));
  const rule = writeRule({ form: "ssh", tree: "files", path: ["*"] });
  const publishers = [defined(world.state.thresholdKeys.get("archive")?.publicKey, "a key")];
  world.change({ kind: "grant", publishers, needs: 1, name: "archive", trees: [rule] });
  const unanswered: Publication[] = [];
  before.unanswered = unanswered;
  before.look();
  await until(async () => unanswered.length > 0, 10_000, "the update is requested");
  const source = unanswered[0]?.signed.changes.find(({ path }) => path === "a");
  assert.equal(source?.expect, fingerprint(defined(before.change("a", "text").leaf, "a leaf")));
});

test("a directory in the place of a signature keeps only that file from being signed", async () => {
  const before = new Before();
  before.publish(...["a", "a.sshsig/x", "b"].map((path) => before.change(path, "text")));
  const { world } = before;
  const rule = writeRule({ form: "ssh", tree: "files", path: ["*"], timeoutS: 1 });
  const publishers = [defined(world.state.thresholdKeys.get("archive")?.publicKey, "a key")];
  world.change({ kind: "grant", publishers, needs: 1, name: "archive", trees: [rule] });
  before.look();
  await until(async () => "b.sshsig" in before.files, 10_000, "the other file is signed");
  assert.deepEqual(before.complaints, ["a"]);
});

test("files of different keys share no update, even if their paths fall into one group", async () => {
  const before = new Before();
  const { world } = before;
  world.change({ kind: "joint-key", name: "other" });
  world.talk();
  let path = 0;
  while (DueGroups.groupOf(`${path}`) !== DueGroups.groupOf("a")) path++;
  before.publish(before.change("a", "text"), before.change(`${path}`, "text"));
  for (const [name, file] of Object.entries({ archive: "a", other: `${path}` })) {
    const rule = writeRule({ form: "ssh", tree: "files", path: [file], timeoutS: 1 });
    const publishers = [defined(world.state.thresholdKeys.get(name)?.publicKey, "a key")];
    world.change({ kind: "grant", publishers, needs: 1, name, trees: [rule] });
  }
  before.unanswered = [];
  before.look();
  await until(async () => before.unanswered?.length === 2, 10_000, "each key has its own update");
  assert.notEqual(before.unanswered[0]?.publisherKey, before.unanswered[1]?.publisherKey);
});

test("a tree is scanned again on the day after it changed, and only then", () => {
  const before = new Before();
  const stale = new StaleTrees(before.replica as never);
  const take = (day: number): readonly string[] => [...stale.take(["files"], day).keys()];
  assert.deepEqual([take(0), take(1)], [[], []]);
  before.publish(before.change("a", "a"));
  assert.deepEqual([take(1), take(2), take(2), take(3)], [[], ["files"], [], []]);
});

test("a file that cannot be signed is tried once, and the others are signed", async () => {
  const before = new Before();
  const { world } = before;
  before.publish(before.change("a", "no newline"), before.change("b", "a text\n"));
  const rule = writeRule({ form: "signify", tree: "files", path: ["*"], timeoutS: 1 });
  const publishers = [defined(world.state.thresholdKeys.get("archive")?.publicKey, "a key")];
  world.change({ kind: "grant", publishers, needs: 1, name: "archive", trees: [rule] });
  before.look();
  await until(async () => "b.sig" in before.files, 10_000, "the other one is signed");
  // Whatever it would try again, it does so in the next turns of the event loop.
  for (let i = 0; i < 100; i++) await new Promise((done) => setImmediate(done));
  assert.deepEqual(before.complaints, ["a"]);
});

test("a file that was published without its signature after the timeout is signed the next day", async () => {
  const before = new Before();
  const { world } = before;
  before.publish(before.change("a", "a"));
  const rule = writeRule({ form: "ssh", tree: "files", path: ["*"], timeoutS: 1 });
  const publishers = [defined(world.state.thresholdKeys.get("archive")?.publicKey, "a key")];
  world.change({ kind: "grant", publishers, needs: 1, name: "archive", trees: [rule] });
  const renewals = before.look();
  await until(async () => "a.sshsig" in before.files, 10_000, "the first file is signed");
  for (let i = 0; i < 100; i++) await new Promise((done) => setImmediate(done));
  before.publish(before.change("b", "b"));
  for (const ms of [2000, 86_400_000]) {
    world.nowMs += ms;
    world.order(timeUp);
  }
  assert.ok("b" in before.files && !("b.sshsig" in before.files));
  renewals.poll();
  await until(async () => "b.sshsig" in before.files, 10_000, "the second file is signed");
});

/** Has these files signed, and waits until `isDone` and whatever follows in the next turns of the event loop. */
async function signed(
  before: Before,
  rules: readonly SigningRule[],
  isDone: () => boolean,
): Promise<void> {
  const { world } = before;
  const publishers = [defined(world.state.thresholdKeys.get("archive")?.publicKey, "a key")];
  const trees = rules.map(writeRule);
  world.change({ kind: "grant", publishers, needs: 1, name: "archive", trees });
  before.look();
  await until(async () => isDone(), 10_000, "the files are signed");
  for (let i = 0; i < 100; i++) await new Promise((done) => setImmediate(done));
  assert.deepEqual(before.complaints, []);
}

const all = { tree: "files", path: ["*"] };

test("a writer gives up an update of links that no other writer requests", async (t) => {
  const before = new Before();
  before.publish({ path: "latest", leaf: { kind: "link", target: "a" }, expect: "anything" });
  before.publish(before.change("a", "a"));
  const rule = { ...all, form: "ssh" } as const;
  await signed(before, [{ ...rule, path: ["a"] }], () => "a.sshsig" in before.files);
  const unanswered: Publication[] = [];
  before.unanswered = unanswered;
  await signed(before, [rule], () => unanswered.length > 0);
  assert.equal(unanswered[0]?.isCancelled(), false);
  const laterMs = performance.now() + 121_000;
  t.mock.method(performance, "now", () => laterMs);
  assert.equal(unanswered[0]?.isCancelled(), true);
});

test("a key without a rule for the tree does not date its signatures", async () => {
  const before = new Before();
  before.publish(before.change("a", "a"));
  await signed(before, [{ ...all, form: "minisign" }], () => "a.minisig" in before.files);
  const [, timeS] = /timestamp:(\d+)/.exec(before.files["a.minisig"] ?? "") ?? [];
  assert.ok(Number(timeS) <= before.world.state.tsMs / 1000, timeS);
});

test("after a timeout, a writer retries at a multiple of its backoff in order time", async (t) => {
  const before = new Before();
  const { world } = before;
  before.publish(before.change("a", "a"));
  const publishers = [defined(world.state.thresholdKeys.get("archive")?.publicKey, "a key")];
  const trees = [writeRule({ ...all, form: "ssh" })];
  world.nowMs += 105_000 - (world.state.tsMs % 60_000);
  world.change({ kind: "grant", publishers, needs: 1, name: "archive", trees });
  let [nowMs, attempts] = [0, 0];
  t.mock.method(performance, "now", () => nowMs);
  before.meanwhile = () => {
    [nowMs, attempts] = [nowMs + 121_000, attempts + 1];
    throw new CancelledError();
  };
  const renewals = before.look();
  await until(async () => before.complaints.length > 0, 1e6, "the first attempt times out");
  const remainingMs = 60_000 - (world.state.tsMs % 60_000);
  assert.ok(remainingMs < 20_000);
  nowMs += remainingMs;
  renewals.poll();
  for (let i = 0; i < 100; i++) await new Promise((done) => setImmediate(done));
  assert.equal(attempts, 2);
});

test("a second form is added to files of which some are signed already", async () => {
  const before = new Before();
  before.publish(before.change("a", "a"), before.change("b", "b"));
  await signed(before, [{ ...all, form: "ssh", path: ["a"] }], () => "a.sshsig" in before.files);
  const both = (["ssh", "minisign"] as const).map((form) => ({ ...all, form }));
  await signed(before, both, () => "b.minisig" in before.files);
  const names = ["a", "a.minisig", "a.sshsig", "b", "b.minisig", "b.sshsig"];
  assert.deepEqual(Object.keys(before.files).sort(), names);
});

test("files with two forms that updates do not wait for are signed once", async () => {
  const before = new Before();
  before.publish(before.change("a", "a"), before.change("b", "b"));
  const ssh = { ...all, form: "ssh", timeoutS: 1 } as const;
  await signed(before, [ssh], () => "b.sshsig" in before.files);
  const { height } = before.world.state;
  const both = [ssh, { ...all, form: "minisign", timeoutS: 1 }] as const;
  await signed(before, both, () =>
    ["a.minisig", "b.minisig"].every((name) => name in before.files),
  );
  // One height for the rules, and one for each group of files.
  assert.equal(before.world.state.height, height + 3);
});

for (const [form, text] of [
  ["signify", `SHA256 (f) = ${"0".repeat(64)}\n`.repeat(150)],
  ["pacman", "b"],
] as const)
  test(`a long checksum list and a file for pacman are signed once: ${form}`, async () => {
    const before = new Before();
    before.publish(before.change("a", text));
    await signed(before, [{ ...all, form }], () => "a.sig" in before.files);
    assert.equal(before.files["a.sig"]?.endsWith(text), form === "signify");
    assert.equal(before.nonces.length, 1);
  });

test("without --days, a Release file gets its other signature again", async () => {
  const before = new Before();
  before.publish(before.change("Release", "Suite: a\n"));
  const rule = { form: "openpgp", tree: "files", path: ["Release"] } as const;
  await signed(before, [{ ...rule, days: 7 }], () => "InRelease" in before.files);
  assert.match(before.files["InRelease"] ?? "", /Valid-Until/);
  assert.ok(!("Release.gpg" in before.files));
  await signed(before, [rule], () => "Release.gpg" in before.files);
  assert.doesNotMatch(before.files["InRelease"] ?? "", /Valid-Until/);
});

test("the nonce of a renewal ignores when a signature was removed, which a writer may have dropped", async () => {
  const before = new Before();
  before.publish(before.change("a", "a"));
  const rule = { ...all, form: "ssh" } as const;
  const isSigned = (): boolean => "a.sshsig" in before.files;
  await signed(before, [rule], isSigned);
  await signed(before, [{ ...rule, path: ["other"] }], () => true);
  before.publish({ path: "a.sshsig", leaf: undefined, expect: "anything" });
  assert.ok(!isSigned());
  await signed(before, [rule], isSigned);
  assert.deepEqual(before.nonces, Array(2).fill(before.nonces[0]));
});

test("a renewal that repeats a published one gets another nonce", async () => {
  const { state, network, publisher: key } = new ThresholdWorld(1);
  const outcomes = new Map<string, Uint8Array>();
  const record = { height: Height(1), leaf: 0, conflicts: [], wire: new Uint8Array(0) };
  const sign = async ({ payload }: { readonly payload: { readonly body: Uint8Array } }) => {
    const id = taggedDigest("update", payload.body);
    outcomes.set(stateKeys.update(id), encodeOutcome({ ...record, outcome: "published" }));
  };
  const store = { state: outcomes, blobs: new SimBlobStore() };
  const publisher = new ThresholdPublisher(
    { network, store, role: { state }, fetcher: { lists: { add: () => undefined } } } as never,
    { keys: new Map([[key.publicKey, { name: "archive" }]]), sign } as never,
  );
  const publication = {
    tree: "files",
    baseHeight: state.height,
    nonce: "0".repeat(32),
    skipsFinished: true,
    signed: { changes: [{ path: "a", leaf: undefined, expect: "anything" }], blobs: [] },
    publisherKey: key.publicKey,
  } as unknown as Publication;
  await publisher.publish(publication);
  await publisher.publish(publication);
  assert.equal(outcomes.size, 2);
});

test("the writers sign no update that execution would refuse as malformed", async () => {
  const publisher = new ThresholdPublisher(
    { role: { state: { commitChanges: 100_000 } } } as never,
    {} as never,
  );
  const changes = [{ path: "a/../b", leaf: undefined, expect: "anything" }];
  const publication = { tree: "files", baseHeight: 0, signed: { changes, blobs: [] } };
  await assert.rejects(publisher.publish(publication as never), { code: "UNSIGNABLE" });
});

test("a tree is unchecked during its first scan, and from a timeout until the next", async () => {
  const schedule = new RenewalSchedule({ nowMs: 0 });
  for (const inputs of ["first", "next"]) {
    schedule.poll({ inputs, day: 0, trees: undefined }, async () => true);
    assert.equal(schedule.isUnchecked, true);
    await new Promise(setImmediate);
    assert.equal(schedule.isUnchecked, false);
    schedule.markTimedOut();
    assert.equal(schedule.isUnchecked, true);
  }
});
