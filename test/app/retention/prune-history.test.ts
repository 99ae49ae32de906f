// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { SimDisk, SimStateStore } from "../../../sim/index.ts";
import { PastDirectories } from "../../../src/app/host/retention/past-directories.ts";
import { SnapshotFiles } from "../../../src/app/host/store/epochs/snapshot-files.ts";
import { restoreSnapshot } from "../../../src/app/host/store/epochs/state-transfer.ts";
import {
  createSnapshot,
  type EpochSnapshot,
  readPieceList,
  removeOrphanedPieces,
} from "../../../src/app/host/store/index.ts";
import { bigEndian, type Digest, defined, Prng } from "../../../src/core/base/index.ts";
import { rootOf, type Signer } from "../../../src/core/crypto/index.ts";
import {
  type Change,
  changesDigest,
  encodeChanges,
  encodeState,
  leavesOf,
  PathHistory,
  type StageLink,
  stateKeys,
} from "../../../src/core/mirror/index.ts";
import { fakeSigner } from "../../support/consensus/dag-world.ts";
import { held, Replica, update } from "../../support/mirror/mirror-replica.ts";
import { tier } from "../../support/scope.ts";
import { changeTo, RetainingHost } from "../../support/storage/retaining-host.ts";

const [admin, alice] = ["admin", "alice"].map((name) => fakeSigner(name)) as [Signer, Signer];

/** A host that executes updates on its stores. */
class Host extends RetainingHost {
  readonly replica = new Replica(admin, [alice]);
  readonly snapshots = new SnapshotFiles(new SimDisk(async () => undefined), "/data");

  constructor(heights = "all", protocol = 3, trees: readonly string[] = []) {
    super({ retain: { heights }, trees, state: new SimStateStore(() => undefined) });
    this.replica.state = { ...this.replica.state, protocol };
    this.replica.data.get = (key) => this.state.get(key);
  }

  async collect(): Promise<void> {
    Object.assign(this.executed, this.replica.state);
    await this.collector().run();
  }

  async snapshot(sizes = {}): Promise<EpochSnapshot> {
    const { state } = this.replica;
    const entries = await this.state.frozen();
    const ended = { epoch: 1, protocol: state.protocol, entries, state: encodeState(state) };
    const control = { isStopped: () => false, pause: async () => undefined, ...sizes };
    return defined(await createSnapshot(ended, this, control), "nothing stops it");
  }

  /** Restores the snapshot of `source`, whose pieces it fetches first if that is another host. */
  async restore(source: Host, snapshot: EpochSnapshot, state = source.replica.state) {
    const list = await readPieceList(source.snapshots, snapshot);
    for (const piece of [snapshot, ...(list.ok ? list.value.pieces : [])])
      await this.snapshots.put(piece, defined(await source.snapshots.read(piece), "it is there"));
    const parent = { network: { epoch: 0 }, at: { size: state.log.size, root: rootOf(state.log) } };
    const newest = { epoch: 1, parent } as never;
    this.replica.state = (await restoreSnapshot(this, { snapshot, newest })).ended;
  }

  keysIn(space: string): readonly string[] {
    return this.state.keys({ start: `${space}/`, end: `${space}0` });
  }

  /** Each file of a height, with the time of its last change. */
  filesAt(height: number): string[] {
    const leaves = leavesOf(this.archive.directories, this.archive.height(height)?.trees);
    return Array.from(leaves, ({ path }) => {
      const [tree = "", ...names] = path.split("/");
      return `${path} ${this.archive.changedMs(tree, names.join("/"), height)}`;
    });
  }
}

interface Sending {
  readonly tree?: string;
  readonly stage?: StageLink;
  readonly afterMs?: number;
}

/** Has all hosts execute an update. Returns the link to it, if it was published. */
function send(hosts: readonly Host[], changes: readonly Change[], sending: Sending = {}) {
  const { tree = "tree", stage, afterMs = 2000 } = sending;
  const { replica: first } = defined(hosts[0], "there is a host");
  const { id, message } = update(first, alice, changes, { tree, ...(stage && { stage }) });
  const follows = changesDigest(encodeChanges({ tree, baseHeight: 0, changes, stage }));
  for (const { replica, state } of hosts) {
    replica.changes.set(follows, defined(first.changes.get(follows), "it was just made"));
    const votes = [0, 1, 2].map((writer) => held(writer, id));
    const done = replica.run([message, ...votes], replica.state.tsMs + afterMs);
    assert.ok("writes" in done);
    state.write(done.writes, [[stateKeys.mirror, encodeState(replica.state)]]);
  }
  return first.outcomes().at(-1) === "published" ? { name: tree, follows } : undefined;
}

