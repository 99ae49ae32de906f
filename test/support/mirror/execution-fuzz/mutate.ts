import { toHex } from "../../../../src/core/base/index.ts";
import { decode, encode, type Value } from "../../../../src/core/codec/index.ts";
import { epochOf } from "../../../../src/core/committee/index.ts";
import type { Kind } from "../../../../src/core/crypto/index.ts";
import { signShareMessage } from "../../../../src/core/mirror/embargo/share-message.ts";
import {
  messageKinds,
  type OrderedMessage,
  readShareMessage,
  readThresholdMessage,
  signProposed,
} from "../../../../src/core/mirror/index.ts";
import { signThresholdMessage } from "../../../../src/core/mirror/threshold/messages.ts";
import { signBody } from "../../../../src/core/mirror/update/signed.ts";
import type { Dice } from "./dice.ts";
import type { FuzzWorld } from "./world.ts";

/** Values that are kept of each shape. */
const keptMax = 200;
const numbers = [0, 1, 2, 3, 5, 63, 64, 65, 255, 256, 65_535, 2 ** 32, 2 ** 48 - 1, 2 ** 53 - 1];
const texts = [
  "",
  ".",
  "..",
  "a/b",
  "*",
  "~",
  "\ufeffa",
  "\0",
  "é".repeat(64),
  "€".repeat(64),
  "x".repeat(255),
];

/** The array that these bytes encode, if they are a nested record. */
function nested(bytes: Uint8Array): readonly Value[] | undefined {
  const inner = decode(bytes);
  return inner.ok && Array.isArray(inner.value) ? inner.value : undefined;
}

function shapeOf(value: Value): string {
  if (value instanceof Uint8Array) return nested(value) ? "record" : `bytes ${value.length}`;
  return Array.isArray(value)
    ? `array ${value.map((item) => typeof item).slice(0, 8)}`
    : typeof value;
}

/** Changes one field of an encoded message, mostly to a value of the same shape from another message, key or epoch. */
export class Mutator {
  readonly #dice: Dice;
  readonly #seen = new Map<string, Value[]>();

  constructor(dice: Dice) {
    this.#dice = dice;
  }

  /** Remembers all parts of a message. */
  learn(value: Value): void {
    const kept = this.#seen.get(shapeOf(value)) ?? [];
    kept[kept.length < keptMax ? kept.length : this.#dice.below(keptMax)] = value;
    this.#seen.set(shapeOf(value), kept);
    const parts = value instanceof Uint8Array ? nested(value) : value;
    if (Array.isArray(parts)) for (const part of parts) this.learn(part);
  }

  mutate(wire: Uint8Array): Uint8Array {
    const fields = nested(wire);
    return fields === undefined ? wire : encode(this.#within(fields));
  }

  #within(items: readonly Value[]): Value {
    const dice = this.#dice;
    // Signatures are made anew afterwards.
    const places = [...items.keys()].filter((i) => shapeOf(items[i] ?? 0) !== "bytes 64");
    const at = dice.pick(places.length > 0 && dice.chance(0.9) ? places : items.keys());
    if (at === undefined) return items;
    const item = items[at] ?? null;
    if (dice.chance(0.06)) return items.toSpliced(at, 1, ...dice.oneOf([], [item, item]));
    const inner = item instanceof Uint8Array ? nested(item) : undefined;
    if (inner !== undefined && dice.chance(0.9)) return items.with(at, encode(this.#within(inner)));
    if (Array.isArray(item) && dice.chance(0.8)) return items.with(at, this.#within(item));
    return items.with(at, this.#other(item));
  }

  #other(value: Value): Value {
    const dice = this.#dice;
    if (dice.chance(0.6)) return dice.pick(this.#seen.get(shapeOf(value)) ?? []) ?? value;
    if (typeof value === "number")
      return dice.oneOf(
        Math.min(value + 1, 2 ** 53 - 1),
        Math.max(0, value - 1),
        dice.oneOf(...numbers),
      );
    if (typeof value === "string") return dice.oneOf(...texts);
    if (!(value instanceof Uint8Array)) return dice.oneOf([], null);
    // Zero, the neutral element of the curve, a scalar beyond its order, and noise.
    const zero = new Uint8Array(value.length);
    return dice.oneOf(
      zero,
      zero.map((_, i) => Number(i === 0)),
      zero.map(() => 255),
      dice.bytes(value.length),
    );
  }
}

/** Records of the form [body, signature] whose second field is the signer's key. */
const envelopes: ReadonlyMap<number, Kind> = new Map<number, Kind>([
  [messageKinds.update, "update"],
  [messageKinds.policy, "policy-change"],
  [messageKinds.pardon, "pardon"],
  [messageKinds.append, "append"],
]);

/** Signs a changed message with the key that it names, also if that is of a past epoch. */
export function signAgain({ kind, bytes, author }: OrderedMessage, world: FuzzWorld): Uint8Array {
  if (kind === messageKinds.joint || kind === messageKinds.share)
    return signAsHolder(kind, bytes, world);
  const { dice, network } = world;
  const [body] = nested(bytes) ?? [];
  if (!(body instanceof Uint8Array)) return bytes;
  if (kind === messageKinds.change) {
    const signers = network.configuration.administrators.map((key) => dice.signerOf(key));
    const signed = signProposed(body, { group: network.group, signers });
    return signed.ok ? signed.value.wire : bytes;
  }
  const isOpinion = kind === messageKinds.opinion;
  const tag = isOpinion ? "opinion" : envelopes.get(kind);
  const named = nested(body)?.[1];
  const key = named instanceof Uint8Array ? toHex(named) : network.writers[author]?.nodeKey;
  return tag ? signBody(tag, { record: undefined, body, signer: dice.signerOf(key) }).wire : bytes;
}

function signAsHolder(kind: number, bytes: Uint8Array, { dice, network }: FuzzWorld): Uint8Array {
  const signerOf = (epoch: number, place: number) =>
    dice.signerOf(epochOf(network, epoch)?.writers[place - 1]?.blockKey);
  if (kind === messageKinds.share) {
    const share = readShareMessage(bytes);
    if (!share.ok) return bytes;
    return signShareMessage(
      share.value,
      signerOf(share.value.epoch, share.value.index),
      network.group,
    );
  }
  const word = readThresholdMessage(bytes);
  if (!word.ok) return bytes;
  return signThresholdMessage(
    word.value,
    signerOf(word.value.epoch, word.value.index),
    network.group,
  );
}
