// Tier: ci
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { describe, it } from "node:test";
import { encodeEvidence, judge, judgeOrdered } from "../../../src/core/accountability/index.ts";
import { Author, defined, hasRule, type PublicKey } from "../../../src/core/base/index.ts";
import { epochOf } from "../../../src/core/committee/index.ts";
import { signShareMessage } from "../../../src/core/mirror/embargo/share-message.ts";
import {
  announcedRecipients,
  decodeSeal,
  messageKinds,
  newEmbargo,
  readShareMessage,
  releasedMark,
  signResharing,
  signReveal,
  signUpdate,
  stateKeys,
} from "../../../src/core/mirror/index.ts";
import { noRecipient } from "../../../src/core/secret/index.ts";
import { newKey } from "../../../src/io/files/index.ts";
import { garbled } from "../../support/mirror/forged-proofs.ts";
import {
  startMs,
  ThresholdWorld,
  timeUp,
  verifier,
  Writer,
} from "../../support/mirror/threshold-world.ts";

const hourMs = 3_600_000;
const link = { path: "0", leaf: { kind: "link", target: "x" }, expect: "anything" } as const;

const announced = ({ state, network }: ThresholdWorld) =>
  announcedRecipients(
    { shareKeys: state.shareKeys, configuration: network.configuration },
    "embargo",
  );

/** Publishes an embargo for these keys, and returns the outcome. */
function embargo(world: ThresholdWorld, recipients: readonly PublicKey[] | undefined) {
  const { group, configuration } = world.network;
  const { publicKey: publisher, signer } = world.publisher;
  const update = (tree: string, terms: Uint8Array) =>
    signUpdate({ ...world.update(tree, [link]).record, embargo: terms }, signer);
  const tree = "alpha~0123abcd";
  const about = { group, publisher, tree, untilMs: startMs + hourMs, configuration, recipients };
  const terms = newEmbargo(randomBytes).terms(about, [update("alpha", releasedMark).wire]);
  return world.publish(update(tree, terms)).find((event) => event.type === "finished")?.outcome;
}

function sealOf(world: ThresholdWorld) {
  const [id, state] = defined([...world.state.embargoes][0], "embargo");
  return { ...state, ...decodeSeal(defined(world.get(stateKeys.seal(id)), "seal")) };
}

/** The holder with this index, and its block key. */
function holder(world: ThresholdWorld, index: number) {
  const { context, epoch, shares, holders, recipients } = sealOf(world);
  const blockKey = defined(holders.keys[index - 1], "holder");
  const key = defined(
    world.writers.find(({ keys }) => keys.has(blockKey))?.keys.get(blockKey),
    "key",
  );
  const share = defined(shares[index - 1], "share");
  const hasShareKey = recipients !== undefined;
  const labelsProofs = hasRule("labelledProofs", world.state);
  return [
    { group: world.network.group, context, epoch, index, share, hasShareKey, labelsProofs },
    key,
  ] as const;
}

const reshared = (world: ThresholdWorld, number: number, recipients = announced(world)) =>
  signResharing(...holder(world, number), {
    to: world.network.configuration,
    recipients,
    random: randomBytes,
  });

function order(world: ThresholdWorld, ...wires: Uint8Array[]) {
  return world.order(
    ...wires.map((bytes) => ({ author: Author(0), kind: messageKinds.share, bytes })),
  );
}

const codes = (events: ReturnType<typeof order>) =>
  events.flatMap((event) => (event.type === "ignored" ? [event.code] : []));

function opens(world: ThresholdWorld, ...numbers: number[]) {
  world.nowMs += hourMs;
  world.order(timeUp);
  const shown = numbers.map((number) => signReveal(...holder(world, number), randomBytes));
  return order(world, ...shown).some(({ type }) => type === "unsealed");
}

