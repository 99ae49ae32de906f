// Scenarios for the rules about threshold keys.

import assert from "node:assert/strict";
import { Author, defined, limits, type PublicKey } from "../../../../src/core/base/index.ts";
import { scalars } from "../../../../src/core/crypto/index.ts";
import {
  announcedRecipients,
  announceShareKeys,
  dealImportedKey,
  decodeSigning,
  decryptShare,
  encodeShareMessage,
  messageKinds,
  type OrderedMessage,
  readShareMessage,
  readSharings,
  readThresholdMessage,
  type SigningRequest,
  signaturesFor,
  stateKeys,
  type ThresholdMessageBody,
  updateBody,
} from "../../../../src/core/mirror/index.ts";
import { attemptId } from "../../../../src/core/mirror/threshold/attempt.ts";
import { decodeSession } from "../../../../src/core/mirror/threshold/key-state.ts";
import {
  dealTo,
  messagesMax,
  signingId,
  signThresholdMessage,
  transcriptDigest,
} from "../../../../src/core/mirror/threshold/messages.ts";
import { buildAttempt } from "../../../../src/core/mirror/threshold/signings.ts";
import { deriveShareKey, newNonces } from "../../../../src/core/secret/index.ts";
import { misbehaviours } from "../../mirror/evidence-cases.ts";
import { joinRequest } from "../../mirror/execution-fuzz/administrators.ts";
import type { Key } from "../../mirror/execution-fuzz/dice.ts";
import { signAgain } from "../../mirror/execution-fuzz/mutate.ts";
import { faultsOf } from "../../mirror/execution-fuzz/world.ts";
import { embargoMs, open, seal } from "./embargoes.ts";
import { accuse } from "./evidence.ts";
import {
  put,
  type Scenario,
  type ScriptedWorld,
  sevenWithDual,
  soleWriter,
  threeWriters,
  withShares,
} from "./scripted-world.ts";

// Holders have indexes from 1, and authors from 0.

export const keyOf = ({ state }: ScriptedWorld) => defined(state.thresholdKeys.get("k"), "the key");
export const blockKeyOf = ({ dice, network }: ScriptedWorld, index: number): Key =>
  defined(dice.keys.get(network.writers[index - 1]?.blockKey as PublicKey), "a block key");
export const recipientsOf = ({ state, network: { configuration } }: ScriptedWorld) =>
  announcedRecipients({ shareKeys: state.shareKeys, configuration }, "dkg");
const indexes = (first: number, last: number): readonly number[] =>
  Array.from({ length: last - first + 1 }, (_, i) => first + i);

export function senderOf(world: ScriptedWorld, index: number) {
  const { changeId, round } = keyOf(world);
  return { key: "k", changeId, round, epoch: world.network.epoch, index };
}

/** A message of a current writer about the key `k`, in its own block. */
export function from(
  world: ScriptedWorld,
  index: number,
  body: ThresholdMessageBody,
): OrderedMessage {
  const { signer } = blockKeyOf(world, index);
  const wire = signThresholdMessage(
    { ...senderOf(world, index), body },
    signer,
    world.network.group,
  );
  return world.message("joint", wire, index - 1);
}

const announcement = (world: ScriptedWorld, index: number): OrderedMessage =>
  world.message(
    "shareKeys",
    announceShareKeys(blockKeyOf(world, index), world.network.group),
    index - 1,
  );

/** Begins the import of a new key. Returns its public key. */
export function importKey(world: ScriptedWorld, name: string): PublicKey {
  const { seed, publicKey } = world.dice.newKey();
  const to = world.network.configuration;
  const target = { to, recipients: recipientsOf(world), random: world.dice.bytes };
  const brought = { createdS: 1, dealt: dealImportedKey(name, seed, target) };
  world.change({ kind: "joint-key", name, brought });
  return publicKey;
}

/** The confirmations of these writers for the dealings of the open session. */
export function confirmations(world: ScriptedWorld, writers: readonly number[]): OrderedMessage[] {
  const { dealings } = decodeSession(defined(world.host.get(stateKeys.dkgSession("k")), "one"));
  const body: ThresholdMessageBody =
    world.state.protocol === 1
      ? { kind: "agrees", dealers: [...dealings.keys()] }
      : { kind: "confirms", transcript: transcriptDigest(dealings) };
  return writers.map((index) => from(world, index, body));
}

/** Has these writers confirm the dealings of the open session, and waits until that suffices. */
export function confirm(world: ScriptedWorld, writers: readonly number[]): void {
  world.send(...confirmations(world, writers));
  world.wait(600_000);
}

/** Has the writers sign with the key `k`. */
export function sign(world: ScriptedWorld, text: string): void {
  const request: SigningRequest = { key: "k", payload: payloadOf(text) };
  world.writers.wants = [request];
  const store = () => ({ get: world.host.get, state: world.state });
  world.talkUntil(() => signaturesFor(request, store()) !== undefined);
  world.writers.wants = [];
}

const payloadOf = (text: string) => ({ kind: "messages", messages: [Buffer.from(text)] }) as const;