/** Replaces the package of one version by that of the next, and changes the index. */
function sendVersion(hosts: readonly Host[], version: number): void {
  const [old, next] = [version - 1, version].map((n) => `pool/${String(n).padStart(3, "0")}`);
  const changes = [changeTo("index", `${version}`), changeTo(`${old}`, undefined)];
  assert.ok(send(hosts, [...changes, changeTo(`${next}`, `package ${version}`)]));
}

/** Publishes a random update, part or switch. `stages` has the last list of each open stage. */
function sendRandom(hosts: readonly Host[], stages: Map<string, StageLink>, random: Prng): void {
  const paths = new Set(Array.from({ length: 3 }, () => `${random.below(2)}/${random.below(3)}`));
  const textOf = (): string | undefined => ["a", "b", undefined][random.below(3)];
  const changes = [...paths].sort().map((path) => changeTo(path, textOf()));
  const [name, action] = [`tree~s000000${random.below(2)}`, random.below(4)];
  const stage = action === 0 ? undefined : stages.get(name);
  const afterMs = [1, 3000][random.below(2)] ?? 1;
  const tree = action < 2 ? "tree" : name;
  const link = send(hosts, changes, { tree, afterMs, ...(stage && { stage }) });
  if (link !== undefined && tree === name) stages.set(name, link);
  else if (link !== undefined && stage !== undefined) stages.delete(name);
}

test(
  "hosts agree on states and snapshots, whatever history they have dropped or never had",
  tier("ci"),
  async () => {
    for (const seed of [1, 2]) {
      const [random, stages] = [new Prng(seed), new Map<string, StageLink>()];
      const [full, pruning] = [new Host(), new Host("3", 3, seed === 1 ? ["other"] : [])];
      let joiner = new Host();
      for (let step = 1; step <= 60; step++) {
        sendRandom([full, pruning, joiner], stages, random);
        if (step % 2 === 0) await pruning.collect();
        const { height } = full.replica.state;
        for (const kept of [height - 2, height - 1, height])
          assert.deepEqual(pruning.filesAt(kept), full.filesAt(kept), `${seed}: height ${kept}`);
        if (step % 20 !== 0) continue;
        const snapshot = await full.snapshot();
        assert.deepEqual(await pruning.snapshot({ linesPerBlock: 1 }), snapshot, `${seed}/${step}`);
        assert.deepEqual(await joiner.snapshot(), snapshot, `${seed}/${step}`);
        joiner = new Host();
        await joiner.restore(pruning, snapshot);
      }
      assert.ok(full.replica.state.height > 25 && full.keysIn("p").length > 60);
      assert.ok(pruning.keysIn("n").length < full.keysIn("n").length / 3);
    }
  },
);

/** The time with which each of a full host and a new one would sign the path `a`. */
async function signingTimes(full: Host): Promise<number[]> {
  const joiner = new Host();
  await joiner.restore(full, await full.snapshot());
  return [full, joiner].map(({ state }) => new PathHistory(state, "tree").latestMs("a"));
}

test("of two overlapping stages, the one that switches last dates a path", async () => {
  const host = new Host();
  send([host], [changeTo("a", "old")]);
  const first = send([host], [changeTo("a", "new")], { tree: "tree~s0000000" });
  const second = send([host], [changeTo("a", "old")], { tree: "tree~s0000001" });
  for (const [i, stage] of [second, first].entries())
    assert.ok(stage && send([host], [changeTo(`b${i}`, "x")], { stage }));
  const { height, tsMs } = host.replica.state;
  assert.equal(host.archive.changedMs("tree", "a", height), tsMs);
  assert.deepEqual(await signingTimes(host), [tsMs, tsMs]);
});

test("hosts date a signature alike if a switch is dated before the change that it follows", async () => {
  const host = new Host();
  for (let i = 0; i < 12; i++) send([host], [changeTo("a", `${i}`)], { afterMs: 100 });
  const stage = send([host], [changeTo("a", "x")], { tree: "tree~s0000000", afterMs: 100 });
  assert.ok(stage && send([host], [changeTo("b", "x")], { stage, afterMs: 100 }));
  const switchMs = host.replica.state.tsMs + 5000;
  assert.deepEqual(await signingTimes(host), [switchMs, switchMs]);
  send([host], [changeTo("c", "x")], { afterMs: 60_000 });
  assert.deepEqual(await signingTimes(host), [switchMs, switchMs]);
});

