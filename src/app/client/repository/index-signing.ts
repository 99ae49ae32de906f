// The signatures of `Release` and `repomd.xml`: those of the writers, and those of a job's own GnuPG key.

import { CodedError, shellQuote } from "../../../core/base/index.ts";
import { isCovered, type KeyRule, signingRules } from "../../../core/mirror/index.ts";
import { type RepositoryDraft, readSuites } from "../../shared/packages/index.ts";
import { signedPatterns } from "../../shared/repository-layout/index.ts";
import type { Remote } from "../changes/index.ts";
import { certifiedPolicy } from "../publish/index.ts";
import { secretFingerprint, signText } from "./gnupg.ts";
import type { RepositoryFiles } from "./repository-files.ts";

/** Matches the files of a repository that clients expect to be signed. */
export const signedPath: RegExp = /^(dists\/[^/]+\/Release|repodata\/repomd\.xml)$/;

/** The signature that clients request first. */
export const mainSignaturePath = (index: string): string =>
  index.replace(/Release$/, "InRelease").replace(/xml$/, "xml.asc");

type Draft = RepositoryDraft & { readonly files: RepositoryFiles };

async function rulesOf({ trust, writers, tree }: Remote): Promise<readonly KeyRule[]> {
  const rules = signingRules((await certifiedPolicy(trust, writers())) ?? { publishers: [] });
  return rules.filter(({ rule }) => rule.tree === tree && rule.form === "openpgp");
}

/** Returns the job's key, if it is the one that the repository needs. Only its user chooses what a key signs. */
async function requireKey(wanted: string, { gpgKey }: Remote, address: string): Promise<string> {
  if (gpgKey !== undefined && (await secretFingerprint(gpgKey)) === wanted) return wanted;
  throw new CodedError(
    "UNSIGNABLE",
    `the users of this repository rely on the GnuPG key ${wanted}; nothing was changed. Name it with --gpg-key or SMALTI_GPG_KEY. Once they have the writers' key, run: smalti repo set ${shellQuote(address)} --no-gpg-key`,
  );
}

function refuseReplacement(path: string, rules: readonly KeyRule[]): void {
  const { name, rule } = rules.find((one) => isCovered(one.rule, path)) ?? {};
  if (rule === undefined || rule.keepsSignatures) return;
  const pattern = shellQuote([rule.tree, ...rule.path].join("/"));
  const cure = path.endsWith("Release")
    ? `smalti key sign ${name} ${pattern} --keep-signatures`
    : `smalti key unsign ${name} ${pattern}`;
  throw new CodedError(
    "UNSIGNABLE",
    `the writers would replace your GnuPG signature of ${path}; nothing was changed. An administrator runs: ${cure}`,
  );
}

/** Whether the writers would replace a job's signature of one of some indices, as they do once its key is retired. */
export async function areSignaturesReplaced(
  paths: readonly string[],
  files: RepositoryFiles,
  remote: Remote,
): Promise<boolean> {
  const replacing = (await rulesOf(remote)).filter(({ rule }) => !rule.keepsSignatures);
  return paths.some((path) => replacing.some(({ rule }) => isCovered(rule, files.inTree(path))));
}

/** Signs new indices with the job's GnuPG key, if the repository has one. Throws UNSIGNABLE. */
export async function signLocally(
  texts: ReadonlyMap<string, Uint8Array>,
  draft: Draft,
  remote: Remote,
): Promise<void> {
  const { files, settings } = draft;
  if (texts.size === 0) return;
  if (settings.gpgKey === undefined) {
    if (remote.gpgKey !== undefined)
      remote.onSlip(
        `this repository is not signed with a GnuPG key; to begin that, run: smalti repo set ${shellQuote(files.address)} --gpg-key KEY`,
      );
    return;
  }
  const primary = await requireKey(settings.gpgKey, remote, files.address);
  const key = settings.gpgSubkey === undefined ? primary : `${settings.gpgSubkey}!`;
  const rules = await rulesOf(remote);
  for (const [path, text] of texts) {
    refuseReplacement(files.inTree(path), rules);
    const isRelease = path.endsWith("Release");
    await draft.write(
      `${path}.${isRelease ? "gpg" : "asc"}`,
      await signText(text, key, "--detach-sign"),
    );
    if (isRelease)
      await draft.write(
        path.replace(/Release$/, "InRelease"),
        await signText(text, key, "--clearsign"),
      );
  }
}

/** Returns the paths of the files of a repository that clients expect to be signed. */
export async function signedIndices(state: RepositoryFiles): Promise<readonly string[]> {
  const releases = [...(await readSuites(state)).keys()].map((name) => `dists/${name}/Release`);
  return (await state.entry("repodata/repomd.xml"))
    ? [...releases, "repodata/repomd.xml"]
    : releases;
}

/** Returns those of some new indices that nothing will sign. */
export async function findUnsigned(
  paths: Iterable<string>,
  { files, settings }: Pick<Draft, "files" | "settings">,
  remote: Remote,
): Promise<readonly string[]> {
  if (settings.gpgKey !== undefined) return [];
  const rules = await rulesOf(remote);
  return [...paths].filter(
    (path) => !rules.some(({ rule }) => isCovered(rule, files.inTree(path))),
  );
}

/** How to have the writers sign a repository. */
export const signingAdvice = ({ address }: RepositoryFiles): string =>
  `an administrator runs: smalti key create archive; then: smalti key sign archive ${signedPatterns(address).map(shellQuote).join(" ")}`;