function signingOf(world: ScriptedWorld, text: string) {
  const stored = world.host.get(stateKeys.signing(signingId(keyOf(world), payloadOf(text))));
  return stored && decodeSigning(stored);
}

const anyCommitment = newNonces(1n, (count) => new Uint8Array(count).fill(1)).commitment;

function request(
  world: ScriptedWorld,
  index: number,
  { text = "text", commitment = anyCommitment } = {},
): OrderedMessage {
  const sequence = signingOf(world, text)?.commitmentCounts.get(index) ?? 0;
  const body = { payload: payloadOf(text), sequence, commitments: [commitment] };
  return from(world, index, { ...body, kind: "asks", atMs: world.state.tsMs });
}

/** Signature shares for the newest attempt, with as many further commitments as a message can hold. */
function paddedShares(world: ScriptedWorld, writers: readonly number[]): OrderedMessage[] {
  const [key, payload] = [keyOf(world), payloadOf("text")];
  const { coefficients } = defined(readSharings("k", world.host).current, "a sharing");
  const { signers } = defined(signingOf(world, "text")?.attempts.at(-1), "an attempt");
  const body = {
    kind: "signs",
    signing: signingId(key, payload),
    attempt: attemptId(buildAttempt(payload, signers, { key, coefficients })),
    signatureShares: [new Uint8Array(32)],
    next: Array<Uint8Array>(messagesMax).fill(new Uint8Array(64)),
  } as const;
  return writers.map((index) => from(world, index, body));
}

/** A dealing whose polynomial has `coefficient` in all terms but the constant one. */
export function dealing(world: ScriptedWorld, index: number, coefficient: bigint): OrderedMessage {
  const { configuration: to, quorum, writers } = world.network;
  const { current } = readSharings("k", world.host);
  const secret = current && decryptShare(current, { index, key: blockKeyOf(world, index) });
  // A dealer draws its ephemeral keys first, and then the coefficients.
  let draws = 0;
  const random = (count: number): Uint8Array => {
    const isCoefficient = ++draws > writers.length && draws < writers.length + quorum;
    const bytes = Buffer.concat([scalars.write(coefficient)], count);
    return isCoefficient ? bytes : world.dice.bytes(count);
  };
  const labelsProofs = world.state.protocol >= 5;
  const target = { to, recipients: recipientsOf(world), random, labelsProofs };
  return from(world, index, dealTo(secret?.share ?? BigInt(index), senderOf(world, index), target));
}

/** Whether a message is anything but this writer's confirmation. */
const lacksConfirmationOf =
  (index: number) =>
  ({ kind, bytes }: OrderedMessage): boolean => {
    const read = kind === messageKinds.joint ? readThresholdMessage(bytes) : undefined;
    return !(read?.ok && read.value.index === index && read.value.body.kind === "confirms");
  };

