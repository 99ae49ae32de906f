import { readFile, writeFile } from "node:fs/promises";
import { join, resolve } from "node:path";
import { messageOf } from "../../../../core/base/index.ts";
import { run } from "../command.ts";
import { SourceError } from "../source-error.ts";

/** Files of a signed suite: one with the signature inside, or a text and its signature. */
export type SignedRelease =
  | { readonly kind: "inline"; readonly file: string }
  | { readonly kind: "detached"; readonly file: string; readonly signature: string };

/** Exit codes of gpgv for a bad signature and for one that it cannot check. The status lines distinguish them. */
const signatureExitCodes = [1, 2];

/**
 * Returns the text of a Release file after checking its signatures with gpgv, by apt's rule: one good signature by a key
 * of the keyring is enough, and no signature may be bad. Throws {@link SourceError}.
 */
export async function verifiedText(
  keyring: string,
  signed: SignedRelease,
  work: string,
): Promise<string> {
  const fault = await gpgvFault(keyring, signed, { work, hoursMax: 1 });
  if (fault !== undefined)
    throw new SourceError(`gpgv with the keys in ${keyring}: ${fault}; nothing was imported`);
  if (signed.kind === "detached") return readFile(signed.file, "utf8");
  // gpgv prints exactly the signed text. Anything else in the file is unsigned.
  const keys = ["--keyring", await binaryKeyring(keyring, work)];
  const text = await run("gpgv", [...keys, "--output", "-", signed.file], {
    allowedExitCodes: signatureExitCodes,
  });
  return text.toString();
}

/** Returns why the signatures of a file do not satisfy apt. Throws {@link SourceError} if gpgv cannot run. */
export async function gpgvFault(
  keyring: string,
  signed: SignedRelease,
  { work, hoursMax }: { readonly work: string; readonly hoursMax: number },
): Promise<string | undefined> {
  const keys = ["--keyring", await binaryKeyring(keyring, work)];
  const files = signed.kind === "inline" ? [signed.file] : [signed.signature, signed.file];
  const status = await run("gpgv", [...keys, "--status-fd", "1", ...files], {
    hoursMax,
    allowedExitCodes: signatureExitCodes,
  });
  return findFault(status.toString());
}

/** Status lines of gpgv about a signature that does not count. Each names the key. */
const faults = [
  { line: /^\[GNUPG:\] (?:EXP|EXPKEY|REVKEY)SIG (\w+)/m, reason: "has expired or was revoked" },
  { line: /^\[GNUPG:\] NO_PUBKEY (\w+)/m, reason: "is not in the keyring" },
  // The eighth field is the hash function. SHA-256 is 8; MD5, SHA-1 and other old ones come before.
  {
    line: /^\[GNUPG:\] VALIDSIG (\w+)(?: \S+){6} [1-7] /m,
    reason: "signed a hash that apt distrusts",
  },
] as const;

/** Returns why the signatures do not suffice, from the status lines of gpgv. */
function findFault(status: string): string | undefined {
  if (/^\[GNUPG:\] ERROR proc_pkt\.plaintext /m.test(status))
    return "the Release file contains a second text, which is not verified";
  const [, forged] = /^\[GNUPG:\] BADSIG (\w+)/m.exec(status) ?? [];
  if (forged !== undefined) return `the signature by ${forged} does not match the Release file`;
  const signatures = status.split(/^\[GNUPG:\] NEWSIG/m).slice(1);
  const faultsFound = signatures.map(signatureFault);
  if (faultsFound.includes(undefined)) return undefined;
  return faultsFound.length === 0
    ? "no signature was found (is it a login or error page?)"
    : `no good signature: ${faultsFound.slice(0, 10).join("; ")}`;
}

function signatureFault(signature: string): string | undefined {
  for (const { line, reason } of faults) {
    const [, key] = line.exec(signature) ?? [];
    if (key !== undefined) return `the key ${key} ${reason}`;
  }
  return /^\[GNUPG:\] GOODSIG /m.test(signature) ? undefined : "a signature cannot be checked";
}

/** Returns a keyring that gpgv can read. Vendors publish text files (`.asc`), which apt accepts, but gpgv does not. */
async function binaryKeyring(keyring: string, work: string): Promise<string> {
  const bytes = await readFile(keyring).catch((error: unknown) => {
    throw new SourceError(`cannot read the keyring ${keyring}: ${messageOf(error)}`);
  });
  const text = bytes.toString("latin1").replaceAll("\r\n", "\n");
  const blocks = text.matchAll(
    /^-----BEGIN PGP PUBLIC KEY BLOCK-----\n(?:.+\n)*[ \t]*\n([^-]*)^-----END/gm,
  );
  const keys = [...blocks].map(([, body = ""]) =>
    Buffer.from(body.replace(/^=.*$/gm, ""), "base64"),
  );
  if (keys.length === 0) return resolve(keyring);
  const file = join(work, "keyring.gpg");
  await writeFile(file, Buffer.concat(keys));
  return resolve(file);
}

/** Returns the text of a cleartext signature (RFC 9580 §7) without verifying it. */
export function unverifiedText(file: string): string {
  const text = file.replaceAll("\r\n", "\n");
  const [, signed] =
    /^-----BEGIN PGP SIGNED MESSAGE-----\n(?:.+\n)*\n([\s\S]*?)\n-----BEGIN PGP SIGNATURE-----/.exec(
      text,
    ) ?? [];
  return (signed ?? text).replace(/^- /gm, "");
}