test("with retention, directories, path history and content level off", async () => {
  const host = new Host("2");
  const counts: number[][] = [];
  for (let version = 1; version <= 60; version++) {
    await host.store([`${version}`, `package ${version}`]);
    sendVersion([host], version);
    if (version % 20 !== 0) continue;
    await host.collect();
    const { blobs } = await host.collector().run();
    counts.push([blobs, ...["n", "p", "q"].map((space) => host.keysIn(space).length)]);
  }
  assert.deepEqual(counts, Array(3).fill([4, 6, 6, 3]));
});

test("a host removes no history without a setting, or before protocol version 3", async () => {
  for (const host of [new Host("all"), new Host("1", 2)]) {
    for (const version of [1, 2, 3]) sendVersion([host], version);
    const keys = (): readonly string[] => ["n", "p", "q"].flatMap((space) => host.keysIn(space));
    const before = keys();
    await host.collect();
    assert.deepEqual(keys(), before);
  }
});

test("a host that restores its own snapshot has its history again, and none of a later height", async () => {
  const host = new Host();
  for (const version of [1, 2, 3]) sendVersion([host], version);
  const [snapshot, { state }] = [await host.snapshot(), host.replica];
  await removeOrphanedPieces(host);
  const [files, history] = [host.filesAt(1), host.keysIn("p")];
  sendVersion([host], 4);
  await host.restore(host, snapshot, state);
  assert.deepEqual([host.filesAt(1), host.keysIn("p")], [files, history]);
  (host.state as SimStateStore).clear();
  await host.restore(host, snapshot, state);
  assert.deepEqual([host.filesAt(1), host.keysIn("p")], [files, history]);
});

test("a new host fetches the directories of past heights level by level, despite a liar", async () => {
  const [source, joiner] = [new Host(), new Host()];
  for (let version = 1; version <= 30; version++) sendVersion([source], version);
  await joiner.restore(source, await source.snapshot());
  assert.deepEqual([joiner.keysIn("n").length, joiner.keysIn("p").length], [3, 2]);
  const requests: string[] = [];
  async function* request(name: string, roots: ReadonlySet<Digest>) {
    requests.push(name);
    for (const root of name === "empty" ? [] : roots)
      yield {
        bytes: name === "liar" ? Buffer.from("lie") : (source.archive.nodes(root) as Buffer),
      };
  }
  const heights = Array.from({ length: 30 }, (_, i) => 30 - i);
  const fetchFrom = (...names: string[]) => {
    const { state, archive } = joiner;
    const deps = { state, archive, request, sources: () => names, isStopped: () => false };
    return new PastDirectories(deps).fetch(heights);
  };
  assert.equal(await fetchFrom("liar"), "none-responded");
  assert.equal(await fetchFrom("liar", "empty"), "some-responded");
  requests.length = 0;
  assert.equal(await fetchFrom("empty"), "all-responded");
  await joiner.collect();
  assert.equal(await fetchFrom("liar", "honest"), "complete");
  assert.deepEqual(requests, ["empty", "liar", "honest", "honest", "honest"]);
  assert.deepEqual(joiner.keysIn("n"), source.keysIn("n"));
  const root = defined(source.archive.height(1)?.trees, "the height has files");
  joiner.state.write([[stateKeys.node(root), Buffer.from("damaged")]]);
  await assert.rejects(joiner.collect(), { code: "STORAGE_STATE_CORRUPT" });
  assert.equal(await fetchFrom("honest"), "complete");
});

test("a restored host keeps its content while a host that may have its directories is down", async () => {
  const [source, host] = [new Host(), new Host()];
  for (const version of [1, 2, 3]) sendVersion([source], version);
  await host.store(["package 1"]);
  await host.restore(source, await source.snapshot());
  const isRefusedIf = async (past: Host["past"]): Promise<void> => {
    host.past = past;
    await assert.rejects(host.collect(), { code: "INCOMPLETE" });
    assert.ok(host.has("package 1"));
  };
  await isRefusedIf("some-responded");
  host.state.write([[stateKeys.directoriesDeadline, bigEndian(1, 6)]]);
  await isRefusedIf("none-responded");
  host.past = "some-responded";
  await host.collect();
  assert.ok(!host.has("package 1"), "one host cannot delay it beyond the deadline");
});

test("the directories of the stored certified state stay, because a split continues from it", async () => {
  const host = new Host("1");
  sendVersion([host], 1);
  host.state.write([[stateKeys.certifiedState, encodeState(host.replica.state)]]);
  const files = host.filesAt(1);
  for (const version of [2, 3]) sendVersion([host], version);
  await host.collect();
  assert.deepEqual(host.filesAt(1), files);
});

test("a state with too many pieces is an error", async () => {
  for (const protocol of [2, 3])
    await assert.rejects(new Host("all", protocol).snapshot({ piecesMax: 0 }), {
      code: "SNAPSHOT_TOO_LARGE",
    });
});
