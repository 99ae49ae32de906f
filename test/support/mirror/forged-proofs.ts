import { randomBytes } from "node:crypto";
import { ED25519_TORSION_SUBGROUP, ed25519 } from "@noble/curves/ed25519.js";
import { concatBytes, defined, fromHex } from "../../../src/core/base/index.ts";
import {
  type Element,
  type EncodedElement,
  elementOfKey,
  elementShape,
  groupGenerator,
  readElement,
  scalarOfSeed,
  secretSum,
  sentBytes,
  writeElement,
} from "../../../src/core/crypto/index.ts";
import {
  dealingContext,
  isV2Message,
  type KeyMessage,
  type ThresholdMessageBody,
  thresholdMessageId,
} from "../../../src/core/mirror/threshold/messages.ts";
import type { Recipient } from "../../../src/core/secret/feldman-vss.ts";
import {
  type Decryption,
  deriveShareKey,
  isLabelled,
  type Proof,
  type VssDealing,
} from "../../../src/core/secret/index.ts";
import { prove } from "../../../src/core/secret/linear-proof.ts";

/** What a faulty party can build from public messages and its own keys. */

/** Any 32 bytes, as the field of a message. */
export const encoded = (bytes: Uint8Array): EncodedElement => elementShape(bytes, "a point");

export const element = (point: EncodedElement): Element => defined(readElement(point), "a point");

/** Encoding number `by`, 0 to 7, of the same element. */
export function shifted(point: EncodedElement, by: number): EncodedElement {
  if (by === 0) return point;
  const torsion = ed25519.Point.fromHex(defined(ED25519_TORSION_SUBGROUP[by], "a small point"));
  return encoded(ed25519.Point.fromBytes(sentBytes(point)).add(torsion).toBytes());
}

/** Random bytes in the format of a proof. */
export function garbled(proof: Proof): Proof {
  return isLabelled(proof)
    ? { labelled: randomBytes(proof.labelled.length) }
    : randomBytes(proof.length);
}

export const onlySecret = ([secret]: readonly bigint[]): bigint => secret ?? 0n;

interface Forgery extends Recipient {
  /** Which encoding of the ECDH secret to send. */
  readonly by: number;
  readonly labelsProofs: boolean;
}

/** Reveals the ECDH secret of a share in any of its encodings, with a valid proof. `key` is the holder's block key. */
export function forgedComplaint(dealing: VssDealing, forgery: Forgery): Decryption {
  const { index, context, by, labelsProofs } = forgery;
  const key = dealing.encryption ? deriveShareKey(forgery.key, "dkg") : forgery.key;
  const { ephemeralKey, ciphertext } = defined(dealing.shares[index - 1], "a share");
  const secret = secretSum([[element(ephemeralKey), scalarOfSeed(key.seed)]]);
  const value = shifted(writeElement(secret), by);
  const equations = [
    { sum: defined(elementOfKey(key.publicKey), "a key"), terms: [[groupGenerator, onlySecret]] },
    { sum: secret, terms: [[element(ephemeralKey), onlySecret]] },
  ] as const;
  const sent = [fromHex(key.publicKey), sentBytes(ephemeralKey), ciphertext, sentBytes(value)];
  const secrets = [scalarOfSeed(key.seed)];
  const statement = { kind: "vss-blame", equations, secrets, labelsProofs } as const;
  return { value, proof: prove(concatBytes([context, ...sent]), statement, randomBytes) };
}

/** Blames a dealing with a {@link forgedComplaint}. */
export function forgedBlame(
  dealing: KeyMessage<"deals">,
  forgery: Pick<Forgery, "index" | "key" | "by">,
): ThresholdMessageBody {
  const context = dealingContext(dealing, dealing.body.to);
  const labelsProofs = isLabelled(dealing.body.proof);
  const accusation = {
    dealer: dealing.index,
    dealing: thresholdMessageId(dealing),
    ...forgedComplaint(dealing.body, { ...forgery, context, labelsProofs }),
  };
  return isV2Message(dealing)
    ? { kind: "blames", ...accusation }
    : { kind: "complains", ...accusation };
}
