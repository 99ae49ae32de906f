import { ConfigError } from "../../app/shared/genesis/index.ts";
import { isPublicKey, type PublicKey } from "../../core/base/index.ts";

/** Reads a public key as people paste it: in capitals, or with blanks and line ends in it. Throws USAGE. */
export function publicKeyIn(text: string): PublicKey {
  const key = text.replace(/\s+/g, "").toLowerCase();
  if (isPublicKey(key)) return key;
  throw new ConfigError("USAGE", `${text.trim()} is not a public key (64 hex digits)`);
}
