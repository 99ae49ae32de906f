// Tier: quick
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { describe, it } from "node:test";
import {
  encodeEvidence,
  judge,
  judgeForOrder,
  wrongVerdict,
} from "../../../src/core/accountability/index.ts";
import { Author, type Digest, defined, limits } from "../../../src/core/base/index.ts";
import {
  decodeSigning,
  encodeThresholdMessage,
  forwardingFault,
  keyOffences,
  type MirrorEvent,
  messageKinds,
  readConviction,
  readSharings,
  readThresholdMessage,
  stateKeys,
  type ThresholdMessageBody,
} from "../../../src/core/mirror/index.ts";
import { attemptId } from "../../../src/core/mirror/threshold/attempt.ts";
import { excludedWriters } from "../../../src/core/mirror/threshold/key-offenders.ts";
import { isKind, signingId } from "../../../src/core/mirror/threshold/messages.ts";
import { buildAttempt } from "../../../src/core/mirror/threshold/signings.ts";
import { mirrorConfigOf } from "../../../src/core/replica/index.ts";
import { newNonces } from "../../../src/core/secret/index.ts";
import { forgedBlame } from "../../support/mirror/forged-proofs.ts";
import { signedBy } from "../../support/mirror/threshold-lies.ts";
import {
  jointLies,
  lying,
  ThresholdWorld,
  timeUp,
  verifier,
} from "../../support/mirror/threshold-world.ts";
import { tier } from "../../support/scope.ts";

const writerOf = (world: ThresholdWorld, index: number) =>
  defined(world.writers[index - 1], "a writer");
const keyOf = (world: ThresholdWorld) => defined(world.state.thresholdKeys.get("k"), "the key");
const codes = (events: readonly MirrorEvent[]) =>
  events.flatMap((event) => (event.type === "ignored" ? [event.code] : []));
const excluded = (world: ThresholdWorld) =>
  excludedWriters(keyOf(world), { state: world.state, configuration: world.network.configuration });
const order = (world: ThresholdWorld, author: number, bytes: Uint8Array) =>
  world.order({ author: Author(author - 1), kind: messageKinds.joint, bytes });

/** A message of the writer with this index, for the key's current round. */
function from(world: ThresholdWorld, index: number, body: ThresholdMessageBody): Uint8Array {
  const { changeId, round } = keyOf(world);
  const message = { key: "k", changeId, round, epoch: world.network.epoch, index, body };
  return signedBy(writerOf(world, index), message, world);
}

/** A key whose shares the last writers have not confirmed, so that they can still blame. */
function withKey({ n = 4, protocol = 5, unconfirmed = 0 } = {}): ThresholdWorld {
  const world = new ThresholdWorld(n, 1, { protocol });
  world.isRestarting = n <= 4;
  for (const writer of world.writers.slice(n - unconfirmed)) writer.lie = () => undefined;
  world.change({ kind: "joint-key", name: "k", ...(protocol > 1 && { allowsAbsent: true }) });
  world.talk();
  assert.notEqual(keyOf(world).publicKey, undefined);
  return world;
}

/** The blame of writer 4 against an honest dealer, and the same as evidence. */
function framing(world: ThresholdWorld, dealer: number) {
  const dealing = readSharings("k", world).current?.dealings.get(dealer);
  assert.ok(dealing !== undefined && isKind(dealing, "deals"));
  const key = defined(writerOf(world, 4).keys.values().next().value, "a block key");
  const blame = from(world, 4, forgedBlame(dealing, { index: 4, key, by: 1 }));
  const message = readThresholdMessage(blame);
  assert.ok(message.ok);
  const about = encodeThresholdMessage(dealing);
  const evidence = encodeEvidence(world.network, {
    kind: "false-part",
    message: message.value,
    about,
  });
  return { blame, evidence };
}

/** Signs until a liar has spoiled an attempt. */
function catchLiar(world: ThresholdWorld, index: number): Digest {
  const liar = writerOf(world, index);
  liar.lie = lying(jointLies["gives a wrong part"], world);
  const request = { key: "k", payload: { kind: "messages", messages: [randomBytes(8)] } } as const;
  const view = {
    state: world.state,
    get: world.get,
    configuration: world.network.configuration,
  };
  const before = world.events.length;
  for (const bytes of liar.holder.poll(view, [request]).values()) order(world, index, bytes);
  world.talk([request]);
  liar.lie = (wire) => wire;
  assert.notEqual(world.signatures(request), undefined);
  return defined(
    world.events.slice(before).find((event) => event.type === "share-fault"),
    "an alert",
  ).evidence;
}

