import { assert, type PublicKey, utf8 } from "../base/index.ts";
import { keyOfSeed, sha512Half } from "../crypto/index.ts";
import type { HolderKey } from "./pvss.ts";

/** The protocols that encrypt shares to a writer. Each has a key of its own. */
export type SharePurpose = "dkg" | "embargo";

/**
 * Derives the key to which one protocol encrypts a writer's shares. Nothing that this key reveals exposes the block key
 * or the other protocol's key. It needs no file, and it is gone once the block key is erased.
 */
export function deriveShareKey(
  blockKey: Pick<HolderKey, "seed">,
  purpose: SharePurpose,
): HolderKey {
  assert(blockKey.seed.length === 32, "an Ed25519 seed is 32 bytes");
  const seed = sha512Half(utf8(`smalti/share-key/${purpose}/v1\n`), blockKey.seed);
  return { seed, publicKey: keyOfSeed(seed) };
}

/**
 * The placeholder key of a writer that has announced no share keys. Nobody can decrypt with it: it is the SHA-256 of
 * "smalti/no-recipient/v1\n1", which encodes a point outside the prime-order subgroup.
 */
export const noRecipient =
  "daa4254c2cd3af05fed20d702217f648d778125745a410b6a8ba8b7ab42cee59" as PublicKey;
