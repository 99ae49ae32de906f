import { type Digest, fromHex } from "../base/index.ts";
import { digest, exactBytes, fields, type Shape, type Value } from "../codec/index.ts";

/** One half of a proof of double signing. `body` is the hash of the signed content. */
export interface SignedBody {
  readonly body: Digest;
  readonly signature: Uint8Array;
}

/** Two signatures by one host where it may sign only once, such as on two blocks of one slot: an equivocation. */
export interface SignedTwins {
  readonly first: SignedBody;
  readonly second: SignedBody;
}

function signedBodyValue({ body, signature }: SignedBody): Value {
  return [fromHex(body), signature];
}

/** Reads one half of {@link twinValues}. */
export const signedBodyShape: Shape<SignedBody> = (value, what) => {
  const [body, signature] = fields(2)(value, what);
  return {
    body: digest(body, `${what}.body`),
    signature: exactBytes(64)(signature, `${what}.signature`),
  };
};

/** Encodes both halves in a fixed order, so that a pair of signatures makes one proof, whichever came first. */
export function twinValues({ first, second }: SignedTwins): readonly Value[] {
  const [a, b] = first.body < second.body ? [first, second] : [second, first];
  return [a, b].map(signedBodyValue);
}

/** Whether the halves differ and both are signed. */
export function areSignedTwins(
  { first, second }: SignedTwins,
  isSigned: (half: SignedBody) => boolean,
): boolean {
  return first.body !== second.body && isSigned(first) && isSigned(second);
}
