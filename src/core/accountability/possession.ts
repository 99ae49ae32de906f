import {
  assert,
  concatBytes,
  type Digest,
  fromHex,
  limits,
  type PublicKey,
  toHex,
} from "../base/index.ts";
import {
  digest,
  encode,
  exactBytes,
  fields,
  publicKey,
  type Shape,
  type Value,
} from "../codec/index.ts";
import { type Signer, signingBytes, taggedDigest, type Verifier } from "../crypto/index.ts";

/**
 * A host's response to the challenge "do you have this content?": a hash over a fresh nonce and the content, which only
 * a host with the content can compute. A host without it must not respond, because a wrong hash convicts it.
 */
export interface PossessionClaim {
  readonly group: Digest;
  readonly key: PublicKey;
  readonly content: Digest;
  /** 32 bytes as hex, chosen by the challenger. */
  readonly nonce: Digest;
  readonly answer: Digest;
  readonly signature: Uint8Array;
}

assert(
  limits.packedBlobBytesMax + 1024 < limits.evidenceBytesMax,
  "a wrong response about any content that hosts sign for can be proven",
);

/** Computes the hash that proves possession of the content. */
export function possessionHash(nonce: Digest, content: Uint8Array): Digest {
  assert(nonce.length === 64, "a nonce of fixed length cannot be mistaken for content");
  return taggedDigest("possession", concatBytes([fromHex(nonce), content]));
}

function claimBytes(claim: Omit<PossessionClaim, "signature">): Uint8Array {
  const { group, key, content, nonce, answer } = claim;
  assert(
    nonce.length === 64 && answer.length === 64,
    "a nonce and a possession hash have 32 bytes",
  );
  const body = encode([group, key, content, nonce, answer].map(fromHex));
  return signingBytes("possession", taggedDigest("possession", body));
}

/** Signs a response to a challenge with the host's node key. */
export function signPossession(
  claim: Omit<PossessionClaim, "signature">,
  signer: Pick<Signer, "sign">,
): PossessionClaim {
  return { ...claim, signature: signer.sign(claimBytes(claim)) };
}

/** Whether the host that a claim names has signed it. */
export function isPossessionSigned(claim: PossessionClaim, verifier: Verifier): boolean {
  return verifier.verify(claim.key, claimBytes(claim), claim.signature);
}

export function possessionValue(claim: PossessionClaim): Value {
  const { key, content, nonce, answer, signature } = claim;
  return [fromHex(key), fromHex(content), fromHex(nonce), fromHex(answer), signature];
}

export function possessionShape(group: Digest): Shape<PossessionClaim> {
  return (value, what) => {
    const [key, content, nonce, answer, signature] = fields(5)(value, what);
    return {
      group,
      key: publicKey(key, `${what}.key`),
      content: digest(content, `${what}.content`),
      nonce: toHex(exactBytes(32)(nonce, `${what}.nonce`)) as Digest,
      answer: digest(answer, `${what}.answer`),
      signature: exactBytes(64)(signature, `${what}.signature`),
    };
  };
}
