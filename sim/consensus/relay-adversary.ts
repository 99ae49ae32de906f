import type { Digest, Prng } from "../../src/core/base/index.ts";
import {
  decodeRelayMessage,
  encodeRelayMessage,
  isRelayMessage,
  type RelayedFrame,
  type RelayMessage,
} from "../../src/core/broadcast/index.ts";
import { sha256 } from "../../src/core/crypto/index.ts";
import { type Adversary, interceptOutgoing, randomDigest } from "../adversaries/adversary.ts";
import type { Outgoing } from "./outgoing.ts";

type OutgoingFrames = ReturnType<Outgoing>;

/**
 * Drops, delays or corrupts the messages that it should relay. It requests announced messages as if others had lost
 * them, announces old or non-existent messages, and asks others to relay messages in circles.
 */
export const relayAdversary: Adversary = {
  name: "gatekeeper",
  description: "drops, delays or corrupts messages that it should relay, and blames others",
  corrupt: (writer, world) => {
    const { random } = world;
    const oldDigests: Digest[] = [];
    const toFrame = (message: RelayMessage) => ({ frame: encodeRelayMessage(message) });
    const announce = (frame: Uint8Array): OutgoingFrames => {
      if (!random.chance(0.02)) return [{ frame }];
      const digest = oldDigests[random.below(oldDigests.length)] ?? randomDigest(world);
      return [toFrame({ type: "notice", digest }), toFrame({ type: "wanted", digest }), { frame }];
    };
    const misuse = (frame: Uint8Array, relayed: RelayedFrame): OutgoingFrames => {
      if (relayed.from !== writer.author) return mishandle(frame, random);
      const to = [...relayed.to, ...relayed.to];
      return random.chance(0.2)
        ? [toFrame({ type: "relayed", ...relayed, to })]
        : [{ frame }, { frame }];
    };
    interceptOutgoing(writer, (frame) => {
      const message = isRelayMessage(frame) ? decodeRelayMessage(frame) : undefined;
      if (message?.ok !== true || message.value.type !== "relayed") return announce(frame);
      world.countMisbehaviour("gatekeeper");
      if (oldDigests.length < 50) oldDigests.push(sha256(message.value.frame));
      return misuse(frame, message.value);
    });
  },
};

/** Drops, delays or corrupts a message of another writer. */
function mishandle(frame: Uint8Array, random: Prng): OutgoingFrames {
  if (random.chance(0.3)) return [];
  if (random.chance(0.5)) return [{ frame, extraMs: 350 }, { frame }];
  const changed = Buffer.from(frame);
  const offset = changed.length >> 1;
  changed[offset] = (changed[offset] ?? 0) ^ 1;
  return [{ frame: changed }];
}
