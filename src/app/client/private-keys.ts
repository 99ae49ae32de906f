import { createPrivateKey, createPublicKey } from "node:crypto";
import { readFileSync } from "node:fs";
import { setImmediate } from "node:timers/promises";
import { LocalTreeError } from "./local-error.ts";
import type { LocalLeaf } from "./local-tree.ts";
import type { Plan } from "./plan.ts";
import { stretchMs } from "./walk-local.ts";

/** Files up to this size are searched, bytes. Every secret file of smalti is smaller, also as UTF-16. */
const searchedBytesMax = 65_536;
/** Seeds in one text whose public key is computed. */
const seedsMax = 64;
/** The PKCS #8 encoding of an Ed25519 key, up to its seed (RFC 8410 §7). */
const pkcs8Prefix = "302e020100300506032b657004220420";

const seedField = /seed\\?"\s*:\s*\\?"([0-9a-f]{64})/g;

/**
 * Names the secret of smalti that some bytes contain; `undefined` if they contain none. A key is recognised by its
 * content: a seed together with the public key that belongs to it. Examples with invented values are no keys.
 */
function secretIn(bytes: Uint8Array): string | undefined {
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  const isUtf16 = ["fffe", "feff"].includes(buffer.toString("hex", 0, 2));
  if (!isUtf16 && !buffer.includes("seed") && !buffer.includes('"secret')) return undefined;
  const text = buffer.toString("latin1").replaceAll("\0", "");
  const seeds = [...text.matchAll(seedField)].slice(0, seedsMax);
  if (seeds.some(([, seed = ""]) => text.includes(publicKeyOf(seed)))) return "a private key";
  const fields = fieldsOf(text);
  if (hasFields(fields, ["secret", "needs", "number", "bytes"])) return "a share of a private key";
  const isOnlyCredentials = fields.every((name) => credentialFields.includes(name));
  return isOnlyCredentials && hasFields(fields, ["accessKeyId", "secretAccessKey"])
    ? "the credentials of a bucket"
    : undefined;
}

const credentialFields: readonly string[] = ["accessKeyId", "secretAccessKey", "sessionToken"];

const hasFields = (fields: readonly string[], wanted: readonly string[]): boolean =>
  wanted.every((name) => fields.includes(name));

/** Returns the field names of a JSON object, after any byte order mark; none for other texts. */
function fieldsOf(text: string): readonly string[] {
  try {
    return Object.keys(JSON.parse(text.replace(/^[\x80-\xff]+/, "")) as object);
  } catch {
    return [];
  }
}

function publicKeyOf(seed: string): string {
  const key = Buffer.from(pkcs8Prefix + seed, "hex");
  const publicKey = createPublicKey(createPrivateKey({ key, format: "der", type: "pkcs8" }));
  return Buffer.from(publicKey.export({ format: "jwk" }).x ?? "", "base64url").toString("hex");
}

/** Throws KEY_UNSAFE if bytes that are about to become public contain a secret. `what` names them for the user. */
export function refuseSecret(bytes: Uint8Array, what: string): void {
  const secret = secretIn(bytes);
  if (secret === undefined) return;
  throw new LocalTreeError(
    `${what} contains ${secret}, which everybody could read; it was not sent. Keep secrets outside of what you publish`,
    "KEY_UNSAFE",
  );
}

/** Throws KEY_UNSAFE if a file that the changes add or replace contains a secret. */
export async function refuseSecretFiles(
  changes: Plan["changes"],
  local: ReadonlyMap<string, LocalLeaf>,
): Promise<void> {
  let pauseMs = performance.now() + stretchMs;
  for (const { path, leaf } of changes) {
    const file = local.get(path)?.file;
    if (file === undefined || leaf?.kind !== "file" || leaf.size > searchedBytesMax) continue;
    refuseSecret(contentOf(file), JSON.stringify(path));
    if (performance.now() < pauseMs) continue;
    await setImmediate();
    pauseMs = performance.now() + stretchMs;
  }
}

/** A file that cannot be read cannot be uploaded either. The upload reports that, if the writers lack its content. */
function contentOf(file: string): Uint8Array {
  try {
    return readFileSync(file);
  } catch {
    return new Uint8Array(0);
  }
}
