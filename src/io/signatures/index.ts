/**
 * Faster Ed25519 for hosts, through libsodium. `SodiumVerifier` and `sodiumSigner` give the same
 * results as the OpenSSL versions in `core/crypto`, and fall back to them if the native library cannot
 * be loaded. Everything is in `sodium.ts`.
 */

export { SodiumVerifier, signatureLibrary, sodiumSigner } from "./sodium.ts";
