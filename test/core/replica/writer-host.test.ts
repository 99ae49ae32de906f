// Tier: quick
import assert from "node:assert/strict";
import { beforeEach, describe, test } from "node:test";
import { encodeMessage, type PeerMessage, planOf, World } from "../../../sim/index.ts";
import { Author, type Digest, limits, Round } from "../../../src/core/base/index.ts";
import { decode, encode, type Value } from "../../../src/core/codec/index.ts";
import { segmentOf } from "../../../src/core/consensus/index.ts";
import {
  type HostEffect,
  type HostRecord,
  type HostRecovery,
  initialState,
  WriterHost,
} from "../../../src/core/replica/index.ts";

const world = new World(planOf(1, { n: 4 }));
const { network, signatures } = world;

const hello: PeerMessage = {
  type: "hello",
  group: network.group,
  epoch: network.epoch,
  fromRound: 0,
  lastCommit: 0,
  recipientNewest: undefined,
  senderNewest: undefined,
};

describe("the links of a writer", () => {
  let host: WriterHost;
  let nowMs: number;
  let records: HostRecord[];

  beforeEach(() => {
    nowMs = 1000;
    records = [];
    host = new WriterHost({
      network,
      author: Author(0),
      blockSigner: signatures.signer("w0 block"),
      cosignSigner: signatures.signer("w0 cosign"),
      hostSigner: signatures.signer("w0 node"),
      verifier: signatures.verifier,
      view: { get: () => undefined, changes: () => undefined },
      pacing: { leaderTimeoutMs: 250, minRoundMs: 0 },
      recovery: {
        records: [],
        state: initialState(network),
        due: undefined,
        guard: { signedUpTo: 0, checkpoint: { size: 0, root: new Uint8Array(32) } },
        maySign: true,
      },
      seed: 1,
      nonce: new Uint8Array(16),
    });
  });

  const step = (input: Parameters<WriterHost["step"]>[0]): readonly HostEffect[] => {
    const made = host.step(input, nowMs++);
    records.push(...made.records);
    return made.effects;
  };
  const up = (peer: number, session = 1): readonly HostEffect[] =>
    step({ type: "peer-up", peer: Author(peer), session });
  const says = (peer: number, message: PeerMessage): readonly HostEffect[] =>
    step({ type: "message", peer: Author(peer), frame: encodeMessage(message) });
  const drops = (effects: readonly HostEffect[]): string[] =>
    effects.flatMap((effect) => (effect.type === "dropped" ? [effect.code] : []));

  test("hello comes first on each link, and each message names its link", () => {
    for (const session of [7, 9]) {
      const [first] = up(1, session);
      assert.ok(first?.type === "send");
      assert.deepEqual(first.link, { peer: 1, session });
      step({ type: "peer-down", peer: Author(1) });
    }
    up(1, 11);
    assert.deepEqual(drops(says(1, { type: "nudge" })), ["NO_HELLO"]);
    assert.deepEqual(drops(says(1, hello)), []);
    assert.deepEqual(drops(says(1, hello)), ["SECOND_HELLO"]);
  });

  test("a peer of a later release may add fields and messages", () => {
    up(1);
    const known = decode(encodeMessage(hello));
    assert.ok(known.ok && Array.isArray(known.value));
    const from = (value: Value): string[] =>
      drops(step({ type: "message", peer: Author(1), frame: encode(value) }));
    assert.deepEqual(from([...known.value, "more", 7]), []);
    for (let i = 0; i < 2000; i++)
      assert.deepEqual(from([132 + (i % 124), "new"]), ["LATER_MESSAGE"]);
    assert.deepEqual(from([127, "new"]), ["MALFORMED_SHAPE"]);
    // What costs time to decode is a fault, as it was before.
    for (const long of [[[1]], "x".repeat(65), new Uint8Array(65)])
      assert.deepEqual(from([8, long]), ["MALFORMED_SHAPE"]);
  });

  test("blocks go only to peers that sent hello", () => {
    for (const peer of [1, 2, 3]) up(peer, peer * 10);
    for (const peer of [1, 2]) says(peer, hello);
    // The third one could know what an older copy of the disk lacks. The host waits a second for it.
    nowMs += 1000;
    const segment = segmentOf(0, [Buffer.from("a message")]);
    const effects = step({ type: "submit", ticket: 1, segment });
    const said = effects.flatMap((effect) => (effect.type === "broadcast" ? [effect.links] : []));
    assert.deepEqual(said, [
      [
        { peer: 1, session: 10 },
        { peer: 2, session: 20 },
      ],
    ]);
  });

  const submit = (): readonly HostEffect[] =>
    step({ type: "submit", ticket: 1, segment: segmentOf(0, [Buffer.from("a message")]) });
  /** Whether the host signed since the last call. */
  const hasSigned = (): boolean => {
    const taken = records;
    records = [];
    return taken.some(({ type }) => type === "guard");
  };

  test("a host with a possibly old disk signs nothing while f+1 peers report that they are far ahead", () => {
    for (const peer of [1, 2, 3]) up(peer);
    for (const peer of [1, 2]) says(peer, { ...hello, lastCommit: 100 });
    says(3, hello);
    submit();
    nowMs += 60_000;
    step({ type: "tick" });
    assert.deepEqual(
      [hasSigned(), host.vitals.isSigning, host.vitals.isPaused],
      [false, false, true],
    );
  });

  test("one peer's claim to be far ahead makes a starting host look for batches, but does not pause it", () => {
    for (const peer of [1, 2, 3]) up(peer);
    const effects = says(1, { ...hello, lastCommit: 100 });
    assert.ok(effects.some(({ type }) => type === "lag"));
    says(2, hello);
    submit();
    nowMs += 1000;
    step({ type: "tick" });
    assert.deepEqual([hasSigned(), host.vitals.isPaused], [true, false]);
  });

  test("a peer of release 0.4.0 still gets the batches that it requests over its link", () => {
    up(1);
    says(1, hello);
    const served = says(1, { type: "sync", after: 7 }).find((one) => one.type === "serve-range");
    assert.deepEqual([served?.link.peer, served?.after], [1, 7]);
  });

  test("a block is not served under the name of another author", () => {
    for (const peer of [1, 2, 3]) up(peer);
    for (const peer of [1, 2, 3]) says(peer, hello);
    submit();
    const [name] = records.flatMap((one) => (one.type === "log" ? (one.record.name ?? []) : []));
    assert.ok(name);
    const refs = [0, 2].map((author) => ({
      round: Round(name.place),
      author: Author(author),
      digest: name.digest as Digest,
    }));
    const served = says(1, { type: "fetch", refs }).find((one) => one.type === "serve-records");
    assert.deepEqual(
      served?.names.filter((one) => host.recent(one) !== undefined),
      [name],
    );
  });

  test("a host that signed since its start ignores claims of peers to be far ahead", () => {
    for (const peer of [1, 2, 3]) up(peer);
    for (const peer of [1, 2]) says(peer, hello);
    submit();
    assert.equal(
      hasSigned(),
      false,
      "the third peer may know what an older copy of the disk lacks",
    );
    assert.equal(host.vitals.isSigning, true, "requests are taken meanwhile");
    nowMs += 1000;
    step({ type: "tick" });
    assert.equal(hasSigned(), true);
    up(2, 2);
    for (const peer of [2, 3]) says(peer, { ...hello, lastCommit: 100 });
    assert.equal(host.vitals.isSigning, true);
  });

  test("an unsolicited answer is dropped", () => {
    up(1);
    says(1, hello);
    const range = { commits: [], voters: [] };
    assert.deepEqual(drops(says(1, { type: "range", range })), ["NOT_ASKED"]);
  });

  test("a peer with too many faults is disconnected, and then ignored", () => {
    up(1);
    says(1, hello);
    const effects = Array.from({ length: limits.peerFaultsMax + 5 }, () => says(1, hello)).flat();
    const cuts = effects.filter(({ type }) => type === "disconnect");
    assert.equal(cuts.length, 1);
    assert.equal(drops(effects).length, limits.peerFaultsMax + 1);
  });
});

