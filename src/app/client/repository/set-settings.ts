import { CodedError } from "../../../core/base/index.ts";
import {
  aptFormat,
  continuedSuite,
  furtherLists,
  isFromFuture,
  readSuites,
  releaseText,
  rpmFormat,
  type Suite,
  withSettings,
  writeRepodata,
  writeSuites,
} from "../../shared/packages/index.ts";
import {
  gpgKeyPath,
  markerDirectory,
  type RepositorySettings,
} from "../../shared/repository-layout/index.ts";
import { signedAtMs } from "../../shared/signatures/index.ts";
import type { Compare, Remote, Warn } from "../changes/index.ts";
import { compareGuardedEdit } from "./compare-edit.ts";
import { exportKey, secretFingerprint, signingSubkey } from "./gnupg.ts";
import { findUnsigned, signedIndices, signingAdvice } from "./index-signing.ts";
import type { RepositoryEdit } from "./repository-edit.ts";
import { encodeSettings, readSettings } from "./settings.ts";

/** Where the users of an adopted RPM archive may fetch its key. */
const adoptedKeyPaths = ["repodata/repomd.xml.key", "repodata/key.asc"];

/** The settings to change. `gpgKey` names a secret key of the local GnuPG, and `false` ends its use. */
export interface SettingsChange
  extends Omit<RepositorySettings, "gpgKey" | "gpgSubkey" | "adoptedKey"> {
  readonly gpgKey?: string | false | undefined;
}

/** Has a repository signed with a GnuPG key from now on, or no longer. `FINGERPRINT!` chooses a subkey. Returns whether that is a change. */
export async function chooseGpgKey(edit: RepositoryEdit, key: string | false): Promise<boolean> {
  const gpgKey = key === false ? undefined : await secretFingerprint(key);
  const named = /^(?:0x)?([0-9a-f]{16,64})!$/i.exec(key || "")?.[1]?.toUpperCase();
  // GnuPG would later prefer a newer subkey, which the users may lack.
  const gpgSubkey = named ?? (gpgKey && (await signingSubkey(gpgKey)));
  edit.configure({ gpgKey, gpgSubkey });
  await edit.write(gpgKeyPath, gpgKey === undefined ? undefined : await exportKey(gpgKey));
  const old = await readSettings(edit);
  const isChanged = old.gpgKey !== gpgKey || old.gpgSubkey !== gpgSubkey;
  if (isChanged && gpgKey !== undefined && old.gpgKey !== undefined)
    await addToKeyFiles(edit, gpgKey);
  return isChanged;
}

/** Those files may also have the key of the packages, so they lose none. */
async function addToKeyFiles(edit: RepositoryEdit, gpgKey: string): Promise<void> {
  edit.warn(
    `warning: clients refuse the indices until they have the key ${gpgKey}; add it to your keyring package, and to the key files that you publish`,
  );
  for (const path of adoptedKeyPaths) {
    const keys = await edit.read(path);
    if (keys?.includes("-----BEGIN PGP"))
      await edit.write(path, Buffer.concat([await exportKey(gpgKey), keys]));
  }
}

/** Changes the settings of a repository, and the fields of all its suites. Throws USAGE, UNSIGNABLE. */
export async function applySettings(
  edit: RepositoryEdit,
  change: SettingsChange,
  warn: Warn,
): Promise<void> {
  const { gpgKey, origin, label, description, architectures } = change;
  const given = Object.entries({ origin, label, description, architectures });
  const fields: RepositorySettings = Object.fromEntries(
    given.filter(([, value]) => value !== undefined),
  );
  encodeSettings(fields);
  edit.configure(fields);
  const isSignedAnew = gpgKey !== undefined && (await chooseGpgKey(edit, gpgKey));
  const replaced = new Map<string, Suite>();
  for (const [name, stored] of (await edit.entry(`${markerDirectory}/apt`))
    ? await readSuites(edit)
    : []) {
    const old = continuedSuite(name, stored);
    const suite = withSettings(old, fields);
    if (isSignedAnew || isFromFuture(old.dateS, edit) || releaseText(suite) !== releaseText(old))
      replaced.set(name, { ...suite, version: 2 });
    if (["Origin", "Label"].some((key) => suite.fields.get(key) !== old.fields.get(key)))
      warn(
        `warning: the Origin or Label of ${name} changes; its users' apt stops until they run: apt-get update --allow-releaseinfo-change`,
      );
  }
  if (replaced.size > 0) edit.writeWith(aptFormat, (edits) => writeSuites(edits, edit, replaced));
  if (isSignedAnew || (await isRepomdSignedAhead(edit))) await signRepodataAgain(edit);
}

async function signRepodataAgain(edit: RepositoryEdit): Promise<void> {
  const repomd =
    (await edit.entry(`${markerDirectory}/rpm`)) && (await edit.read("repodata/repomd.xml"));
  if (repomd)
    edit.writeWith(rpmFormat, (edits) =>
      writeRepodata(edits, edit, furtherLists(repomd.toString())),
    );
}

/** Whether a wrong clock has dated the job's signature of `repomd.xml`. */
async function isRepomdSignedAhead(edit: RepositoryEdit): Promise<boolean> {
  const signature = await edit.read("repodata/repomd.xml.asc");
  return signature !== undefined && isFromFuture((signedAtMs(signature) ?? 0) / 1000, edit);
}

/** The gate for doing without a GnuPG key. Throws UNSIGNABLE if an index of the repository, or one of `more`, would lose its only signature. */
export async function refuseUnsigned(
  more: readonly string[],
  edit: RepositoryEdit,
  remote: Remote,
): Promise<void> {
  const hasKey = (await readSettings(edit)).gpgKey !== undefined;
  const paths = [...(hasKey ? await signedIndices(edit.files) : []), ...more];
  if (paths.length === 0) return;
  const [unsigned] = await findUnsigned(paths, { files: edit.files, settings: {} }, remote);
  if (unsigned !== undefined)
    throw new CodedError(
      "UNSIGNABLE",
      `without the GnuPG key, nothing would sign ${unsigned}; nothing was changed. First ${signingAdvice(edit.files)}`,
    );
}

/** Changes the settings of the repository in a directory of a tree. */
export function compareSettings(directory: string, change: SettingsChange): Compare {
  return compareGuardedEdit(directory, async (edit, remote) => {
    if (change.gpgKey === false) await refuseUnsigned([], edit, remote);
    await applySettings(edit, change, remote.warn);
    return undefined;
  });
}
