// Tier: quick
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { describe, it } from "node:test";
import { encodeEvidence } from "../../../src/core/accountability/index.ts";
import { Author, defined, toHex } from "../../../src/core/base/index.ts";
import { elementOfKey, sha256Text } from "../../../src/core/crypto/index.ts";
import {
  announcedRecipients,
  announceShareKeys,
  dealImportedKey,
  encodeThresholdMessage,
  messageKinds,
  type OrderedMessage,
  readSharings,
  readThresholdMessage,
} from "../../../src/core/mirror/index.ts";
import { stateKeys } from "../../../src/core/mirror/keys.ts";
import { decodeSession } from "../../../src/core/mirror/threshold/key-state.ts";
import {
  dealingContext,
  dealTo,
  isKind,
  signThresholdMessage,
  thresholdMessageId,
} from "../../../src/core/mirror/threshold/messages.ts";
import { revealSharedSecret } from "../../../src/core/secret/feldman-vss.ts";
import { blame, deriveShareKey, noRecipient } from "../../../src/core/secret/index.ts";
import { newKey } from "../../../src/io/files/index.ts";
import { signedBy, type Twist, withWrongShares } from "../../support/mirror/threshold-lies.ts";
import {
  jointLies,
  lying,
  ThresholdWorld,
  timeUp,
  Writer,
} from "../../support/mirror/threshold-world.ts";
import { tier } from "../../support/scope.ts";

const name = "archive";
const dayMs = 86_400_000;
const silent = () => undefined;
const honest = (word: Uint8Array) => word;

function founded(options = {}) {
  const world = new ThresholdWorld(4, 1, options);
  world.change({ kind: "joint-key", name });
  world.talk();
  return world;
}

const writerOf = (world: ThresholdWorld, i: number) => defined(world.writers[i], "writer");
const keyOf = (world: ThresholdWorld) => defined(world.state.thresholdKeys.get(name), "key");
const sharings = (world: ThresholdWorld) => readSharings(name, { get: (key) => world.get(key) });
const kindsIn = (world: ThresholdWorld) => new Set(world.history.map(({ body }) => body.kind));
const codes = (events: ReturnType<ThresholdWorld["order"]>) =>
  events.flatMap((event) => (event.type === "ignored" ? [event.code] : []));
const message = (
  bytes: Uint8Array,
  kind: number = messageKinds.joint,
  author = 0,
): OrderedMessage => ({
  author: Author(author),
  kind,
  bytes,
});
const cheating =
  (...victims: number[]): Twist =>
  (says, { word }) =>
    says.kind === "deals" ? withWrongShares(word, victims) : says;

/** What a writer has to send now. */
function pending(world: ThresholdWorld, writer: Writer) {
  const { configuration } = world.network;
  const view = { state: world.state, get: (key: string) => world.get(key), configuration };
  return [...writer.holder.poll(view, [])].flatMap(
    ([what, word]) => writer.lie(word, what, writer) ?? [],
  );
}

/** Orders the messages of a liar before those of the others, so that its dealing is used. */
function liarFirst(world: ThresholdWorld, liar: Writer) {
  world.order(...pending(world, liar).map((bytes) => message(bytes)));
  world.talk();
}

/** An epoch ends while w0 is away and w3 cheats it. */
function cheatedWhileAway() {
  const world = founded();
  const [away, liar] = [writerOf(world, 0), writerOf(world, 3)];
  world.follow(world.writers);
  away.lie = silent;
  liar.lie = lying(cheating(1), world);
  liarFirst(world, liar);
  assert.equal(keyOf(world).epoch, 1);
  return { world, away, liar };
}

