// Runs the local GnuPG. Every function throws UNSIGNABLE if that fails.

import { spawn } from "node:child_process";
import { once } from "node:events";
import type { Readable } from "node:stream";
import { buffer } from "node:stream/consumers";
import { CodedError, messageOf } from "../../../core/base/index.ts";

interface Outcome {
  readonly isOk: boolean;
  readonly output: Buffer;
  readonly errors: string;
  /** The status lines, which no content of a file can imitate. */
  readonly status: string;
}

async function gpg(
  args: readonly string[],
  input: Uint8Array = new Uint8Array(0),
): Promise<Outcome> {
  const child = spawn("gpg", ["--batch", "--status-fd", "3", ...args], {
    stdio: ["pipe", "pipe", "pipe", "pipe"],
  });
  // Its exit code tells why it has not read the input.
  child.stdin.on("error", () => undefined).end(input);
  try {
    const [[code], output, errors, status] = await Promise.all([
      once(child, "close"),
      buffer(child.stdout),
      buffer(child.stderr),
      buffer(child.stdio[3] as Readable),
    ]);
    return {
      isOk: code === 0,
      output,
      errors: errors.toString().trim().slice(-500),
      status: status.toString(),
    };
  } catch (cause) {
    throw new CodedError("UNSIGNABLE", `cannot run gpg: ${messageOf(cause)}; install GnuPG`, {
      cause,
    });
  }
}

/** Returns the fingerprint of the only secret key that a name selects. */
export async function secretFingerprint(key: string): Promise<string> {
  const { output } = await gpg(["--with-colons", "--list-secret-keys", "--", key]);
  const found = [...output.toString().matchAll(/^sec:.*\nfpr:+(\w+):/gm)];
  if (found.length === 1) return found[0]?.[1] ?? "";
  throw new CodedError(
    "UNSIGNABLE",
    `GnuPG has ${found.length === 0 ? "no secret key" : "several secret keys for"} ${JSON.stringify(key)}; pass a fingerprint that gpg --list-secret-keys shows`,
  );
}

/** Returns a public key in ASCII armour. */
export async function exportKey(fingerprint: string): Promise<Buffer> {
  const { isOk, output, errors } = await gpg([
    "--armor",
    "--export-options",
    "export-minimal",
    "--export",
    fingerprint,
  ]);
  if (isOk && output.length > 0) return output;
  throw new CodedError("UNSIGNABLE", `gpg cannot export the key ${fingerprint}: ${errors}`);
}

/** Returns a text with its signature, or the signature alone, in ASCII armour. */
export async function signText(
  text: Uint8Array,
  key: string,
  how: "--clearsign" | "--detach-sign",
): Promise<Buffer> {
  const args = ["--local-user", key, "--digest-algo", "SHA512", "--armor", how];
  const { isOk, output, errors } = await gpg(args, text);
  if (isOk) return output;
  throw new CodedError(
    "UNSIGNABLE",
    `gpg cannot sign with ${key}: ${errors}\nIf the key has expired, extend it. If its subkey is revoked, choose another with: smalti repo set TREE --gpg-key KEY. If it has a passphrase, let gpg-agent have it first: sign any file with it, or use gpg-preset-passphrase`,
  );
}

/** A signed index, as it was read once. */
export interface SignedIndex {
  /** A cleartext signature, or what `signatureFile` signs. */
  readonly bytes: Uint8Array;
  readonly signatureFile?: string | undefined;
  /** The text that the caller has parsed. */
  readonly text: string;
}

/** A cleartext signature does not cover the spaces at the ends of lines. */
const canonical = (text: string): string => text.replace(/[ \t\r]+$/gm, "").trimEnd();

/** Returns the key of each signature, and its primary key; empty unless it is valid for exactly that text. */
export async function signersOf({
  bytes,
  signatureFile,
  text,
}: SignedIndex): Promise<readonly Readonly<Record<"key" | "primary", string>>[]> {
  const operands =
    signatureFile === undefined
      ? ["--output", "-", "--verify"]
      : ["--verify", "--", signatureFile, "-"];
  const { output, status } = await gpg(["--no-auto-key-retrieve", ...operands], bytes);
  const signed = signatureFile === undefined ? output : Buffer.from(bytes);
  if (canonical(signed.toString()) !== canonical(text)) return [];
  return status
    .split(/^\[GNUPG:\] NEWSIG/m)
    .slice(1)
    .map((lines) => {
      // VALIDSIG also follows a signature that has expired, or whose key has expired or was revoked.
      if (!/^\[GNUPG:\] GOODSIG /m.test(lines)) return { key: "", primary: "" };
      const [, key = "", primary = ""] = /^\[GNUPG:\] VALIDSIG (\w+) .* (\w+)$/m.exec(lines) ?? [];
      return { key, primary };
    });
}

/** Returns the part of a key with which GnuPG signs today. */
export async function signingSubkey(key: string): Promise<string | undefined> {
  const bytes = await signText(Buffer.from("subkey\n"), key, "--clearsign");
  return (await signersOf({ bytes, text: "subkey" }))[0]?.key || undefined;
}
