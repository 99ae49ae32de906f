import { concatBytes, fromHex } from "../base/index.ts";
import { signingBytes, taggedDigest, type Verifier } from "../crypto/index.ts";
import { type Network, refoundingsOf } from "./genesis.ts";

/**
 * Only a refounding can give one epoch number to two histories. The messages of the DAG and of `collector` name only
 * that number. So after a refounding their signatures also cover the hop that opened the epoch, as those of PBFT always
 * do (rule `boundSignatures`).
 */

type Bind = (message: Uint8Array) => Uint8Array;

/** Returns the function that gives the bytes to sign in place of a message; `undefined` if those are the message. */
export function signatureBinding(network: Network): Bind | undefined {
  const { opening, configuration } = network;
  if (opening === undefined || configuration.consensus.algorithm === "pbft") return undefined;
  if (refoundingsOf(network).length === 0) return undefined;
  return (message) =>
    signingBytes("opening", taggedDigest("opening", concatBytes([fromHex(opening), message])));
}

/**
 * Returns a verifier for one certificate or proof of an epoch whose protocol version the caller need not know. Honest
 * writers sign in one form only, so the first valid signature decides which form the others must have.
 */
export function consensusVerifier(network: Network, verifier: Verifier): Verifier {
  const bind = signatureBinding(network);
  if (bind === undefined) return verifier;
  let forms: readonly Bind[] = [bind, (message) => message];
  return {
    verify(key, message, signature) {
      const form = forms.find((one) => verifier.verify(key, one(message), signature));
      if (form !== undefined) forms = [form];
      return form !== undefined;
    },
  };
}
