import { createPrivateKey, createPublicKey, type KeyObject } from "node:crypto";
import { newKey } from "../../src/io/files/index.ts";

/** A new Ed25519 key pair for `node:crypto`. */
export function newKeyPair(): { privateKey: KeyObject; publicKey: KeyObject } {
  const { seed, publicKey } = newKey();
  const x = Buffer.from(publicKey, "hex").toString("base64url");
  const key = { kty: "OKP", crv: "Ed25519", d: seed.toString("base64url"), x };
  const privateKey = createPrivateKey({ key, format: "jwk" });
  return { privateKey, publicKey: createPublicKey(privateKey) };
}
