import { createPrivateKey, createPublicKey } from "node:crypto";
import { readFileSync } from "node:fs";
import { posix } from "node:path";
import { setImmediate } from "node:timers/promises";
import { hasCode, isDigest } from "../../../core/base/index.ts";
import { type LocalLeaf, LocalTreeError, yieldIntervalMs } from "../local/index.ts";
import { foreignKeyIn } from "./foreign-keys.ts";
import type { Plan } from "./plan.ts";

/** Files up to this size are searched, bytes. Every secret file of smalti is smaller, also as UTF-16. */
const searchedBytesMax = 65_536;
/** Maximum number of seeds in one text whose public key is computed, unless the text contains the signer's key. */
const seedsMax = 64;
/** The PKCS #8 encoding of an Ed25519 key, up to its seed (RFC 8410 §7). */
const pkcs8Prefix = "302e020100300506032b657004220420";

const allowAdvice = ", or use --allow-private-keys if it is meant to be public";

const seedField = /seed\\?"\s*:\s*\\?"([0-9a-f]{64})/g;

/** Every secret contains one of these. The little-endian form also matches big-endian text, one byte later. */
const markers = ["seed", '"secret', '"share'].flatMap((marker) => [
  Buffer.from(marker),
  Buffer.from(marker, "utf16le"),
]);

/** Which secrets may become public. */
interface SecretPolicy {
  /** Called for each file with a private key of another program. It may throw. */
  readonly onForeignKey?: ((path: string, kind: string) => void) | undefined;
  /** Whether to send secrets that are meant to be public, such as test fixtures. Default: false. */
  readonly allowPrivateKeys?: boolean | undefined;
  /** The key that signs what is sent. Its private key is always refused. */
  readonly signer?: { readonly publicKey: string } | undefined;
}

/** Returns bytes in UTF-8 or UTF-16 as a text whose ASCII is intact; an empty one if they cannot contain a secret. */
function searchableText(bytes: Uint8Array): string {
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  if (!markers.some((marker) => buffer.includes(marker))) return "";
  return buffer.toString("latin1").replaceAll("\0", "");
}

/** Describes the key share or credentials that a text consists of; `undefined` for other texts. */
function secretDocumentIn(text: string, path: string): string | undefined {
  const json = parseObject(text);
  const has = (...fields: readonly string[]): boolean => fields.every((name) => name in json);
  const isSavedShare = has("version", "group", "epoch", "index") && isDigest(json["share"]);
  if (isSavedShare || has("secret", "needs", "number", "bytes")) return "a share of a private key";
  // Only the file name distinguishes real credentials from examples in documentation.
  const mayBeReal = path === "" || posix.basename(path).startsWith("s3.json");
  return mayBeReal && has("accessKeyId", "secretAccessKey")
    ? "the credentials of a bucket"
    : undefined;
}

/** Parses a JSON object, after any byte order mark. Other texts give an empty object. */
function parseObject(text: string): Readonly<Record<string, unknown>> {
  try {
    return { ...(JSON.parse(text.replace(/^[\x80-\xff]+/, "")) as object) };
  } catch {
    return {};
  }
}

function publicKeyOf(seed: string): string {
  const key = Buffer.from(pkcs8Prefix + seed, "hex");
  const publicKey = createPublicKey(createPrivateKey({ key, format: "der", type: "pkcs8" }));
  return Buffer.from(publicKey.export({ format: "jwk" }).x ?? "", "base64url").toString("hex");
}

/**
 * Throws KEY_UNSAFE if bytes that are about to become public contain a smalti secret. `label` names them for the user,
 * and `path` is their path in a tree. A key is recognised by its content: a seed together with the matching public key.
 * Examples with invented values therefore pass.
 */
export function refuseSecret(
  bytes: Uint8Array,
  label: string,
  { allowPrivateKeys, signer, path = "" }: SecretPolicy & { readonly path?: string } = {},
): void {
  const text = searchableText(bytes);
  if (text === "") return;
  const namesSigner = signer !== undefined && text.includes(signer.publicKey);
  const seeds = [...text.matchAll(seedField)].slice(0, namesSigner ? undefined : seedsMax);
  const publicKeys = seeds.map(([, seed = ""]) => publicKeyOf(seed));
  if (signer !== undefined && publicKeys.includes(signer.publicKey))
    throw unsafeKeyError(
      label,
      "a private key",
      ". This key signs the update, so no option allows it",
    );
  if (allowPrivateKeys === true) return;
  const hasKey = publicKeys.some((publicKey) => text.includes(publicKey));
  const secret = hasKey ? "a private key" : secretDocumentIn(text, path);
  if (secret !== undefined) throw unsafeKeyError(label, secret, allowAdvice);
}

/** Throws KEY_UNSAFE for the private key of another program. */
export function refuseForeignKey(path: string, kind: string): never {
  throw unsafeKeyError(JSON.stringify(path), kind, allowAdvice);
}

function unsafeKeyError(label: string, secret: string, advice: string): LocalTreeError {
  return new LocalTreeError(
    `${label} contains ${secret}, which would become public; it was not sent. Remove secrets from what you publish${advice}`,
    "KEY_UNSAFE",
  );
}

/** Throws KEY_UNSAFE if a file that the changes add or replace contains a secret. */
export async function refuseSecretFiles(
  changes: Plan["changes"],
  local: ReadonlyMap<string, LocalLeaf>,
  { allowPrivateKeys, signer, onForeignKey }: SecretPolicy,
): Promise<void> {
  let yieldAtMs = performance.now() + yieldIntervalMs;
  for (const { path, leaf } of changes) {
    const file = local.get(path)?.file;
    if (file === undefined || leaf?.kind !== "file" || leaf.size > searchedBytesMax) continue;
    const bytes = readOrEmpty(file);
    refuseSecret(bytes, JSON.stringify(path), { allowPrivateKeys, signer, path });
    const kind = onForeignKey && allowPrivateKeys !== true ? foreignKeyIn(bytes) : undefined;
    if (kind !== undefined) onForeignKey?.(path, kind);
    if (performance.now() < yieldAtMs) continue;
    await setImmediate();
    yieldAtMs = performance.now() + yieldIntervalMs;
  }
}

/** Most files that one error names. */
const namedMax = 100;

/** Like {@link refuseSecretFiles}, but reads on after a secret, so that one error names all. */
export async function refuseAllSecrets(
  changes: AsyncIterable<Plan["changes"][number] & { readonly local?: LocalLeaf | undefined }>,
  policy: SecretPolicy,
): Promise<void> {
  const messages: string[] = [];
  let count = 0;
  for await (const change of changes)
    await refuseSecretFiles(
      [change],
      new Map(change.local && [[change.path, change.local]]),
      policy,
    ).catch((error: Error) => {
      if (!hasCode(error, "KEY_UNSAFE")) throw error;
      if (++count <= namedMax) messages.push(error.message);
    });
  if (count > namedMax) messages.push(`and ${count - namedMax} more`);
  if (count > 0) throw new LocalTreeError(messages.join("\n"), "KEY_UNSAFE");
}

/** A file that cannot be read cannot be uploaded either. The upload reports that, if the writers lack its content. */
function readOrEmpty(file: string): Uint8Array {
  try {
    return readFileSync(file);
  } catch {
    return new Uint8Array(0);
  }
}