describe("a blame message", () => {
  for (const protocol of [1, 2])
    it(`is never sent about a replayed ephemeral key, in protocol version ${protocol}`, () => {
      const world = founded({ protocol });
      const liar = writerOf(world, 3);
      world.follow(world.writers);
      world.order(...pending(world, writerOf(world, 0)).map((bytes) => message(bytes)));
      liar.lie = lying(jointLies["replays the ephemeral keys of another dealing"], world);
      liarFirst(world, liar);
      assert.ok(!kindsIn(world).has("complains") && !kindsIn(world).has("blames"));
      if (protocol === 1)
        return assert.equal(keyOf(world).epoch, 0, "nobody confirms wrong shares");
      assert.deepEqual(world.culprits, ["w3"]);
      assert.ok(world.sign(name, "text"));
    });

  it("needs a proof of possession for this dealing, context and recipient", () => {
    const world = founded();
    const [own, other] = world.history.filter((word) => isKind(word, "deals"));
    assert.ok(own?.body.encryption && other?.body.encryption);
    const [key] = writerOf(world, 1).keys.values();
    const holder = {
      index: 2,
      key: defined(key, "key"),
      context: dealingContext(own, own.body.to),
    };
    assert.ok(blame(own.body, holder, randomBytes));
    const otherContext = { ...holder, context: dealingContext(other, other.body.to) };
    assert.equal(blame(own.body, otherContext, randomBytes), undefined);
    const { encryption, ...unproven } = own.body;
    const swapped = <T>([a, b, ...rest]: readonly T[]) => [b as T, a as T, ...rest];
    for (const dealt of [
      unproven,
      other.body,
      { ...own.body, coefficients: other.body.coefficients },
      { ...own.body, shares: other.body.shares },
      {
        ...own.body,
        shares: swapped(own.body.shares),
        encryption: { ...encryption, proofs: swapped(encryption.proofs) },
      },
    ])
      assert.equal(blame(dealt, holder, randomBytes), undefined);
  });

  it("about a right share shows its sender, and removes no dealing", () => {
    const world = new ThresholdWorld(4);
    const liar = writerOf(world, 3);
    liar.lie = silent;
    world.change({ kind: "joint-key", name });
    world.talk();
    const dealing = defined(
      world.history.find((word) => isKind(word, "deals")),
      "dealing",
    );
    const key = deriveShareKey(defined([...liar.keys.values()][0], "key"), "dkg");
    const context = dealingContext(dealing, dealing.body.to);
    const proof = revealSharedSecret(
      dealing.body,
      { index: 4, key, context, labelsProofs: true },
      randomBytes,
    );
    const body = {
      kind: "blames",
      dealer: dealing.index,
      dealing: thresholdMessageId(dealing),
      ...proof,
    } as const;
    const { signature: _, ...word } = dealing;
    const session = () => world.get(stateKeys.dkgSession(name));
    const before = session();
    const events = world.order(message(signedBy(liar, { ...word, index: 4, body }, world)));
    assert.deepEqual(
      [
        codes(events),
        world.culprits,
        readSharings(name, world).current?.dealings ??
          decodeSession(defined(session(), "a session")).dealings,
      ],
      [["NOT_PROVEN"], ["w3"], decodeSession(defined(before, "a session")).dealings],
    );
  });
});