describe("a blame with another encoding of the ECDH secret", () => {
  it("excludes only its sender from the key, and convicts nobody", () => {
    const world = withKey({ unconfirmed: 1 });
    const { blame, evidence } = framing(world, 1);
    assert.deepEqual(codes(order(world, 4, blame)), ["NOT_PROVEN"]);
    assert.deepEqual(world.culprits, ["w3"]);
    assert.deepEqual(codes(order(world, 4, framing(world, 2).blame)), ["KNOWN_LIAR"]);
    const ordered = world.order({
      author: Author(3),
      kind: messageKinds.evidence,
      bytes: evidence,
    });
    assert.equal(codes(ordered).length, 1);
    const other = {
      author: Author(3),
      kind: messageKinds.evidence,
      bytes: framing(world, 2).evidence,
    };
    assert.deepEqual(codes(world.order(other)), ["FALSE_EVIDENCE"]);
    assert.deepEqual([excluded(world), [...world.state.convicted]], [[4], []]);
    assert.ok(world.sign("k", "a"));
  });

  for (const protocol of [1, 4])
    it(`keeps its effect in version ${protocol}, but no host accepts it, and a pardon undoes it`, () => {
      const world = withKey({ protocol, unconfirmed: 1 });
      const { evidence } = framing(world, 1);
      const context = { network: world.network, verifier };
      const [dealer, accuser] = [1, 4].map((index) => writerOf(world, index).node.publicKey);
      const verdict = judge(evidence, context);
      assert.equal(verdict.ok && verdict.value.culprit, accuser);
      for (const ordered of [world.state, { ...world.state, protocol: 5 }]) {
        const accepted = judgeForOrder(evidence, { ...context, ordered });
        assert.equal(accepted.ok || accepted.error.code, "NOT_ORDERABLE");
      }
      world.order({ author: Author(3), kind: messageKinds.evidence, bytes: evidence });
      assert.deepEqual([...world.state.convicted], [0]);
      const wrong = defined(wrongVerdict(evidence, context), "a wrong verdict");
      assert.equal(wrong.culprit, dealer);
      world.change({
        kind: "pardon",
        culprit: wrong.culprit,
        evidence: wrong.id,
        reason: "framed",
      });
      assert.deepEqual([...world.state.convicted], []);
    });

  it("is pardoned by the first batch of version 5, before any resharing can rely on it", () => {
    const world = withKey({ protocol: 4, unconfirmed: 1 });
    const { evidence } = framing(world, 1);
    world.order({ author: Author(3), kind: messageKinds.evidence, bytes: evidence });
    world.order(timeUp);
    assert.deepEqual([...world.state.convicted], [0]);
    world.state = { ...world.state, protocol: 5 };
    world.order(timeUp);
    const record = readConviction(writerOf(world, 1).node.publicKey, world);
    assert.deepEqual([[...world.state.convicted], record?.count], [[], 0]);
  });
});

it("a false blame is not judged again after its sender's pardon", () => {
  const again = (protocol: number): string[] => {
    const world = withKey({ protocol, unconfirmed: 1 });
    const { blame } = framing(world, 1);
    const fault = order(world, 4, blame).find((event) => event.type === "share-fault");
    const { culprit, evidence } = defined(fault, "an alert");
    world.change({ kind: "pardon", culprit, evidence, reason: "repaired" });
    return [blame, framing(world, 2).blame].flatMap((bytes) => codes(order(world, 4, bytes)));
  };
  assert.deepEqual(again(5), ["NOT_PROVEN", "NOT_PROVEN"]);
  assert.deepEqual(again(6), ["KNOWN_LIAR", "NOT_PROVEN"]);
});

