import { createPrivateKey, createPublicKey, randomBytes } from "node:crypto";
import { constants } from "node:fs";
import { chmod, type FileHandle, mkdir, open, readFile, unlink } from "node:fs/promises";
import { dirname } from "node:path";
import {
  codeOf,
  decodeTextFile,
  fromHex,
  hasCode,
  isPublicKey,
  type PublicKey,
  shellQuote,
} from "../../core/base/index.ts";
import { ed25519Signer, type Signer } from "../../core/crypto/index.ts";
import { StorageError } from "../ports/index.ts";
import { syncDirectory } from "./durable.ts";
import { readPassedSecret } from "./passed-secret.ts";
import { describeSecretPath } from "./secret-path.ts";

const roles = ["node", "block", "cosign", "publisher", "administrator"] as const;

/** Purpose of a key. Each role has a key of its own. */
export type KeyRole = (typeof roles)[number];

/** A key pair with its signer. */
export interface LoadedKey {
  readonly role: KeyRole;
  readonly publicKey: PublicKey;
  readonly signer: Signer;
  /** The private key, 32 bytes. Only the links between writers need it, for their TLS certificate. */
  readonly seed: Uint8Array;
}

/**
 * Creates a key file with mode 0600. If its directory exists, it keeps the mode that the user chose. Never overwrites a
 * file. Throws KEY_EXISTS.
 */
export async function createKeyFile(path: string, role: KeyRole): Promise<LoadedKey> {
  const { publicKey, seed, signer } = newKey();
  const content = { version: 1, role, publicKey, seed: seed.toString("hex") };
  await createSecretFile(path, `${JSON.stringify(content, null, 2)}\n`);
  return { role, publicKey, seed, signer };
}

/** Creates a file that only its owner can read. Errors as for {@link createKeyFile}. */
export async function createSecretFile(path: string, content: string | Uint8Array): Promise<void> {
  await mkdir(dirname(path), { recursive: true, mode: 0o700 });
  const handle = await openExclusively(path);
  try {
    await handle.writeFile(content);
    await handle.sync();
  } catch (error) {
    // The next attempt would take the incomplete file for a key.
    await unlink(path).catch(() => undefined);
    throw error;
  } finally {
    await handle.close();
  }
  await syncDirectory(dirname(path));
}

/**
 * Erases a key as far as the file system allows: overwrites the file, syncs it, unlinks it and syncs the directory. Several
 * callers may erase it at once.
 */
export async function eraseKeyFile(path: string): Promise<void> {
  await overwrite(path)
    .then(() => unlink(path))
    .catch((error: NodeJS.ErrnoException) => {
      if (error.code !== "ENOENT") throw error;
    });
  await syncDirectory(dirname(path));
}

async function overwrite(path: string): Promise<void> {
  const flags = constants.O_RDWR | constants.O_NOFOLLOW;
  const handle = await open(path, flags).catch(async (error: unknown) => {
    if (!hasCode(error, "EACCES")) throw error;
    await chmod(path, 0o600);
    return open(path, flags);
  });
  try {
    const { size } = await handle.stat();
    await handle.write(Buffer.alloc(size), 0, size, 0);
    await handle.sync();
  } finally {
    await handle.close();
  }
}

/** The PKCS #8 encoding of an Ed25519 key, up to its seed (RFC 8410 §7). */
const pkcs8Prefix = Buffer.from("302e020100300506032b657004220420", "hex");

/**
 * Creates a key in memory only. It avoids `generateKeyPairSync`: some versions of Node deadlock if they
 * garbage-collect the job that generated a key while they export that key.
 */
export function newKey(): Pick<LoadedKey, "publicKey" | "signer"> & { readonly seed: Buffer } {
  const seed = randomBytes(32);
  const key = Buffer.concat([pkcs8Prefix, seed]);
  const privateKey = createPrivateKey({ key, format: "der", type: "pkcs8" });
  const { x = "" } = createPublicKey(privateKey).export({ format: "jwk" });
  const publicKey = Buffer.from(x, "base64url").toString("hex") as PublicKey;
  return { publicKey, seed, signer: ed25519Signer(seed, publicKey) };
}

async function openExclusively(path: string): Promise<FileHandle> {
  const flags = constants.O_WRONLY | constants.O_CREAT | constants.O_EXCL | constants.O_NOFOLLOW;
  try {
    return await open(path, flags, 0o600);
  } catch (error) {
    if (hasCode(error, "EEXIST")) {
      throw new StorageError(
        "KEY_EXISTS",
        `${path} exists, and keys are never overwritten; choose another file or home`,
      );
    }
    throw error;
  }
}

