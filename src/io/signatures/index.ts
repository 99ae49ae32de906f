export { SodiumVerifier, sodiumSigner } from "./sodium.ts";
