export { SodiumVerifier, signatureLibrary, sodiumSigner } from "./sodium.ts";