describe("a writer that is away", () => {
  it(
    "gets a right share whenever it returns, also after the old block keys are erased",
    tier("ci"),
    () => {
      const { world, away, liar } = cheatedWhileAway();
      for (const writer of world.writers) world.eraseOldKeys(writer);
      world.nowMs += 30 * dayMs;
      world.order(timeUp);
      [away.lie, liar.lie] = [honest, silent];
      world.talk();
      assert.deepEqual(world.culprits, ["w3"]);
      assert.ok(world.sign(name, "without the liar"));
    },
  );

  it("is not needed in time for the next epoch either", tier("ci"), () => {
    const { world, away, liar } = cheatedWhileAway();
    liar.lie = silent;
    world.follow(world.writers);
    world.talk();
    assert.equal(keyOf(world).epoch, 1, "two honest writers cannot reshare");
    for (const writer of world.writers) world.eraseOldKeys(writer);
    away.lie = honest;
    world.talk();
    assert.ok(world.sign(name, "two epochs later"));
  });

  it("is cheated in two epochs, and the first sharing stays the fallback", tier("ci"), () => {
    const { world, away, liar } = cheatedWhileAway();
    world.follow(world.writers);
    liarFirst(world, liar);
    assert.deepEqual(
      [keyOf(world).epoch, ...sharings(world).fallbacks.map(({ epoch }) => epoch)],
      [2, 0],
    );
    [away.lie, liar.lie] = [honest, silent];
    world.talk();
    assert.ok(world.sign(name, "text"));
  });

  it(
    "is cheated after an epoch in which only the liar did not confirm, and a holder of the first one is gone",
    tier("ci"),
    () => {
      const world = founded();
      const [gone, away, liar] = [writerOf(world, 2), writerOf(world, 0), writerOf(world, 3)];
      const writers = world.writers.with(2, new Writer("new", () => world.network.group));
      world.follow(writers);
      liar.lie = silent;
      world.talk();
      gone.lie = silent;
      world.follow(writers);
      [away.lie, liar.lie] = [silent, lying(cheating(1), world)];
      liarFirst(world, liar);
      assert.deepEqual(
        sharings(world).fallbacks.map(({ epoch }) => epoch),
        [0, 1],
      );
      [away.lie, liar.lie] = [honest, silent];
      world.talk();
      assert.ok(world.sign(name, "text"));
    },
  );

  it("gets a share once it has announced its keys, and then the fallback goes", tier("ci"), () => {
    const world = founded();
    const [late, ...others] = world.writers;
    world.follow(world.writers, others);
    world.talk();
    assert.deepEqual(
      [keyOf(world).epoch, ...sharings(world).fallbacks.map(({ epoch }) => epoch)],
      [1, 0],
    );
    world.announce([defined(late, "writer")]);
    world.talk();
    assert.deepEqual(
      [sharings(world).current?.confirmed.size, sharings(world).fallbacks[0]],
      [4, undefined],
    );
    assert.deepEqual(
      world.writers.flatMap((writer) => pending(world, writer)),
      [],
    );
  });

  it("asks for a batch if empty commits have passed the time at which a session finishes", () => {
    const world = new ThresholdWorld(4);
    const present = world.writers.slice(1);
    const { holder } = writerOf(world, 1);
    world.change({ kind: "joint-key", name, allowsAbsent: true });
    for (let round = 0; round < 2; round++)
      world.order(
        ...present.flatMap((writer) => pending(world, writer)).map((one) => message(one)),
      );
    assert.deepEqual(pending(world, writerOf(world, 1)), []);
    assert.ok(holder.finishesAtMs < Infinity);
    assert.deepEqual(holder.overdue, []);
    world.nowMs += dayMs;
    world.order();
    pending(world, writerOf(world, 1));
    assert.deepEqual([keyOf(world).publicKey, holder.overdue.length], [undefined, 1]);
    world.order(timeUp);
    pending(world, writerOf(world, 1));
    assert.ok(keyOf(world).publicKey);
    assert.deepEqual(holder.overdue, []);
  });

  it(
    "keeps a new key from being created on the claim of a possibly faulty writer",
    tier("ci"),
    () => {
      const world = new ThresholdWorld(4);
      const [away, liar] = [writerOf(world, 0), writerOf(world, 3)];
      [away.lie, liar.lie] = [silent, lying(cheating(1), world)];
      world.change({ kind: "joint-key", name });
      liarFirst(world, liar);
      world.nowMs += dayMs;
      world.order(timeUp);
      assert.equal(keyOf(world).publicKey, undefined);
      assert.equal(
        writerOf(world, 1).holder.finishesAtMs,
        Infinity,
        "nobody orders the time for it",
      );
      away.lie = honest;
      world.talk();
      liar.lie = silent;
      assert.ok(world.sign(name, "without the liar"));
    },
  );
});

describe("a key that waits for a silent writer", () => {
  it("is finished once administrators allow that, and is not begun again", () => {
    const world = new ThresholdWorld(4, 1, { silent: [0] });
    writerOf(world, 0).lie = silent;
    world.change({ kind: "joint-key", name });
    world.talk();
    const { changeId, publicKey } = keyOf(world);
    assert.equal(publicKey, undefined);
    world.change({ kind: "joint-key", name, allowsAbsent: true });
    world.talk();
    assert.ok(keyOf(world).changeId === changeId && world.sign(name, "text"));
    const again = world.change({ kind: "joint-key", name, allowsAbsent: true });
    assert.ok(again.some((event) => event.type === "finished" && event.outcome === "refused"));
  });
});

