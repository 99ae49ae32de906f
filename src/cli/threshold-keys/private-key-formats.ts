import { dearmour, FieldReader } from "../../app/shared/signatures/index.ts";
import { CodedError, fromBase64, PublicKey, toHex } from "../../core/base/index.ts";
import { ed25519Signer } from "../../core/crypto/index.ts";
import type { ImportedPrivateKey } from "./imported-key.ts";
import { fromOpenpgp } from "./openpgp-private-key.ts";

const ascii = (bytes: Uint8Array): string => Buffer.from(bytes).toString("latin1");

/** Reads the secret key of nix, OpenSSH, minisign, signify or gpg. Throws KEY_MALFORMED. */
export function parsePrivateKey(file: Uint8Array): ImportedPrivateKey {
  const text = ascii(file).trim();
  const key =
    fromNix(text) ??
    fromSsh(text) ??
    fromSignify(text) ??
    fromOpenpgp(file) ??
    fromOpenpgp(dearmour(text, "PRIVATE KEY BLOCK"));
  if (key !== undefined) return checkedPair(key);
  throw new CodedError(
    "KEY_MALFORMED",
    "the file is not an Ed25519 private signing key of gpg, ssh-keygen, minisign, signify or nix, or it has a passphrase; export it without one, and destroy that copy afterwards",
  );
}

function checkedPair(key: ImportedPrivateKey): ImportedPrivateKey {
  try {
    ed25519Signer(key.seed, PublicKey(toHex(key.publicKey)));
    return key;
  } catch {
    throw new CodedError("KEY_MALFORMED", "the file's public key does not match its private key");
  }
}

function fromNix(text: string): ImportedPrivateKey | undefined {
  const [, name = "", value = ""] = /^([^\s:]+):(\S+)$/.exec(text) ?? [];
  const keyPair = fromBase64(value);
  return keyPair?.length === 64
    ? { name, seed: keyPair.subarray(0, 32), publicKey: keyPair.subarray(32) }
    : undefined;
}

function fromSsh(text: string): ImportedPrivateKey | undefined {
  const [, body = ""] = /^-----BEGIN OPENSSH PRIVATE KEY-----([^-]*)/.exec(text) ?? [];
  const bytes = fromBase64(body.replace(/\s/g, "")) ?? new Uint8Array(0);
  if (!ascii(bytes).startsWith("openssh-key-v1\0")) return undefined;
  const fields = new FieldReader(bytes, 15);
  const [cipher] = [fields.next(), fields.next(), fields.next()];
  fields.take(4);
  fields.next();
  if (cipher === undefined || ascii(cipher) !== "none") return undefined;
  const secret = new FieldReader(fields.next(), 8);
  if (ascii(secret.next()) !== "ssh-ed25519") return undefined;
  const publicKey = secret.next();
  return { publicKey, seed: secret.next().subarray(0, 32) };
}

/**
 * Layouts of key files without a passphrase, for signify and for minisign. `number` is the offset of the key id, which
 * the key follows.
 */
const layouts = [
  { length: 104, kdf: "BK\0\0\0\0", number: 32 },
  { length: 158, kdf: "\0\0B2", number: 54 },
] as const;

function fromSignify(text: string): ImportedPrivateKey | undefined {
  const [comment = "", line = ""] = text.split(/\r?\n/);
  const bytes = fromBase64(line.trim());
  if (!comment.startsWith("untrusted comment:") || bytes === undefined) return undefined;
  const layout = layouts.find(
    ({ length, kdf }) => bytes.length === length && ascii(bytes).startsWith(`Ed${kdf}`),
  );
  if (layout === undefined) return undefined;
  const key = bytes.subarray(layout.number + 8);
  return {
    number: bytes.subarray(layout.number, layout.number + 8),
    seed: key.subarray(0, 32),
    publicKey: key.subarray(32, 64),
  };
}
