import { createHash, hash } from "node:crypto";
import { assert, concatBytes, type Digest, fromHex, utf8 } from "../base/index.ts";

/** SHA-256 of `bytes`, as a hex digest. */
export function sha256(bytes: Uint8Array): Digest {
  return hash("sha256", bytes, "hex") as Digest;
}

/** SHA-256 of a text in UTF-8, as a hex digest. */
export function sha256Text(text: string): Digest {
  return hash("sha256", text, "hex") as Digest;
}

/** SHA-256 of the concatenation of `parts`, as 32 bytes. */
export function sha256Bytes(...parts: readonly Uint8Array[]): Uint8Array {
  assert(parts.length > 0, "a hash covers at least one part");
  // The platform allocates a buffer for 32 bytes more slowly than it hashes a hundred.
  return fromHex(sha256OfAll(parts));
}

/** Scratch buffer for joining short parts, which costs less than a hash object. */
const scratch = new Uint8Array(4096);

function sha256OfAll(parts: readonly Uint8Array[]): Digest {
  let length = 0;
  for (const part of parts) length += part.length;
  if (length > scratch.length) {
    const state = createHash("sha256");
    for (const part of parts) state.update(part);
    return state.digest("hex") as Digest;
  }
  let offset = 0;
  for (const part of parts) {
    scratch.set(part, offset);
    offset += part.length;
  }
  const digest = sha256(scratch.subarray(0, length));
  // The parts may be secret.
  scratch.fill(0, 0, length);
  return digest;
}

/** SHA-512 of the concatenation of `parts`, as 64 bytes. */
export function sha512(...parts: readonly Uint8Array[]): Uint8Array {
  return hash("sha512", concatBytes(parts), "buffer");
}

/** The first half of {@link sha512}, as 32 bytes. */
export function sha512Half(...parts: readonly Uint8Array[]): Uint8Array {
  return sha512(...parts).subarray(0, 32);
}

/** Kind of a hashed or signed value. It separates domains: a signature of one kind is never valid for another. */
export type Kind =
  | "header"
  | "held"
  | "block"
  | "genesis"
  | "genesis-block"
  | "commit"
  | "node"
  | "leaf"
  | "chunks"
  | "audit"
  | "state"
  | "policy"
  | "update"
  | "policy-change"
  | "opinion"
  | "evidence"
  | "possession"
  | "append"
  | "pardon"
  | "takedown"
  | "split"
  | "split-group"
  | "configuration"
  | "join"
  | "change"
  | "epoch-keys"
  | "ready"
  | "refounding"
  | "refounding-keys"
  | "opening"
  | "approval"
  | "builders"
  | "fetch-request"
  | "request"
  | "batch"
  | "vote"
  | "view-change"
  | "register"
  | "register-consent"
  | "register-stored"
  | "register-answer"
  | "register-batch"
  | "mirror"
  | "custody"
  | "agreement"
  | "skip"
  | "embargo"
  | "share"
  | "joint-key"
  | "signing"
  | "protocol-support"
  | "share-keys"
  | "dkg-context"
  | "dkg-transcript"
  | "sharing";

/** Bound: one per kind of digest. */
const prefixes = new Map<Kind, Uint8Array>();

function prefix(kind: Kind): Uint8Array {
  let bytes = prefixes.get(kind);
  if (bytes === undefined) {
    bytes = utf8(`smalti/${kind}/v1\n`);
    prefixes.set(kind, bytes);
  }
  return bytes;
}

/** Domain-separated SHA-256: `H("smalti/<kind>/v1\n" || bytes)`. */
export function taggedDigest(kind: Kind, bytes: Uint8Array): Digest {
  return sha256OfAll([prefix(kind), bytes]);
}

/** Returns the bytes to sign for a digest: the prefix of its kind, then the digest. */
export function signingBytes(kind: Kind, digest: Digest): Uint8Array {
  assert(digest.length === 64, "a signature covers a whole digest");
  const head = prefix(kind);
  const bytes = new Uint8Array(head.length + 32);
  bytes.set(head);
  bytes.set(fromHex(digest), head.length);
  return bytes;
}