/**
 * Loads a key file, and checks its role if `role` is given. `path` may also be `env:NAME`, `-` for standard input, or a
 * pipe, which is read once per process. Throws KEY_MALFORMED, and the errors of `readSecret`.
 */
export async function loadKeyFile(path: string, role?: KeyRole): Promise<LoadedKey> {
  const text = await readSecret(path).catch((error: unknown) => {
    if (!(error instanceof StorageError && hasCode(error.cause, "ENOENT"))) throw error;
    throw new StorageError(error.code, `${error.message}; ${lostKeyAdvice(role)}`, {
      cause: error.cause,
    });
  });
  return parseKey(path, text, role);
}

/** What to do without a key. A new one has none of the rights of the old one. */
export function lostKeyAdvice(role: KeyRole | undefined): string {
  if (role === "administrator")
    return "restore it from a backup, or name its file with --key. A new key counts only once the other administrators have added it: smalti epoch administrators --help. Without any, publishing goes on, but grants and writers can no longer change: publish your trees in a new network";
  if (role === "publisher" || role === undefined)
    return "restore it from a backup, or name its file with --key; or create one: smalti keys gen publisher; an administrator must then grant it a tree: smalti publisher grant KEY TREE";
  return "restore config/keys from the backup of that host; without one, replace the host by a new one: smalti member replace --help";
}

/** Reads a secret text file. Errors as for {@link readSecretBytes}. */
export async function readSecret(path: string): Promise<string> {
  return decodeTextFile(await readSecretBytes(path), path);
}

/** Reads a secret file. Throws KEY_MISSING, and KEY_UNSAFE if it is a link, has another owner, or others can read it. */
export async function readSecretBytes(path: string): Promise<Uint8Array> {
  return (await readPassedSecret(path)) ?? readPrivateFile(path);
}

async function readPrivateFile(path: string): Promise<Uint8Array> {
  let handle: FileHandle;
  try {
    handle = await open(path, constants.O_RDONLY | constants.O_NOFOLLOW);
  } catch (error) {
    const code = codeOf(error);
    if (code === "ELOOP")
      throw new StorageError(
        "KEY_UNSAFE",
        `${path} is a symbolic link; put the key file itself there`,
      );
    throw new StorageError(
      "KEY_MISSING",
      `cannot open the key ${describeSecretPath(path)} (${String(code)})`,
      { cause: error },
    );
  }
  try {
    const { mode, uid } = await handle.stat();
    if ((mode & 0o077) !== 0) {
      throw new StorageError(
        "KEY_UNSAFE",
        `other users can read ${path}; run: chmod 600 ${shellQuote(path)}`,
      );
    }
    if (process.getuid !== undefined && uid !== process.getuid()) {
      throw new StorageError(
        "KEY_UNSAFE",
        `${path} belongs to user ${uid}, not to the user who runs this process`,
      );
    }
    return await handle.readFile();
  } finally {
    await handle.close();
  }
}

/** Reads a file with another program's key, or with a secret share, without checking its mode. Throws KEY_MISSING. */
export async function readForeignSecret(path: string): Promise<Uint8Array> {
  return (
    (await readPassedSecret(path)) ??
    readFile(path).catch(({ code }: NodeJS.ErrnoException) => {
      throw new StorageError("KEY_MISSING", `cannot read ${describeSecretPath(path)} (${code})`);
    })
  );
}

function parseKey(path: string, text: string, requiredRole: KeyRole | undefined): LoadedKey {
  const malformed = (reason: string): StorageError =>
    new StorageError("KEY_MALFORMED", `${path} is not a key file: ${reason}`);
  let parsed: { role?: unknown; publicKey?: unknown; seed?: unknown };
  try {
    parsed = (JSON.parse(text) ?? {}) as typeof parsed;
  } catch {
    throw malformed("it is not JSON");
  }
  const { publicKey, seed } = parsed;
  const role = roles.find((candidate) => candidate === parsed.role);
  if (role === undefined || role !== (requiredRole ?? role))
    throw malformed(
      `its role is "${String(parsed.role)}", but "${requiredRole ?? roles.join(", ")}" is needed`,
    );
  if (!isPublicKey(publicKey) || !isPublicKey(seed))
    throw malformed("publicKey and seed must be 64 hex digits");
  const bytes = fromHex(seed);
  try {
    return { role, publicKey, seed: bytes, signer: ed25519Signer(bytes, publicKey) };
  } catch {
    throw malformed("the public key does not belong to the seed");
  }
}
