import { createHash } from "node:crypto";
import { fromBase64, PublicKey, toHex } from "../../src/core/base/index.ts";
import type { Verifier } from "../../src/core/crypto/index.ts";
import type { SignedText, TreeFile } from "./model.ts";
import type { World } from "./world.ts";

export const signatureSuffix = ".minisig";

/** The key or the signature in a file of minisign. */
const bytesIn = (file: string): Uint8Array =>
  (fromBase64(file.split("\n")[1] ?? "") ?? new Uint8Array(0)).subarray(10);

/** The public key of a threshold key. */
export async function publicKeyOf(world: World, name: string): Promise<PublicKey> {
  return PublicKey(toHex(bytesIn(await world.type("key", "show", name, "--as", "minisign"))));
}

export function isSignatureOf(
  { key, text }: SignedText,
  file: string,
  verifier: Verifier,
): boolean {
  return verifier.verify(key, createHash("blake2b512").update(text).digest(), bytesIn(file));
}

/** From now on, a file must have a signature by the writers' key. */
export async function expectSignature(world: World, { tree, path, text }: TreeFile): Promise<void> {
  world.model.signed.set(`${tree}/${path}`, { key: await publicKeyOf(world, "joint"), text });
}
