// Verifies the signature of an index with the key that its users download.

import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fromHex } from "../../../core/base/index.ts";
import type { KeyRule } from "../../../core/mirror/index.ts";
import { gpgvFault } from "../../shared/import/index.ts";
import { dearmour, isValidSignature, readSignatureFile } from "../../shared/signatures/index.ts";

/** An index with its signature. */
export interface SignedIndex {
  /** `InRelease`, or a detached signature. */
  readonly signature: Buffer;
  /** What a detached signature covers. */
  readonly text: Buffer | undefined;
}

const gpgvSecondsMax = 10;

/** Whether a key file, with or without armour, contains the key of a signing rule. */
export function containsKey(keyFile: Buffer, { key }: KeyRule): boolean {
  const decoded = Buffer.from(dearmour(keyFile.toString("latin1"), "PUBLIC KEY BLOCK"));
  return [decoded, keyFile].some((bytes) => bytes.includes(Buffer.from(fromHex(key))));
}

/** Whether the key of a signing rule has signed an index. */
export function isSignedByWriters({ signature, text }: SignedIndex, { key }: KeyRule): boolean {
  const file = readSignatureFile(signature);
  return file !== undefined && isValidSignature(file, text, key);
}

/** Returns why gpgv refuses an index with a key file. Throws if gpgv is not installed. */
export async function whyGpgvRefuses(
  { signature, text }: SignedIndex,
  keyFile: Buffer,
): Promise<string | undefined> {
  // gpgv would decompress other packets without a bound.
  if (readSignatureFile(signature) === undefined) return "it is no OpenPGP signature of version 4";
  const work = await mkdtemp(join(tmpdir(), "smalti-check-"));
  const save = async (name: string, bytes: Buffer): Promise<string> => {
    await writeFile(join(work, name), bytes);
    return join(work, name);
  };
  try {
    const file = await save("signature", signature);
    const signed = text
      ? ({ kind: "detached", file: await save("text", text), signature: file } as const)
      : ({ kind: "inline", file } as const);
    return await gpgvFault(await save("key", keyFile), signed, {
      work,
      hoursMax: gpgvSecondsMax / 3600,
    });
  } finally {
    await rm(work, { recursive: true, force: true });
  }
}
