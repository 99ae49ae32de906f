import assert from "node:assert/strict";
import { PublicKey, toHex } from "../../../src/core/base/index.ts";
import { Ed25519Verifier } from "../../../src/core/crypto/index.ts";
import { signifyBytes } from "../../walk/signify.ts";

/** Asserts that a key signed a text. `key` and `signature` are the contents of signify's files. */
export function assertSignify(key: string, text: string, signature: string): void {
  const publicKey = PublicKey(toHex(signifyBytes(key)));
  const isSigned = new Ed25519Verifier().verify(
    publicKey,
    Buffer.from(text),
    signifyBytes(signature),
  );
  assert.ok(isSigned, `the key signed ${JSON.stringify(text)}`);
}