describe("a liar that blames its own dealing", () => {
  it(
    "neither destroys the key after the earlier holders are gone, nor causes more than one resharing",
    tier("ci"),
    () => {
      const world = founded();
      const liar = writerOf(world, 3);
      const successors = [0, 1, 2].map((i) => new Writer(`n${i}`, () => world.network.group));
      const gone = world.writers.slice(0, 3);
      world.follow([...successors, liar]);
      const cheat = lying(cheating(4), world);
      liar.lie = (word, what) => (what.startsWith("deal") ? cheat(word, what, liar) : undefined);
      liarFirst(world, liar);
      for (const writer of gone) writer.lie = silent;
      const { round } = keyOf(world);
      liar.lie = cheat;
      for (let i = 0; i < 3; i++) liarFirst(world, liar);
      assert.equal(keyOf(world).round, round + 1);
      liar.lie = silent;
      assert.ok(world.sign(name, "text"));
    },
  );
});

describe("share keys", () => {
  it("differ from the block key and from each other", () => {
    const block = newKey();
    const keys = [block, deriveShareKey(block, "dkg"), deriveShareKey(block, "embargo")];
    assert.equal(new Set(keys.map(({ publicKey }) => publicKey)).size, 3);
    const world = founded();
    const blockKeys = world.network.writers.map(({ blockKey }) => blockKey);
    const recipients = world.history.flatMap(({ body }) =>
      body.kind === "deals" ? (body.encryption?.recipients ?? blockKeys) : [],
    );
    assert.ok(recipients.length > 0 && !recipients.some((key) => blockKeys.includes(key)));
  });

  it("of an absent writer are a point whose logarithm nobody knows", () => {
    assert.equal(noRecipient, sha256Text("smalti/no-recipient/v1\n1"));
    assert.ok(elementOfKey(noRecipient));
  });

  it("are announced once, by their own writer, for this network", () => {
    const world = new ThresholdWorld(4, 1, { silent: [0, 1] });
    const key = defined([...writerOf(world, 0).keys.values()][0], "key");
    const announce = (group = world.network.group, author = 0, seed = key.seed) =>
      codes(
        world.order(
          message(announceShareKeys({ ...key, seed }, group), messageKinds.shareKeys, author),
        ),
      );
    assert.deepEqual(announce(sha256Text("another network")), ["BAD_SIGNATURE"]);
    assert.deepEqual(announce(undefined, 1), ["OTHER_EPOCH"]);
    assert.deepEqual(announce(), []);
    assert.deepEqual(announce(undefined, 0, randomBytes(32)), ["KNOWN_SHARE"]);
  });
});

