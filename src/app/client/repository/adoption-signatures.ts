// An adoption first verifies the signatures of the old archive, and only then asks who signs from now on.

import { CodedError } from "../../../core/base/index.ts";
import type { Remote } from "../changes/index.ts";
import type { AdoptedArchive } from "./adopted-archive.ts";
import { secretFingerprint, signersOf } from "./gnupg.ts";
import { findUnsigned } from "./index-signing.ts";
import type { RepositoryEdit } from "./repository-edit.ts";
import { chooseGpgKey, refuseUnsigned } from "./set-settings.ts";
import { readSettings } from "./settings.ts";

const refusal = (message: string): CodedError => new CodedError("UNSIGNABLE", message);

/**
 * The gate for the signatures of an adoption. `gpgKey` is `false` if the writers sign alone. Only the first
 * adoption chooses a key. Throws UNSIGNABLE.
 */
export async function adoptSignatures(
  archive: AdoptedArchive,
  gpgKey: string | false | undefined,
  { edit, remote }: { readonly edit: RepositoryEdit; readonly remote: Remote },
): Promise<void> {
  const { signatures } = archive;
  if (gpgKey === undefined && signatures.size > 0)
    throw refusal(
      "this archive is signed, and its users trust that key; name it with --gpg-key. If the writers sign with a key that the users have, pass --no-gpg-key",
    );
  const { gpgKey: current, adoptedKey } = await readSettings(edit);
  const known = [adoptedKey, current].flatMap((one) => one ?? []);
  const hasKey = known.length > 0;
  const given = typeof gpgKey === "string" ? [await secretFingerprint(gpgKey)] : [];
  const { keys, primary } = await verifyAll(archive, hasKey ? known : given);
  await checkUnsigned(archive, { hasKey, getsKey: given.length > 0 }, { edit, remote });
  if (adoptedKey === undefined && primary !== undefined) edit.configure({ adoptedKey: primary });
  if (gpgKey === undefined || (hasKey && gpgKey !== false)) return;
  await chooseGpgKey(edit, gpgKey);
  if (gpgKey === false) return refuseUnsigned([...signatures.keys()], edit, remote);
  if (keys.size > 1)
    throw refusal(
      "several keys or subkeys have signed this archive, and a repository has only one; once all users have that one, sign the archive with it alone, and adopt it then",
    );
  for (const gpgSubkey of keys) edit.configure({ gpgSubkey });
}

/**
 * Requires a signature of one of the `trusted` keys on every signed index. Without any, the key of the first index must
 * have signed all. Returns that key, and all keys and subkeys that have signed.
 */
async function verifyAll(
  { signatures }: AdoptedArchive,
  trusted: readonly string[],
): Promise<{ readonly keys: ReadonlySet<string>; readonly primary: string | undefined }> {
  const keys = new Set<string>();
  let primary: string | undefined;
  for (const [path, signed] of signatures) {
    const accepted = trusted.length > 0 ? trusted : primary && [primary];
    const signers = await signersOf(signed);
    const signer = signers.find(
      (one) => one.primary !== "" && (!accepted || accepted.includes(one.primary)),
    );
    if (signer === undefined)
      throw refusal(
        accepted
          ? `${path} has no valid signature of the key ${[...new Set(accepted)].join(" or ")}; if that key has expired, extend it, and sign the archive with it. A first adoption needs the key that the users trust`
          : `${path} has no valid signature of a key that GnuPG has; import the archive's public key with gpg --import, or sign it again`,
      );
    primary ??= signer.primary;
    for (const { key } of signers) keys.add(key);
  }
  return { keys, primary };
}

/** No index gets its first signature unnoticed, and none from a key that the users already trust. */
async function checkUnsigned(
  { signatures, suites, furtherLists }: AdoptedArchive,
  { hasKey, getsKey }: Readonly<Record<"hasKey" | "getsKey", boolean>>,
  { edit, remote }: { readonly edit: RepositoryEdit; readonly remote: Remote },
): Promise<void> {
  const unsigned = [
    ...suites.keys().map((name) => `dists/${name}/Release`),
    ...(furtherLists === undefined ? [] : ["repodata/repomd.xml"]),
  ].filter((path) => !signatures.has(path));
  if (unsigned.length === 0) return;
  if (hasKey)
    throw refusal(
      `${unsigned[0]} has no signature, and this repository would give it one; nothing was changed. Check the archive, and sign it with GnuPG first`,
    );
  const staying = getsKey
    ? []
    : await findUnsigned(unsigned, { files: edit.files, settings: {} }, remote);
  for (const path of unsigned.filter((one) => !staying.includes(one)))
    remote.warn(`warning: the unsigned ${path} gets a signature; apt warns users who lack the key`);
}
