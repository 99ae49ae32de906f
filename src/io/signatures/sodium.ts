import sodium from "sodium-native";
import { assert, isPublicKey, type PublicKey, toHex } from "../../core/base/index.ts";
import { Ed25519Verifier, type Signer, type Verifier } from "../../core/crypto/index.ts";

const isLoaded = sodium.crypto_sign_BYTES !== undefined;

/** The library for Ed25519 on this machine. libsodium is twice as fast (`docs/decisions/56-libsodium.md`). */
export const signatureLibrary: "libsodium" | "openssl" = isLoaded ? "libsodium" : "openssl";

/** OpenSSL handles longer messages. The messages that hosts sign frequently are digests and checkpoints. */
const messageBytesMax = 1024;

/**
 * Arguments are copied into these buffers, because the binding aborts the process on memory that it does not support.
 */
const scratch = {
  key: Buffer.allocUnsafeSlow(32),
  signature: Buffer.allocUnsafeSlow(64),
  message: Buffer.allocUnsafeSlow(messageBytesMax),
};

function copyToScratch(message: Uint8Array): Uint8Array {
  scratch.message.set(message);
  return scratch.message.subarray(0, message.length);
}

/**
 * A faster verifier with the same results as {@link Ed25519Verifier}. Only an acceptance by libsodium is final. OpenSSL
 * decides on signatures that libsodium rejects or does not check.
 */
export class SodiumVerifier implements Verifier {
  readonly #fallback = new Ed25519Verifier();

  verify(key: PublicKey, message: Uint8Array, signature: Uint8Array): boolean {
    return (
      isAcceptedBySodium(key, message, signature) || this.#fallback.verify(key, message, signature)
    );
  }
}

function isAcceptedBySodium(key: PublicKey, message: Uint8Array, signature: Uint8Array): boolean {
  const fits = signature.length === scratch.signature.length && message.length <= messageBytesMax;
  if (!isLoaded || !fits || !isPublicKey(key)) return false;
  scratch.key.write(key, "hex");
  scratch.signature.set(signature);
  return sodium.crypto_sign_verify_detached(scratch.signature, copyToScratch(message), scratch.key);
}

/** Returns a faster signer that produces the same signatures as `signer`. `seed` is the seed of its key. */
export function sodiumSigner({
  signer,
  seed,
}: {
  readonly signer: Signer;
  readonly seed: Uint8Array;
}): Signer {
  if (!isLoaded) return signer;
  const secret = Buffer.allocUnsafeSlow(64);
  sodium.crypto_sign_seed_keypair(scratch.key, secret, seed);
  assert(toHex(scratch.key) === signer.publicKey, "the public key belongs to the seed");
  return {
    publicKey: signer.publicKey,
    sign: (message) => {
      if (message.length > messageBytesMax) return signer.sign(message);
      sodium.crypto_sign_detached(scratch.signature, copyToScratch(message), secret);
      return Buffer.from(scratch.signature);
    },
  };
}
