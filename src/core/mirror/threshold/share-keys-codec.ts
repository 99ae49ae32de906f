import { fromHex, limits, type PublicKey } from "../../base/index.ts";
import { exactBytes, fields, list, publicKey, type Shape, type Value } from "../../codec/index.ts";
import type { SharePurpose } from "../../secret/index.ts";

/** A writer's announcement of the keys to which its shares are encrypted. It is valid as long as this block key is. */
export interface ShareKeys extends Readonly<Record<SharePurpose, PublicKey>> {
  readonly blockKey: PublicKey;
  /** Made with the block key, so that a publisher need not trust the host from which it gets the announcement. */
  readonly signature: Uint8Array;
}

/** The encoding of an announcement in a message and in the replicated state. */
export function shareKeysValue({ blockKey, dkg, embargo, signature }: ShareKeys): Value {
  return [fromHex(blockKey), fromHex(dkg), fromHex(embargo), signature];
}

/** Reads a list with one key for each writer. */
export const recipientsShape: Shape<readonly PublicKey[]> = list(
  publicKey,
  limits.committeeWritersMax,
);

/** Reads {@link shareKeysValue}. */
export const shareKeysShape: Shape<ShareKeys> = (value, what) => {
  const [blockKey, dkg, embargo, signature] = fields(4)(value, what);
  return {
    blockKey: publicKey(blockKey, `${what}.blockKey`),
    dkg: publicKey(dkg, `${what}.dkg`),
    embargo: publicKey(embargo, `${what}.embargo`),
    signature: exactBytes(64)(signature, `${what}.signature`),
  };
};
