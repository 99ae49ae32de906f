import { assert, type Digest, defined, fromHex, limits, type PublicKey } from "../base/index.ts";
import { encode } from "../codec/index.ts";
import { type Signer, signingBytes, taggedDigest, type Verifier } from "../crypto/index.ts";
import { isSignedBy, signBatch } from "./batch-signature.ts";
import { encodeReply, type RegisterReply } from "./messages.ts";

/** What a response is bound to: the network, the epoch and the nonce of its request. */
interface RequestBinding {
  readonly group: Digest;
  readonly epoch: number;
  readonly nonce: Digest;
}

function responseBytes({ group, epoch, nonce }: RequestBinding, body: Uint8Array): Uint8Array {
  const encoded = encode([fromHex(group), epoch, fromHex(nonce), body]);
  return signingBytes("register-answer", taggedDigest("register-answer", encoded));
}

/** A reply before it is signed: a response with a body, or a statement about a proposal without one. */
export interface UnsignedReply {
  readonly message: Uint8Array;
  readonly body: Uint8Array | undefined;
}

/** Binds a response to one request, so that it cannot be replayed for another. */
export function responseTo(binding: RequestBinding, body: Uint8Array): UnsignedReply {
  assert(
    body.length <= limits.registerResponseBytesMax,
    "clients accept a response of this length",
  );
  return { message: responseBytes(binding, body), body };
}

/** Signs several replies of one server with one batch signature, and encodes them in the same order. */
export function signReplies(
  replies: readonly UnsignedReply[],
  { author, signer }: { readonly author: number; readonly signer: Signer },
): Uint8Array[] {
  const signatures = signBatch(
    replies.map(({ message }) => message),
    signer,
  );
  return replies.map(({ body }, i) =>
    encodeReply({ author, signature: defined(signatures[i], "a signature for every reply"), body }),
  );
}

/** Whether the holder of the key signed this response to this request. */
export function isResponseTo(
  binding: RequestBinding,
  { body, signature }: Pick<RegisterReply, "body" | "signature">,
  signedBy: { readonly key: PublicKey; readonly verifier: Verifier },
): boolean {
  if (body === undefined) return false;
  return isSignedBy(
    signedBy.key,
    { message: responseBytes(binding, body), signature },
    signedBy.verifier,
  );
}
