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

/** Whose signature of the old archive counts. */
interface Trusted {
  readonly accepts: (primary: string) => Promise<boolean> | boolean;
  /** Completes "has no valid signature of". */
  readonly advice: string;
}

/**
 * The gate for the signatures of an adoption. `gpgKey` is `false` if the writers sign alone. A repository that has a
 * GnuPG key keeps it. Throws UNSIGNABLE.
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
  const hasKey = (await readSettings(edit)).gpgKey !== undefined;
  const keys = await verifyAll(archive, await trustedFor(gpgKey, hasKey));
  await checkUnsigned(archive, { hasKey, getsKey: typeof gpgKey === "string" }, { edit, remote });
  if (gpgKey === undefined || (hasKey && gpgKey !== false)) return;
  await chooseGpgKey(edit, gpgKey);
  if (gpgKey === false) return refuseUnsigned([...signatures.keys()], edit, remote);
  if (keys.size > 1)
    throw refusal(
      "several keys or subkeys have signed this archive, and a repository has only one; once all users have that one, sign the archive with it alone, and adopt it then",
    );
  for (const gpgSubkey of keys) edit.configure({ gpgSubkey });
}

async function trustedFor(gpgKey: string | false | undefined, hasKey: boolean): Promise<Trusted> {
  if (typeof gpgKey !== "string")
    return {
      accepts: () => true,
      advice:
        "a key that GnuPG has; import the archive's public key with gpg --import, or sign it again",
    };
  const fingerprint = await secretFingerprint(gpgKey);
  // The repository may have changed its key since the first adoption.
  if (hasKey)
    return {
      accepts: (primary) => secretFingerprint(primary).then(Boolean, () => false),
      advice: "one of your secret keys; sign it again",
    };
  return {
    accepts: (primary) => primary === fingerprint,
    advice: `the key ${fingerprint}, so its users may not trust that key; pass the one that signed it`,
  };
}

/** Returns the keys and subkeys that have signed. */
async function verifyAll(
  { signatures }: AdoptedArchive,
  { accepts, advice }: Trusted,
): Promise<ReadonlySet<string>> {
  const keys = new Set<string>();
  for (const [path, signed] of signatures) {
    const signers = await signersOf(signed);
    const verdicts = await Promise.all(
      signers.map(({ primary }) => primary !== "" && accepts(primary)),
    );
    if (!verdicts.includes(true)) throw refusal(`${path} has no valid signature of ${advice}`);
    for (const { key } of signers) keys.add(key);
  }
  return keys;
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
