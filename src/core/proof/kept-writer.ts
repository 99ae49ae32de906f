import { type Digest, fromHex, type PublicKey } from "../base/index.ts";
import { encode, exactBytes, fields, publicKey, read, type Shape } from "../codec/index.ts";
import {
  addressFault,
  isJoinRequestSigned,
  type JoinRequest,
  labelsValue,
  type Network,
} from "../committee/index.ts";
import { type Signer, signingBytes, taggedDigest } from "../crypto/index.ts";
import type { Trust } from "./certified.ts";

/**
 * A writer that a refounding keeps signs with fresh keys. Then nothing that it signs counts in another history with the
 * same epoch number. It offers them as a request to join, which is signed for this scope in place of the group.
 */
export function refoundingScope({ group, epoch }: Pick<Network, "group" | "epoch">): Digest {
  return taggedDigest("refounding-keys", encode([fromHex(group), epoch]));
}

const signedBytes = (lost: Network): Uint8Array =>
  signingBytes("refounding-keys", refoundingScope(lost));

/** Encodes an administrator's request for the fresh keys of a writer of the lost epoch. */
export function signKeysRequest(lost: Network, administrator: Signer): Uint8Array {
  return encode([fromHex(administrator.publicKey), administrator.sign(signedBytes(lost))]);
}

const keysRequestShape: Shape<readonly [PublicKey, Uint8Array]> = (value, what) => {
  const [key, signature] = fields(2)(value, what);
  return [publicKey(key, `${what}.key`), exactBytes(64)(signature, `${what}.signature`)];
};

/** Whether an administrator of this epoch signed a request for fresh keys. */
export function isKeysRequestSigned({ network, verifier }: Trust, wire: Uint8Array): boolean {
  const request = read(wire, keysRequestShape, "request");
  if (!request.ok) return false;
  const [key, signature] = request.value;
  const isAdministrator = network.configuration.administrators.includes(key);
  return isAdministrator && verifier.verify(key, signedBytes(network), signature);
}

/** Whether a writer of the lost epoch offers these keys and addresses for its refounding. Nothing else may change. */
export function isKeptWriterOffer({ network, verifier }: Trust, offer: JoinRequest): boolean {
  const { member } = offer;
  const old = network.configuration.members.find(({ nodeKey }) => nodeKey === member.nodeKey);
  const labelsOf = ({ labels = {} }: JoinRequest["member"]): string =>
    JSON.stringify(labelsValue(labels));
  return (
    old?.name === member.name &&
    labelsOf(old) === labelsOf(member) &&
    addressFault(member) === undefined &&
    isJoinRequestSigned(refoundingScope(network), offer, verifier)
  );
}