export const thresholdKeyScenarios: Readonly<Record<string, Scenario>> = {
  jointKeysMs: {
    // 0.1.0 ignores the change that creates a key, and later releases log its refusal.
    needs020: true,
    genesis: threeWriters,
    play(world) {
      world.change({ kind: "joint-key", name: "k" });
      for (let round = 0; round < 3; round++) world.talk();
    },
  },
  shareKeys: {
    genesis: { ...threeWriters, ...withShares },
    play(world) {
      world.send(...indexes(1, 3).map((index) => announcement(world, index)));
      world.createKey();
      seal(world);
      open(world);
      world.change({ kind: "joint-key", name: "other", allowsAbsent: true });
    },
  },
  checkedWrites: {
    genesis: { faults: faultsOf(limits.committeeWritersMax), ...withShares },
    play(world) {
      // Three attempts that each lack one padded signature share make a record that no snapshot can hold.
      const { quorum } = world.network;
      world.send(...indexes(1, world.network.writers.length).map((i) => announcement(world, i)));
      importKey(world, "k");
      confirm(world, indexes(1, quorum));
      const responding = indexes(1, quorum - 1);
      world.maySkip = true;
      for (const staller of indexes(quorum, quorum + 2)) {
        world.send(...[...responding, staller].map((index) => request(world, index)));
        for (const share of paddedShares(world, responding)) {
          if (world.host.range({ start: "S/", end: "S0" }).length > 0) return;
          world.send(share);
        }
      }
    },
  },
  soleWriterKeys: {
    genesis: soleWriter,
    play(world) {
      world.change({ kind: "joint-key", name: "k" });
      for (let round = 0; round < 3; round++) world.talk();
    },
  },
  containedShareFaults: {
    play(world) {
      world.talk();
      world.change({ kind: "joint-key", name: "k" });
      for (const liar of [1, 2]) {
        const sound = readThresholdMessage(dealing(world, liar, 5n).bytes);
        assert.ok(sound.ok && sound.value.body.kind === "deals");
        const { body } = sound.value;
        world.send(from(world, liar, { ...body, coefficients: body.coefficients.toReversed() }));
      }
      // Only the first liar is excluded from version 5 on.
      world.send(dealing(world, 1, 6n), dealing(world, 2, 6n));
      accuse(world, misbehaviours["false-share"]);
      world.wait(0);
    },
  },
  "containedShareFaults-embargo": {
    genesis: threeWriters,
    play(world) {
      seal(world);
      world.wait(embargoMs);
      const isShare = ({ kind }: OrderedMessage): boolean => kind === messageKinds.share;
      const honest = defined(world.writers.due().find(isShare), "a revealed share");
      const read = readShareMessage(honest.bytes);
      assert.ok(read.ok && read.value.body.kind === "shown");
      const body = { ...read.value.body, value: read.value.share.ephemeralKey };
      const lie = { ...honest, bytes: encodeShareMessage({ ...read.value, body }) };
      world.send({ ...lie, bytes: signAgain(lie, world) });
      world.send(honest);
    },
  },
  labelledProofs: {
    genesis: soleWriter,
    play(world) {
      world.createKey();
      seal(world);
      open(world);
    },
  },
  robustSigning: {
    genesis: threeWriters,
    play(world) {
      world.createKey();
      world.send({ ...request(world, 1, { text: "replayed" }), author: Author(1) });
      const commitment = new Uint8Array(64).fill(2);
      world.send(request(world, 3, { commitment }), request(world, 1), request(world, 2));
      world.send(...paddedShares(world, [1]));
      const texts = indexes(0, limits.signingsPerWriterMax).map(String);
      world.send(...texts.map((text) => request(world, 3, { text })));
      world.wait(limits.signingAbandonedMs);
      world.send(request(world, 3, { text: "late" }));
    },
  },
  keptFallbacks: {
    genesis: sevenWithDual,
    play(world) {
      world.send(...indexes(1, 6).map((index) => announcement(world, index)));
      importKey(world, "k");
    },
  },
  "keptFallbacks-long": {
    play(world) {
      // Each resharing lacks the confirmation of another writer, so the fourth one would evict a fallback.
      world.createKey();
      const nodeKey = defined(world.network.writers[0], "a writer").nodeKey;
      world.change({ kind: "replace", nodeKey, join: joinRequest(world) });
      for (const away of indexes(1, 4)) {
        world.endEpoch(lacksConfirmationOf(away - 1));
        for (let round = 0; round < 3; round++) world.talk(lacksConfirmationOf(away));
        world.wait(10_000);
      }
    },
  },
  sharedDealings: {
    play(world) {
      // Two sharings of one epoch have the same polynomial: the sum of three dealings, and then its resharing.
      const first = indexes(1, 3);
      world.send(...first.map((index) => announcement(world, index)));
      world.change({ kind: "joint-key", name: "k", allowsAbsent: true });
      world.send(...first.map((index) => dealing(world, index, 1n)));
      confirm(world, first);
      world.send(announcement(world, 4));
      world.send(...first.map((index) => dealing(world, index, 3n)));
      confirm(world, first);
      world.endEpoch(lacksConfirmationOf(4));
      world.talk();
      world.send(
        ...world.writers
          .due()
          .filter(({ kind }) => kind === messageKinds.joint)
          .slice(0, 1),
      );
    },
  },
  endedImports: {
    genesis: soleWriter,
    play(world) {
      world.talk();
      importKey(world, "k");
      world.endEpoch(({ kind }) => kind !== messageKinds.joint);
      // The first batch of the next epoch ends the import, after its messages.
      const recipients = [deriveShareKey(blockKeyOf(world, 1), "dkg").publicKey];
      const to = world.network.configuration;
      const labelsProofs = world.state.protocol >= 5;
      const target = { to, recipients, random: world.dice.bytes, labelsProofs };
      world.send(announcement(world, 1), from(world, 1, dealTo(7n, senderOf(world, 1), target)));
    },
  },
  wasteBudget: {
    genesis: soleWriter,
    play(world) {
      world.createKey();
      for (const count of [255, 256]) {
        const waste = Array(count).fill(world.message("joint", Uint8Array.of(0)));
        world.send(...waste, request(world, 1, { text: `after ${count}` }));
      }
    },
  },
  loggedSignatureUpdates: {
    genesis: soleWriter,
    play(world) {
      // The key has no grant for this tree, so its update cannot be published.
      const publisher = world.createKey();
      const body = updateBody({ ...world.update("tree", [put("a")]).record, publisher });
      world.writers.wants = [{ key: "k", payload: { kind: "update", body } }];
      for (let round = 0; round < 2; round++) world.talk();
    },
  },
  repeatedWait: {
    genesis: soleWriter,
    play(world) {
      const [key, builders] = [world.createKey(), [world.ann, world.ben]];
      world.grant([key], ["sign:ssh:tree/*"]);
      world.grant(builders, ["tree"]);
      world.approve(world.publish("tree", [put("a")]));
      // The wait ends while the update lacks an approval, and the rule returns before the approval does.
      world.grant([world.ben], []);
      world.grant([key], ["sign:"]);
      world.grant([key], ["sign:ssh:tree/*"]);
      world.grant(builders, ["tree"]);
    },
  },
};
