import { ed25519 } from "@noble/curves/ed25519.js";
import { bytesToNumberLE } from "@noble/curves/utils.js";
import { sha256, sha512 } from "@noble/hashes/sha2.js";
import { concatBytes, equalBytes, InvariantError, toHex, utf8 } from "../../../core/base/index.ts";

/**
 * Replaces `node:crypto` for the core (`core/platform.d.ts`) in browsers. Bundlers substitute it through the `browser`
 * field of our package. It only verifies and cannot sign.
 */

/** A public key, as 32 bytes. */
export interface KeyObject {
  readonly raw: Uint8Array;
}

export function hash(
  _: "sha256",
  data: Uint8Array | string,
  form: "hex" | "buffer",
): string | Uint8Array {
  const digest = sha256(typeof data === "string" ? utf8(data) : data);
  return form === "hex" ? toHex(digest) : digest;
}

export function createHash(_: "sha256"): {
  update(data: Uint8Array): void;
  digest(form?: "hex"): string | Uint8Array;
} {
  const state = sha256.create();
  return {
    update: (data) => void state.update(data),
    digest: (form) => (form === "hex" ? toHex(state.digest()) : state.digest()),
  };
}

export function createPublicKey({ key }: { readonly key: { readonly x: string } }): KeyObject {
  const base64 = key.x.replaceAll("-", "+").replaceAll("_", "/");
  return { raw: Uint8Array.from(atob(base64), (character) => character.charCodeAt(0)) };
}

/**
 * Accepts exactly what OpenSSL accepts: checks [S]B = R + [k]A, without the cofactor. RFC 8032 §5.1.7 also allows the
 * cofactored equation, with which the library's own `verify` accepts signatures that hosts reject.
 */
export function verify(
  _: null,
  message: Uint8Array,
  key: KeyObject,
  signature: Uint8Array,
): boolean {
  const { BASE, Fn } = ed25519.Point;
  const r = signature.subarray(0, 32);
  const s = bytesToNumberLE(signature.subarray(32));
  const a = decodePoint(key.raw);
  if (a === undefined || s >= Fn.ORDER) return false;
  const k = Fn.create(bytesToNumberLE(sha512(concatBytes([r, key.raw, message]))));
  return equalBytes(BASE.multiplyUnsafe(s).subtract(a.multiplyUnsafe(k)).toBytes(), r);
}

function decodePoint(bytes: Uint8Array): typeof ed25519.Point.BASE | undefined {
  try {
    return ed25519.Point.fromBytes(bytes);
  } catch {
    return undefined;
  }
}

export function createPrivateKey(): never {
  throw new InvariantError("signing is not supported in a browser");
}

export const sign: () => never = createPrivateKey;