describe("the shares of an embargo", () => {
  it("are encrypted to the announced keys of a quorum, and to no others", () => {
    const world = new ThresholdWorld(4);
    const keys = defined(announced(world), "keys");
    assert.equal(embargo(world, keys.with(0, newKey().publicKey)), "expired");
    assert.equal(embargo(world, keys.with(0, noRecipient).with(1, noRecipient)), "expired");
    assert.equal(embargo(world, keys.with(0, noRecipient)), "published");
    assert.ok(opens(world, 2, 4));
  });

  it("from a released publisher move to the embargo keys in the next epoch", () => {
    const world = new ThresholdWorld(4);
    assert.equal(embargo(world, undefined), "published");
    world.follow(world.writers);
    const toBlockKeys = signResharing(...holder(world, 1), {
      to: world.network.configuration,
      random: randomBytes,
    });
    assert.deepEqual(codes(order(world, toBlockKeys)), ["OTHER_SHARE"]);
    order(world, reshared(world, 1), reshared(world, 3));
    assert.deepEqual(sealOf(world).recipients, announced(world));
    assert.ok(opens(world, 1, 2));
  });

  it("are combined only from dealings for the same keys", () => {
    const world = new ThresholdWorld(4);
    embargo(world, announced(world));
    world.follow(world.writers, world.writers.slice(1));
    const [first, stale] = [reshared(world, 1), reshared(world, 2)];
    order(world, first);
    world.announce(world.writers.slice(0, 1));
    assert.deepEqual(codes(order(world, stale, reshared(world, 3))), ["OTHER_SHARE"]);
    assert.equal(sealOf(world).epoch, 0);
    order(world, reshared(world, 1));
    assert.ok(sealOf(world).epoch === 1 && opens(world, 1, 2));
  });

  it("cannot be opened with a proof about another key", () => {
    const world = new ThresholdWorld(4);
    embargo(world, announced(world));
    world.nowMs += hourMs;
    world.order(timeUp);
    const [own, key] = holder(world, 1);
    const byBlockKey = signReveal({ ...own, hasShareKey: false }, key, randomBytes);
    const byAnyKey = signReveal(own, { ...key, seed: randomBytes(32) }, randomBytes);
    assert.deepEqual(codes(order(world, byBlockKey, byAnyKey)), ["OTHER_SHARE", "OTHER_SHARE"]);
  });

  it("name no keys in protocol version 1, which released hosts could not decode", () => {
    const world = new ThresholdWorld(4, 1, { protocol: 1 });
    const blockKeys = world.network.writers.map(({ blockKey }) => blockKey);
    assert.equal(embargo(world, blockKeys), "malformed");
    assert.equal(embargo(world, undefined), "published");
    world.follow(world.writers);
    assert.deepEqual(codes(order(world, reshared(world, 1, blockKeys))), ["MALFORMED_SHAPE"]);
  });
});

describe("a false share from a writer that was replaced", () => {
  for (const protocol of [1, 2])
    it(`convicts that host and not its successor, in protocol version ${protocol}`, () => {
      const world = new ThresholdWorld(4, 1, { protocol });
      embargo(world, announced(world));
      const liar = defined(world.writers[3], "writer");
      world.follow(world.writers.with(3, new Writer("new", () => world.network.group)));
      const read = readShareMessage(reshared(world, 4));
      assert.ok(read.ok);
      const { signature: _, ...word } = read.value;
      const body = { ...word.body, proof: garbled(word.body.proof) };
      const lie = signShareMessage(
        { ...word, body },
        holder(world, 4)[1].signer,
        world.network.group,
      );
      const found = order(world, lie).find((event) => event.type === "false-share");
      const evidence = { kind: "false-share", message: defined(found, "event").message } as const;
      const { network } = world;
      for (const epoch of [0, 1]) {
        const wire = encodeEvidence(defined(epochOf(network, epoch), "epoch"), evidence);
        const verdict = judgeOrdered(wire, { network, verifier, ordered: world.state });
        assert.ok(verdict.ok);
        assert.deepEqual(
          [verdict.value.culprit, verdict.value.author],
          [liar.node.publicKey, undefined],
        );
        world.order({ author: Author(0), kind: messageKinds.evidence, bytes: wire });
      }
      assert.deepEqual([...world.state.convicted], []);
      assert.equal(world.events.filter(({ type }) => type === "convicted").length, 1);
      const broken = { verify: () => assert.fail("a bug") };
      const judged = judge(encodeEvidence(network, evidence), { network, verifier: broken });
      assert.equal(judged.ok || judged.error.code, "JUDGE_FAILED");
    });
});