describe("an imported key", () => {
  function imported(
    world: ThresholdWorld,
    recipients: Parameters<typeof dealImportedKey>[2]["recipients"],
  ) {
    const owned = newKey();
    const dealt = dealImportedKey(name, owned.seed, {
      to: world.network.configuration,
      recipients,
      random: randomBytes,
    });
    world.change({ kind: "joint-key", name, brought: { createdS: 1, dealt } });
    world.talk();
    return world.state.thresholdKeys.get(name)?.publicKey === owned.publicKey;
  }
  const announced = ({ state, network }: ThresholdWorld) =>
    defined(
      announcedRecipients(
        { shareKeys: state.shareKeys, configuration: network.configuration },
        "dkg",
      ),
      "keys",
    );

  for (const protocol of [4, 5])
    it(`is dropped if it is revoked before it is ready, from version 5 on: ${protocol}`, () => {
      const world = new ThresholdWorld(4, 1, { protocol });
      const { seed, publicKey } = newKey();
      const to = world.network.configuration;
      const dealt = dealImportedKey(name, seed, {
        to,
        recipients: announced(world),
        random: randomBytes,
      });
      world.change({ kind: "joint-key", name, brought: { createdS: 1, dealt } });
      const revoke = { kind: "grant", needs: 1, name: "", trees: [] } as const;
      world.change({ ...revoke, publishers: [newKey().publicKey] });
      assert.ok(world.state.thresholdKeys.has(name));
      world.change({ ...revoke, publishers: [publicKey] });
      assert.equal(world.state.thresholdKeys.has(name), protocol === 4);
    });

  it("is dropped with its epoch, whatever a writer deals in the next one", () => {
    const world = new ThresholdWorld(4);
    const target = () => ({
      to: world.network.configuration,
      recipients: announced(world),
      random: randomBytes,
    });
    const dealt = dealImportedKey(name, newKey().seed, target());
    world.change({ kind: "joint-key", name, brought: { createdS: 1, dealt } });
    const { changeId } = defined(world.state.thresholdKeys.get(name), "the import");
    world.follow(world.writers, []);
    const { group, configuration } = world.network;
    const keys = configuration.members.map(({ blockKey }, i) =>
      defined(world.writers[i]?.keys.get(blockKey), "a block key"),
    );
    const recipients = keys.map((key) => deriveShareKey(key, "dkg").publicKey);
    const dealer = { key: name, changeId, round: 0, epoch: 1, index: 1 };
    const to = { to: configuration, recipients, random: randomBytes, labelsProofs: true };
    const message = { ...dealer, body: dealTo(5n, dealer, to) };
    const bytes = signThresholdMessage(message, defined(keys[0], "a key").signer, group);
    const announcements = keys.map((key, i) => ({
      author: Author(i),
      kind: messageKinds.shareKeys,
      bytes: announceShareKeys(key, group),
    }));
    world.order(...announcements, { author: Author(0), kind: messageKinds.joint, bytes });
    assert.equal(world.state.thresholdKeys.has(name), false);
  });

  it("is encrypted to the announced keys, and to no others", () => {
    const world = new ThresholdWorld(4);
    assert.ok(!imported(world, announced(world).with(0, newKey().publicKey)));
    assert.ok(!imported(world, announced(world).with(0, noRecipient).with(1, noRecipient)));
    assert.ok(!imported(world, announced(world).with(0, noRecipient)), "a liar would be needed");
    assert.ok(imported(world, announced(world)) && world.sign(name, "text"));
  });

  it("from a released command is reshared to the share keys at once", () => {
    const world = new ThresholdWorld(4);
    assert.ok(imported(world, undefined) && world.sign(name, "text"));
    assert.equal(keyOf(world).round, 2);
  });
});

describe("protocol version 1", () => {
  it("ignores the messages and the evidence of version 2, as released hosts do", () => {
    const world = new ThresholdWorld(4, 1, { protocol: 2 });
    const liar = writerOf(world, 3);
    world.change({ kind: "joint-key", name });
    liar.lie = lying(jointLies["deals what it does not know"], world);
    const word = readThresholdMessage(defined(pending(world, liar)[0], "dealing"));
    assert.ok(word.ok);
    const evidence = encodeEvidence(world.network, {
      kind: "false-part",
      message: word.value,
      about: new Uint8Array(0),
    });
    const messages = [
      message(encodeThresholdMessage(word.value)),
      message(evidence, messageKinds.evidence),
    ];
    world.state = { ...world.state, protocol: 1, shareKeys: new Map() };
    assert.deepEqual(codes(world.order(...messages)), ["MALFORMED_SHAPE", "FALSE_EVIDENCE"]);
    assert.deepEqual(codes(world.change({ kind: "joint-key", name: "k", allowsAbsent: true })), [
      "NOT_SUPPORTED",
    ]);
    world.state = { ...world.state, protocol: 2 };
    world.order(...messages);
    assert.deepEqual([...world.state.convicted], [3]);
  });

  it(
    "hands its keys over to version 2, also one whose resharing a liar has blocked",
    tier("ci"),
    () => {
      const world = founded({ protocol: 1 });
      const { publicKey } = keyOf(world);
      const liar = writerOf(world, 3);
      world.follow(world.writers);
      liar.lie = lying(cheating(1, 2), world);
      liarFirst(world, liar);
      assert.equal(keyOf(world).epoch, 0);
      world.state = { ...world.state, protocol: 2 };
      world.follow(world.writers);
      liarFirst(world, liar);
      assert.deepEqual([keyOf(world).publicKey, world.culprits], [publicKey, ["w3"]]);
      assert.ok(world.sign(name, toHex(randomBytes(4))));
    },
  );
});
