// Verifies the signature of an index with the key that its users download.

import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fromHex, shellQuote } from "../../../core/base/index.ts";
import type { KeyRule } from "../../../core/mirror/index.ts";
import { gpgvFault } from "../../shared/import/index.ts";
import { signedPatterns } from "../../shared/repository-layout/index.ts";
import { dearmour, isValidSignature, readSignatureFile } from "../../shared/signatures/index.ts";
import {
  type Fault,
  type Index,
  type KeyFile,
  plain,
  type SignedIndex,
  signAgain,
} from "./index-file.ts";

const gpgvSecondsMax = 10;

/** Whether a key file, with or without armour, contains the key of a signing rule. */
export function containsKey(keyFile: Buffer, { key }: KeyRule): boolean {
  const decoded = Buffer.from(dearmour(keyFile.toString("latin1"), "PUBLIC KEY BLOCK"));
  return [decoded, keyFile].some((bytes) => bytes.includes(Buffer.from(fromHex(key))));
}

/** Whether the key of a signing rule has signed an index. */
function isSignedByWriters({ signature, text }: SignedIndex, { key }: KeyRule): boolean {
  const file = readSignatureFile(signature);
  return file !== undefined && isValidSignature(file, text, key);
}

/** Returns why gpgv refuses an index with a key file. Throws if gpgv is not installed. */
async function whyGpgvRefuses(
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

/** Returns why the signature of an index does not satisfy the users of its published key. */
export async function signatureFault(index: Index): Promise<Fault | undefined> {
  const { signed, rule, isManaged, keys } = index;
  if (signed === undefined) return unsignedFault(index);
  const form = index.release && formFault(signed);
  if (form)
    return {
      level: "refused",
      why: form,
      next: `sign with gpg --clearsign, or gpg --armor --detach-sign, and leave its output unchanged; ${signAgain(index)}`,
    };
  const signer = rule && isSignedByWriters(signed, rule) ? rule : undefined;
  const faults = new Map<string, Fault | undefined>();
  for (const key of keys) {
    const fault = await keyFault(signed, key, { index, signer });
    if (!(key.isAbove && fault?.level === "doubtful")) faults.set(key.path, fault);
  }
  if (faults.size === 0) return signer ? undefined : keylessFault(index);
  return faultOfKeys(faults, isManaged);
}

async function keyFault(
  signed: SignedIndex,
  key: KeyFile,
  { index, signer }: { readonly index: Index; readonly signer: KeyRule | undefined },
): Promise<Fault | undefined> {
  const ofKey = () =>
    signer ? writersKeyFault(signed, key, signer) : ownKeyFault(signed, key, index);
  const ofForm = armourFault(key, index);
  if (ofForm === undefined || index.isManaged) return ofForm ?? ofKey();
  // A file of another key may have any form. One that is not named `*.asc` may be meant for another tool.
  return (await ofKey()) ?? { ...ofForm, level: key.path.endsWith(".asc") ? "refused" : "unusual" };
}

/** apt parses a signature file before it runs gpgv, and is stricter than that. */
function formFault({ signature, text }: SignedIndex): string | undefined {
  const written = signature.toString("latin1");
  const [name, first] = text ? ["Release.gpg", "SIGNATURE"] : ["InRelease", "SIGNED MESSAGE"];
  if (!written.startsWith(`-----BEGIN PGP ${first}-----`))
    return `its ${name} does not begin with ASCII armour`;
  return /\n-----END PGP SIGNATURE-----[ \t\r]*\n?$/.test(written)
    ? undefined
    : `its ${name} has lines after the signature`;
}

/** Every key file of a managed repository must work. Elsewhere, some may be keys for something else. */
function faultOfKeys(
  faults: ReadonlyMap<string, Fault | undefined>,
  isManaged: boolean,
): Fault | undefined {
  const stemOf = (path: string): string => path.replace(/\.\w+$/, "");
  const working = [...faults].flatMap(([path, fault]) => (fault ? [] : stemOf(path)));
  const failing = [...faults].flatMap(([path, fault]) => (fault ? { path, fault } : []));
  const isOwn = ({ path, fault }: (typeof failing)[number]): boolean =>
    fault.level === "refused" || (fault.level === "doubtful" && working.includes(stemOf(path)));
  const worst = failing.find(isOwn) ?? failing[0];
  if (worst === undefined) return undefined;
  if (isManaged) return { ...worst.fault, level: "refused" };
  if (working.length === 0)
    return isOwn(worst) ? worst.fault : { ...worst.fault, level: "doubtful" };
  // The users of another key file are not affected.
  if (isOwn(worst)) return { ...worst.fault, level: "doubtful" };
  return worst.fault.level === "unusual" ? undefined : { ...worst.fault, level: "unusual" };
}

/** gpgv reads both forms of a key. dnf reads only the armoured one, and so does apt in a file named `*.asc`. */
function armourFault({ path, bytes }: KeyFile, { release, isManaged }: Index): Fault | undefined {
  if (release && !isManaged && path.endsWith(".gpg") && bytes.includes("BEGIN PGP PUBLIC KEY"))
    return {
      level: "doubtful",
      why: `${path} is in ASCII armour, which apt reads only from a file named *.asc`,
      next: `publish the output of gpg --export KEY as ${plain(path)}`,
    };
  const header = release
    ? /^-----BEGIN PGP PUBLIC KEY BLOCK-----\n/m
    : /BEGIN PGP PUBLIC KEY BLOCK/;
  if ((release && !path.endsWith(".asc")) || header.test(bytes.toString("latin1")))
    return undefined;
  return {
    level: "doubtful",
    why: `${path} is no public key in ASCII armour${release ? " with Unix line ends" : ""}`,
    next: `publish the output of gpg --armor --export KEY as ${plain(path)}`,
  };
}

function keylessFault({ rule, root }: Index): Fault {
  return rule
    ? {
        level: "refused",
        why: `the key ${rule.name} should sign it, and has not`,
        next: "see: smalti key ls",
      }
    : {
        level: "unverified",
        why: "its key is not published beside it, so its signature was not verified",
        next: `to have it verified, publish the key as ${plain(root)}/key.asc`,
      };
}

async function writersKeyFault(
  signed: SignedIndex,
  { path, bytes }: KeyFile,
  signer: KeyRule,
): Promise<Fault | undefined> {
  if (containsKey(bytes, signer)) return undefined;
  if (signer.rule.keepsSignatures && (await whyGpgvRefuses(signed, bytes)) === undefined)
    return undefined;
  return {
    level: "doubtful",
    why: `the key ${signer.name} has signed it, but ${path} has another key`,
    next: `save the output of smalti key show ${signer.name}, publish it as ${plain(path)}, and tell the users; or sign with the earlier key again: smalti key sign --help`,
  };
}

async function ownKeyFault(
  signed: SignedIndex,
  { path, bytes }: KeyFile,
  index: Index,
): Promise<Fault | undefined> {
  const why = await whyGpgvRefuses(signed, bytes);
  if (why === undefined) return undefined;
  // These show that it is the key of the signature. Only some builds of dnf refuse a weak hash.
  const isProven =
    /does not match|has expired/.test(why) || (index.release && /distrusts/.test(why));
  return {
    level: isProven ? "refused" : "doubtful",
    why: `the key ${path} does not verify it: ${why}`,
    next: `if the key has expired, extend it; if the hash is weak, let gpg sign with SHA-256; export the key that signs as ${plain(path)}; then ${signAgain(index)}`,
  };
}

function unsignedFault({ root, rule, release, isManaged }: Index): Fault {
  if (!release && !isManaged && !rule)
    return {
      level: "unusual",
      why: "it is not signed, so it fails only with repo_gpgcheck=1",
      next: "if its users set that, sign it: gpg --detach-sign --armor repomd.xml",
    };
  const patterns = signedPatterns(plain(root)).map(shellQuote).join(" ");
  return {
    why: "it is not signed",
    next: rule
      ? `cure the findings about the key ${rule.name}; see: smalti key ls`
      : `let the writers sign it with a key that smalti key ls shows (if there is none: smalti key create archive); with its name: smalti key sign KEY ${patterns}`,
    level: "doubtful",
  };
}
