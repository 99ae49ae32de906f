import type { Digest } from "../../../../core/base/index.ts";
import { sha256 } from "../../../../core/crypto/index.ts";

export function isBlob(bytes: Uint8Array, digest: Digest): boolean {
  return sha256(bytes) === digest;
}