it("a false dealing cannot be replayed after its dealer's pardon", () => {
  const world = new ThresholdWorld(4, 1, { protocol: 5 });
  const lie = lying(jointLies["deals a wrong share"], world);
  let dealing: Uint8Array | undefined;
  writerOf(world, 2).lie = (...args) => {
    dealing ??= lie(...args);
    return dealing;
  };
  // Without this writer, the session stays open.
  writerOf(world, 4).lie = () => undefined;
  world.change({ kind: "joint-key", name: "k", allowsAbsent: true });
  world.talk();
  const { evidence } = defined(
    world.events.find((event) => event.type === "share-fault"),
    "an alert",
  );
  world.change({
    kind: "pardon",
    culprit: writerOf(world, 2).node.publicKey,
    evidence,
    reason: "repaired",
  });
  assert.deepEqual(excluded(world), []);
  assert.deepEqual(codes(order(world, 2, defined(dealing, "the dealing"))), ["KNOWN_LIAR"]);
});

describe("a false signature share", () => {
  it("excludes its sender from that signing before any conviction, in version 4", () => {
    const world = withKey({ protocol: 4 });
    writerOf(world, 1).lie = lying(jointLies["gives a wrong part"], world);
    writerOf(world, 4).lie = () => undefined;
    const payload = { kind: "messages", messages: [randomBytes(8)] } as const;
    const isFound = (): boolean => world.events.some(({ type }) => type === "false-part");
    for (let i = 0; i < 80 && !isFound(); i++) world.talk([{ key: "k", payload }], 1);
    assert.deepEqual([isFound(), excluded(world)], [true, []]);
    const commitments = [newNonces(1n, randomBytes).commitment];
    const asks = [1, 2].map((sequence) =>
      from(world, 1, { kind: "asks", payload, sequence, atMs: world.state.tsMs, commitments }),
    );
    assert.ok(asks.flatMap((ask) => codes(order(world, 1, ask))).includes("KNOWN_LIAR"));
  });

  it("is not judged once its sender is excluded, and the others sign", () => {
    const world = withKey({ protocol: 6 });
    const requests = [1, 2].map((i) => {
      const payload = { kind: "messages", messages: [Buffer.from([i])] } as const;
      return { key: "k", payload };
    });
    const liar = writerOf(world, 1);
    liar.lie = lying(jointLies["gives a wrong part"], world);
    const view = { state: world.state, get: world.get, configuration: world.network.configuration };
    for (const bytes of liar.holder.poll(view, requests).values()) order(world, 1, bytes);
    for (const index of [2, 3])
      for (const bytes of writerOf(world, index).holder.poll(view, requests).values())
        order(world, index, bytes);
    const poll = (index: number) =>
      [...writerOf(world, index).holder.poll({ ...view, state: world.state }, requests)].map(
        ([what, bytes]) => writerOf(world, index).lie(bytes, what, writerOf(world, index)) ?? bytes,
      );
    for (const index of [2, 3]) for (const bytes of poll(index)) order(world, index, bytes);
    assert.deepEqual(
      poll(1).map((bytes) => codes(order(world, 1, bytes))),
      [[], ["KNOWN_LIAR"]],
    );
    world.talk(requests);
    assert.ok(requests.every((request) => world.signatures(request) !== undefined));
  });

  it("excludes its sender until a pardon, and again after it", tier("ci"), () => {
    const world = withKey();
    const culprit = writerOf(world, 1).node.publicKey;
    const evidence = catchLiar(world, 1);
    assert.deepEqual([excluded(world), [...world.state.convicted]], [[1], []]);
    const commitments = [newNonces(1n, randomBytes).commitment];
    const payload = { kind: "messages", messages: [randomBytes(8)] } as const;
    const ask = from(world, 1, {
      kind: "asks",
      payload,
      sequence: 0,
      atMs: world.state.tsMs,
      commitments,
    });
    assert.deepEqual(codes(order(world, 1, ask)), ["KNOWN_LIAR"]);
    world.change({ kind: "pardon", culprit, evidence, reason: "repaired" });
    assert.deepEqual(excluded(world), []);
    assert.notEqual(catchLiar(world, 1), evidence);
    // The first pardon does not cover the second lie.
    const again = world.change({ kind: "pardon", culprit, evidence, reason: "repaired" });
    assert.deepEqual([codes(again), excluded(world)], [["NOTHING_TO_PARDON"], [1]]);
    world.follow(world.writers);
    assert.deepEqual(excluded(world), []);
  });

  it("excludes at most f writers, and reports all", tier("ci"), () => {
    const world = withKey({ unconfirmed: 1 });
    writerOf(world, 4).lie = (wire) => wire;
    catchLiar(world, 1);
    // This attempt cannot be repeated without the excluded writer, so only the alert is awaited.
    writerOf(world, 2).lie = lying(jointLies["gives a wrong part"], world);
    assert.ok(!world.sign("k", "spoiled"));
    writerOf(world, 2).lie = (wire) => wire;
    assert.equal(keyOffences(world.state.thresholdKeys).length, 2);
    assert.deepEqual([world.culprits, excluded(world)], [["w0", "w1"], [1]]);
    assert.ok(world.sign("k", "a"));
  });
});

