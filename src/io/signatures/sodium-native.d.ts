// The parts of the package that smalti uses. It has no types of its own.
declare module "sodium-native" {
  const sodium: {
    /** `undefined` if the bundle has no binary that this machine can load. */
    readonly crypto_sign_BYTES: number | undefined;
    crypto_sign_seed_keypair(publicKey: Uint8Array, secret: Uint8Array, seed: Uint8Array): void;
    crypto_sign_detached(signature: Uint8Array, message: Uint8Array, secret: Uint8Array): void;
    crypto_sign_verify_detached(
      signature: Uint8Array,
      message: Uint8Array,
      publicKey: Uint8Array,
    ): boolean;
  };
  // biome-ignore lint/style/noDefaultExport: the package's own form
  export default sodium;
}
