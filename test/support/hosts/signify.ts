import assert from "node:assert/strict";
import { PublicKey, toHex } from "../../../src/core/base/index.ts";
import { Ed25519Verifier } from "../../../src/core/crypto/index.ts";

/** The key or the signature in a file of signify, without its algorithm and key ID. */
const payloadOf = (file: string): Buffer =>
  Buffer.from(file.split("\n")[1] ?? "", "base64").subarray(10);

/** Asserts that a key signed a text. `key` and `signature` are the contents of signify's files. */
export function assertSignify(key: string, text: string, signature: string): void {
  const publicKey = PublicKey(toHex(payloadOf(key)));
  const isSigned = new Ed25519Verifier().verify(publicKey, Buffer.from(text), payloadOf(signature));
  assert.ok(isSigned, `the key signed ${JSON.stringify(text)}`);
}
