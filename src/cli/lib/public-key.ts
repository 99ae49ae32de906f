import { ConfigError } from "../../app/shared/genesis/index.ts";
import { isPublicKey, type PublicKey } from "../../core/base/index.ts";

/** Parses a pasted public key, which may be in upper case or contain whitespace. Throws USAGE. */
export function parsePastedKey(text: string): PublicKey {
  const key = text.replace(/\s+/g, "").toLowerCase();
  if (isPublicKey(key)) return key;
  throw new ConfigError("USAGE", `${text.trim()} is not a public key (64 hex digits)`);
}

/** Parses public keys for commander, one per argument. */
export const publicKeyFlag = (
  text: string,
  previous: readonly PublicKey[] = [],
): readonly PublicKey[] => [...previous, parsePastedKey(text)];