test("commits in the log that are not in the state are executed before new ones", () => {
  const alone = new World(planOf(1, { n: 1 }));
  const hostOf = (records: HostRecovery["records"]): WriterHost =>
    new WriterHost({
      network: alone.network,
      author: Author(0),
      blockSigner: alone.signatures.signer("w0 block"),
      cosignSigner: alone.signatures.signer("w0 cosign"),
      hostSigner: alone.signatures.signer("w0 node"),
      verifier: alone.signatures.verifier,
      view: { get: () => undefined, changes: () => undefined },
      pacing: { leaderTimeoutMs: 250, minRoundMs: 0 },
      recovery: {
        records,
        state: initialState(alone.network),
        due: undefined,
        guard: {
          signedUpTo: records.filter(({ name }) => name !== undefined).length,
          checkpoint: { size: 0, root: new Uint8Array(32) },
        },
        maySign: true,
      },
      seed: 1,
      nonce: new Uint8Array(16),
    });
  const submit = { type: "submit", ticket: 1, segment: segmentOf(0, [Buffer.from("m")]) } as const;
  const first = hostOf([]).step(submit, 1000).records;
  const records = first.flatMap((one) => (one.type === "log" ? [one.record] : []));
  const commits = records.filter(({ batch }) => batch !== undefined);
  assert.ok(commits.length > 0);
  const executed = hostOf(records)
    .step(submit, 2000)
    .effects.flatMap((effect) => (effect.type === "executed" ? [effect.commit] : []));
  assert.deepEqual(
    executed,
    Array.from({ length: executed.length }, (_, i) => i + 1),
  );
  assert.ok(executed.length > commits.length);
});
