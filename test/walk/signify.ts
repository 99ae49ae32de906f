import assert from "node:assert/strict";
import { fromBase64, PublicKey, toHex } from "../../src/core/base/index.ts";
import type { World } from "./world.ts";

/** The key or the signature in a file of signify. */
export const signifyBytes = (text: string): Uint8Array =>
  (fromBase64(text.split("\n")[1] ?? "") ?? new Uint8Array(0)).subarray(10);

/** Asserts that the writers' key signed a text. */
export async function assertSigned(world: World, text: string, signature: string): Promise<void> {
  const key = signifyBytes(await world.type("key", "show", "joint", "--as", "signify"));
  const { verifier } = world.net.trust;
  const isSigned = verifier.verify(
    PublicKey(toHex(key)),
    Buffer.from(text),
    signifyBytes(signature),
  );
  assert.ok(isSigned, "the signature is of this file");
}
