import sodium from "sodium-native";
import { assert, isPublicKey, type PublicKey, toHex } from "../../core/base/index.ts";
import { Ed25519Verifier, type Signer, type Verifier } from "../../core/crypto/index.ts";

const isLoaded = sodium.crypto_sign_BYTES !== undefined;

/** The library for Ed25519 on this machine. libsodium is twice as fast (`docs/decisions/56-libsodium.md`). */
export const signatureLibrary: "libsodium" | "openssl" = isLoaded ? "libsodium" : "openssl";

/** Longer messages are left to OpenSSL. What hosts sign often is a digest, or a checkpoint. */
const messageBytesMax = 1024;

/** Arguments are copied here: the binding ends the process if it dislikes the memory behind one. */
const own = {
  key: Buffer.allocUnsafeSlow(32),
  signature: Buffer.allocUnsafeSlow(64),
  message: Buffer.allocUnsafeSlow(messageBytesMax),
};

function copyOf(message: Uint8Array): Uint8Array {
  own.message.set(message);
  return own.message.subarray(0, message.length);
}

/**
 * Gives the verdicts of {@link Ed25519Verifier}, sooner. Only libsodium's yes counts. What it refuses, or is not asked
 * about, OpenSSL judges.
 */
export class SodiumVerifier implements Verifier {
  readonly #judge = new Ed25519Verifier();

  verify(key: PublicKey, message: Uint8Array, signature: Uint8Array): boolean {
    return isAccepted(key, message, signature) || this.#judge.verify(key, message, signature);
  }
}

function isAccepted(key: PublicKey, message: Uint8Array, signature: Uint8Array): boolean {
  const fits = signature.length === own.signature.length && message.length <= messageBytesMax;
  if (!isLoaded || !fits || !isPublicKey(key)) return false;
  own.key.write(key, "hex");
  own.signature.set(signature);
  return sodium.crypto_sign_verify_detached(own.signature, copyOf(message), own.key);
}

/** Returns a signer that makes the same signatures as `signer`, sooner. `seed` is that of its key. */
export function sodiumSigner({
  signer,
  seed,
}: {
  readonly signer: Signer;
  readonly seed: Uint8Array;
}): Signer {
  if (!isLoaded) return signer;
  const secret = Buffer.allocUnsafeSlow(64);
  sodium.crypto_sign_seed_keypair(own.key, secret, seed);
  assert(toHex(own.key) === signer.publicKey, "the public key belongs to the seed");
  return {
    publicKey: signer.publicKey,
    sign: (message) => {
      if (message.length > messageBytesMax) return signer.sign(message);
      sodium.crypto_sign_detached(own.signature, copyOf(message), secret);
      return Buffer.from(own.signature);
    },
  };
}
