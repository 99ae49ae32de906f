import type { Digest, Prng } from "../../src/core/base/index.ts";
import {
  decodeRelayMessage,
  encodeRelayMessage,
  isRelayMessage,
  type RelayedFrame,
  type RelayMessage,
} from "../../src/core/broadcast/index.ts";
import { sha256 } from "../../src/core/crypto/index.ts";
import { type Adversary, randomDigest, through } from "../adversaries/adversary.ts";
import type { Outgoing } from "./outgoing.ts";

type Sent = ReturnType<Outgoing>;

/**
 * Loses, delays or changes what it should pass on. It asks for whatever is announced, as if others had lost it, announces
 * messages that do not exist or are old, and wants others to pass messages on in circles.
 */
export const gatekeeper: Adversary = {
  name: "gatekeeper",
  says: "keeps, delays or changes messages that it should pass on, and blames others",
  corrupt: (writer, world) => {
    const { random } = world;
    const old: Digest[] = [];
    const saying = (message: RelayMessage) => ({ frame: encodeRelayMessage(message) });
    const announce = (frame: Uint8Array): Sent => {
      if (!random.chance(0.02)) return [{ frame }];
      const digest = old[random.below(old.length)] ?? randomDigest(world);
      return [saying({ type: "notice", digest }), saying({ type: "wanted", digest }), { frame }];
    };
    const misuse = (frame: Uint8Array, relayed: RelayedFrame): Sent => {
      if (relayed.from !== writer.author) return passedOn(frame, random);
      const to = [...relayed.to, ...relayed.to];
      return random.chance(0.2)
        ? [saying({ type: "relayed", ...relayed, to })]
        : [{ frame }, { frame }];
    };
    through(writer, (frame) => {
      const message = isRelayMessage(frame) ? decodeRelayMessage(frame) : undefined;
      if (message?.ok !== true || message.value.type !== "relayed") return announce(frame);
      world.misdeed("gatekeeper");
      if (old.length < 50) old.push(sha256(message.value.frame));
      return misuse(frame, message.value);
    });
  },
};

/** What becomes of a message of another writer: nothing, a late one, or a changed one. */
function passedOn(frame: Uint8Array, random: Prng): Sent {
  if (random.chance(0.3)) return [];
  if (random.chance(0.5)) return [{ frame, extraMs: 350 }, { frame }];
  const changed = Buffer.from(frame);
  const place = changed.length >> 1;
  changed[place] = (changed[place] ?? 0) ^ 1;
  return [{ frame: changed }];
}