describe("a signing request", () => {
  const payload = { kind: "messages", messages: [Buffer.from("release")] } as const;
  const stored = (world: ThresholdWorld) => {
    const bytes = world.get(stateKeys.signing(signingId(keyOf(world), payload)));
    return bytes && decodeSigning(bytes);
  };
  const ask = (world: ThresholdWorld, index: number) =>
    from(world, index, {
      kind: "asks",
      payload,
      sequence: stored(world)?.commitmentCounts.get(index) ?? 0,
      atMs: world.state.tsMs,
      commitments: [newNonces(1n, randomBytes).commitment],
    });

  it("counts only in its sender's own block, and is never forwarded", () => {
    const world = withKey();
    const wire = ask(world, 1);
    const message = readThresholdMessage(wire);
    assert.ok(message.ok);
    const context = {
      ...mirrorConfigOf(world.network, verifier),
      state: world.state,
      get: world.get,
    };
    assert.equal(forwardingFault(message.value, context), "OTHER_SHARE");
    assert.deepEqual(
      [codes(order(world, 2, wire)), stored(world)],
      [["NOT_OWN_REQUEST"], undefined],
    );
    assert.deepEqual([codes(order(world, 1, wire)), stored(world)?.waiting.size], [[], 1]);
  });

  it("evicts its sender's oldest one from full slots, but only after a minute", () => {
    const world = withKey();
    const commitments = [newNonces(1n, randomBytes).commitment];
    const request = () => {
      const body = {
        payload: { kind: "messages", messages: [randomBytes(8)] },
        commitments,
      } as const;
      return codes(
        order(
          world,
          1,
          from(world, 1, { kind: "asks", sequence: 0, atMs: world.state.tsMs, ...body }),
        ),
      );
    };
    const open = () => [...world.state.signings].flatMap(([id, { isDone }]) => (isDone ? [] : id));
    world.isRestarting = false;
    while (open().length < limits.signingsPerWriterMax) assert.deepEqual(request(), []);
    assert.deepEqual(request(), ["BUSY"]);
    world.change({ kind: "joint-key", name: "other" });
    world.talk();
    assert.ok(world.sign("other", "another key has slots of its own"));
    const [, ...younger] = open();
    world.nowMs += limits.signingAbandonedMs;
    assert.deepEqual(request(), []);
    assert.deepEqual(open().slice(0, -1), younger);
  });

  it("is not evicted by a sender that has abandoned an attempt of it", () => {
    const world = withKey();
    world.isRestarting = false;
    const commitments = [newNonces(1n, randomBytes).commitment];
    const request = (wanted: typeof payload, sequence: number) => {
      const body = { payload: wanted, commitments, sequence, atMs: world.state.tsMs };
      return codes(order(world, 1, from(world, 1, { kind: "asks", ...body })));
    };
    for (const index of [1, 2, 3]) order(world, index, ask(world, index));
    assert.deepEqual(request(payload, 1), []);
    const another = () => request({ ...payload, messages: [randomBytes(8)] } as never, 0);
    while (another().length === 0);
    world.nowMs += limits.signingAbandonedMs;
    assert.deepEqual(another(), []);
    assert.equal(stored(world)?.abandonCounts.get(1), 1);
  });

  it("stores no signature shares that come with more commitments than an attempt needs", () => {
    const world = withKey();
    for (const index of [1, 2, 3]) order(world, index, ask(world, index));
    const key = defined(world.state.thresholdKeys.get("k"), "the key");
    const { coefficients } = defined(readSharings("k", world).current, "its sharing");
    const { signers } = defined(stored(world)?.attempts[0], "an attempt");
    const shares = {
      kind: "signs",
      signing: signingId(key, payload),
      attempt: attemptId(buildAttempt(payload, signers, { key, coefficients } as never)),
      signatureShares: [new Uint8Array(32)],
    } as const;
    const outcomes = [2, 1].map((count) => {
      const next = Array(count).fill(newNonces(1n, randomBytes).commitment);
      const events = order(world, 1, from(world, 1, { ...shares, next }));
      return [codes(events), stored(world)?.attempts[0]?.responses.size];
    });
    assert.deepEqual(outcomes, [
      [["MALFORMED_SHAPE"], 0],
      [[], 1],
    ]);
  });

  it("is signed although f writers take turns at stalling", tier("ci"), () => {
    const world = withKey({ n: 13 });
    const request = { key: "k", payload };
    const stallers = [1, 2, 3, 4];
    const isWaiting = (index: number) => stored(world)?.waiting.has(index) === true;
    const isFree = (index: number) =>
      !stored(world)?.attempts.some(({ signers }) => signers.has(index));
    // Each staller can spoil four attempts, and an attempt takes one round.
    for (let round = 0; round < 20 && world.signatures(request) === undefined; round++) {
      for (const index of [...stallers.filter(isFree), ...stallers])
        if (!stallers.some(isWaiting)) order(world, index, ask(world, index));
      const view = {
        state: world.state,
        get: world.get,
        configuration: world.network.configuration,
      };
      const honest = world.writers.flatMap(({ holder }, i) =>
        i < 4
          ? []
          : [...holder.poll(view, [request]).values()].map((bytes) => ({
              author: Author(i),
              kind: messageKinds.joint,
              bytes,
            })),
      );
      world.order(...honest, timeUp);
    }
    assert.notEqual(world.signatures(request), undefined);
  });
});

