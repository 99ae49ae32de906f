// Scenarios in which the holders of a threshold key cheat or are absent. Holders have indexes from 1.

import assert from "node:assert/strict";
import { defined, hasRule } from "../../../../src/core/base/index.ts";
import {
  decryptShare,
  messageKinds,
  type OrderedMessage,
  readSharings,
  readThresholdMessage,
  type SignedThresholdMessage,
} from "../../../../src/core/mirror/index.ts";
import {
  dealingContext,
  dealTo,
  signThresholdMessage,
  thresholdMessageId,
} from "../../../../src/core/mirror/threshold/messages.ts";
import { revealSharedSecret } from "../../../../src/core/secret/feldman-vss.ts";
import { deriveShareKey } from "../../../../src/core/secret/index.ts";
import { pardonOf } from "../../mirror/execution-fuzz/administrators.ts";
import { learnSecret, withWrongShares } from "../../mirror/threshold-lies.ts";
import { accuse } from "./evidence.ts";
import { type FeatureScenario, type ScriptedWorld, withShares } from "./scripted-world.ts";
import {
  blockKeyOf,
  confirm,
  confirmations,
  dealing,
  from,
  importKey,
  keyOf,
  recipientsOf,
  senderOf,
} from "./threshold-keys.ts";

const isKeyMessage = ({ kind }: OrderedMessage): boolean => kind === messageKinds.joint;

function decoded({ bytes }: OrderedMessage): SignedThresholdMessage {
  const read = readThresholdMessage(bytes);
  assert.ok(read.ok);
  return read.value;
}

/** A dealing of writer 1 that passes the public checks, with wrong shares for writers 3 and 4. `key` is its block key. */
function wrongDealing(world: ScriptedWorld, key = blockKeyOf(world, 1)): OrderedMessage {
  const { dice, network, state } = world;
  const { current } = readSharings("k", world.host);
  const secret = (current && decryptShare(current, { index: 1, key }))?.share ?? 1n;
  learnSecret(secret);
  const sender = { ...senderOf(world, 1), epoch: keyOf(world).epoch };
  const sound = dealTo(secret, sender, {
    to: network.configuration,
    recipients: recipientsOf(world),
    random: dice.bytes,
    labelsProofs: hasRule("labelledProofs", state),
  });
  const body = withWrongShares({ ...sender, body: sound }, [3, 4], dice.bytes);
  return world.message(
    "joint",
    signThresholdMessage({ ...sender, body }, key.signer, network.group),
  );
}

/** A writer's complaint, or from version 2 on its blame, which reveals its share of a dealing. */
function accusation(world: ScriptedWorld, index: number, about: OrderedMessage): OrderedMessage {
  const [accused, blockKey] = [decoded(about), blockKeyOf(world, index)];
  assert.ok(accused.body.kind === "deals");
  const isBlame = hasRule("shareKeys", world.state);
  const holder = {
    index,
    key: isBlame ? deriveShareKey(blockKey, "dkg") : blockKey,
    context: dealingContext(accused, accused.body.to),
    labelsProofs: hasRule("labelledProofs", world.state),
  };
  return from(world, index, {
    kind: isBlame ? "blames" : "complains",
    dealer: accused.index,
    dealing: thresholdMessageId(accused),
    ...revealSharedSecret(accused.body, holder, world.dice.bytes),
  });
}

/** Orders a batch. Up to version 4, execution only reports a fault in it, and a writer then orders the evidence. */
function sendAndReport(world: ScriptedWorld, ...messages: readonly OrderedMessage[]): void {
  for (const event of world.order(messages).events)
    if (event.type === "false-part")
      accuse(world, () => ({ kind: "false-part", message: event.message, about: event.subject }));
}

/** Pardons the only writer that has cheated. */
function pardon(world: ScriptedWorld): void {
  const [offender] = keyOf(world).dkg?.offenders ?? [];
  const fault = offender?.evidence && { culprit: offender.nodeKey, evidence: offender.evidence };
  world.expect("published", { id: world.change({ ...pardonOf(world), ...fault, kind: "pardon" }) });
}

/** An import takes less time to replay than a DKG. */
function importConfirmedKey(world: ScriptedWorld): void {
  world.talk();
  importKey(world, "k");
  confirm(world, [1, 2, 3, 4]);
}

export const keyFaultFeatures: Readonly<Record<string, FeatureScenario>> = {
  "dkg-complaints-long": {
    genesis: withShares,
    play(world) {
      world.talk();
      world.change({ kind: "joint-key", name: "k" });
      const [wrong, honest] = [wrongDealing(world), dealing(world, 2, 5n)];
      world.send(wrong, honest, dealing(world, 3, 5n));
      // From version 2 on, a writer that has confirmed its shares can no longer blame their dealer.
      sendAndReport(world, ...confirmations(world, [3]), accusation(world, 3, wrong));
      sendAndReport(world, accusation(world, 4, wrong));
      pardon(world);
      world.send(wrong, accusation(world, 4, wrong));
      sendAndReport(world, accusation(world, 3, honest));
      world.send(dealing(world, 4, 5n));
      confirm(world, [1, 2, 3, 4]);
      assert.equal(keyOf(world).round, 1);
    },
  },
  "late-complaints-long": {
    genesis: withShares,
    play(world) {
      importConfirmedKey(world);
      const formerKey = blockKeyOf(world, 1);
      world.endEpoch();
      world.talk((message) => !isKeyMessage(message));
      const wrong = wrongDealing(world, formerKey);
      world.send(wrong);
      world.talk();
      const late = accusation(world, 4, wrong);
      confirm(world, [1, 2, 3]);
      assert.equal(keyOf(world).epoch, 1);
      for (let i = 0; i < 2; i++) world.send(late);
      const { current } = readSharings("k", world.host);
      assert.ok(
        current?.epoch === 0 || current?.faulty.has(1),
        "the shares are reverted or marked",
      );
      accuse(world, () => ({ kind: "false-part", message: decoded(late), about: wrong.bytes }));
    },
  },
  "invalid-signature-shares-long": {
    genesis: withShares,
    play(world) {
      importConfirmedKey(world);
      world.writers.wants = [
        { key: "k", payload: { kind: "certificate", message: Buffer.from("k") } },
      ];
      world.talk();
      const [first, ...honest] = world.writers.due().filter(isKeyMessage);
      const { index, body } = decoded(defined(first, "a signature share"));
      assert.ok(body.kind === "signs");
      sendAndReport(
        world,
        ...honest,
        from(world, index, { ...body, signatureShares: [new Uint8Array(32).fill(1)] }),
      );
      assert.equal(keyOf(world).certificate, undefined);
      world.talkUntil(() => keyOf(world).certificate !== undefined);
      pardon(world);
    },
  },
  "absent-holder-long": {
    since: "shareKeys",
    play(world) {
      world.talk();
      world.change({ kind: "joint-key", name: "k" });
      world.talk();
      confirm(world, [1, 2, 3]);
      assert.equal(keyOf(world).round, 0);
      world.change({ kind: "joint-key", name: "k", allowsAbsent: true });
      assert.equal(keyOf(world).round, 1);
    },
  },
};