it("a dealing is forwarded only while a session can use it", () => {
  const world = withKey();
  world.follow(world.writers, world.writers.slice(0, 3));
  const { network } = world;
  const get = (key: string) => world.get(key);
  const dealing = () => {
    const view = { state: world.state, get, configuration: network.configuration };
    return defined([...writerOf(world, 1).holder.poll(view, []).values()][0], "a dealing");
  };
  const fault = (wire: Uint8Array) => {
    const message = readThresholdMessage(wire);
    assert.ok(message.ok);
    return forwardingFault(message.value, {
      ...mirrorConfigOf(network, verifier),
      state: world.state,
      get,
    });
  };
  const outdated = dealing();
  assert.equal(fault(outdated), undefined);
  world.announce(world.writers.slice(3));
  const current = dealing();
  assert.deepEqual([fault(outdated), fault(current)], ["OTHER_SHARE", undefined]);
  order(world, 2, current);
  assert.equal(fault(current), "OTHER_SHARE");
});

describe("the formats of one key", () => {
  const [signify, nix, note, ssh, log] = [
    "sign:signify:a/*",
    "sign:nix:b/*",
    "sign:note:c/*",
    "sign:ssh:d/*",
    "sign:log",
  ];
  const grant = (world: ThresholdWorld, ...trees: string[]) => {
    const publishers = [defined(keyOf(world).publicKey, "a key")];
    return codes(
      world.change({
        kind: "grant",
        publishers,
        needs: 1,
        name: "k",
        trees,
      }),
    );
  };

  it("cannot pass for one another, but a key from an earlier version can lose them one by one", () => {
    const world = withKey({ protocol: 4 });
    assert.deepEqual(grant(world, signify, nix, note), []);
    world.state = { ...world.state, protocol: 5 };
    assert.deepEqual(grant(world, signify, nix), []);
    for (const trees of [
      [signify, nix, ssh],
      [signify, log],
      [nix, "sign:signify:e/*"],
      [note, signify],
    ])
      assert.deepEqual(grant(world, ...trees), ["BAD_GRANT"], `${trees}`);
    for (const trees of [
      [signify, "sign:signify:e/*"],
      [nix, note, ssh],
      [nix, note, log],
    ])
      assert.deepEqual(grant(world, ...trees), [], `${trees}`);
  });
});
