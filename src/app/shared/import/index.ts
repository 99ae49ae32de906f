/**
 * Imports from external archives. A `Source` fetches an archive into a directory for the importer to publish, and lets
 * each writer verify the importer's claims against the archive itself. Start with `source.ts`, then `open.ts`.
 *
 * `apt/`, `git/`, `http/`, `npm/`, `pypi/` and `rsync/` each handle one kind of archive; `files.ts` has the sources for
 * directories and rsync modules. Among the HTTP-based sources, only `staging.ts` turns a source's paths into local
 * files, and `ssrf-guard.ts` keeps redirects and links out of the private network. `published-files.ts` lets
 * them delete what they have published.
 */

export { compressionSuffixes, readIndex } from "./apt/apt-index.ts";
export { gpgvFault, unverifiedText } from "./apt/apt-signature.ts";
export { fieldOf, linesOf, type Stanza, stanzasOf } from "./apt/deb822.ts";
export { stopPrograms } from "./command.ts";
export { strongestHash } from "./download.ts";
export { authorizationOf, withoutLogin } from "./login.ts";
export { savedLogin } from "./netrc.ts";
export type { Packument } from "./npm/npm-packument.ts";
export { isLatest, tarballName } from "./npm/npm-packument.ts";
export {
  openSource,
  parseSourceKind,
  type SourceOptions,
  type SourceSpec,
  sourceKinds,
} from "./open.ts";
export { proxyOf } from "./proxy.ts";
export { PublishedFiles } from "./published-files.ts";
export type { Project, ProjectFile } from "./pypi/pypi-page.ts";
export { pageKinds, readPage, writePage } from "./pypi/pypi-page.ts";
export {
  canonicalVersion,
  comparePythonVersions,
  isPrerelease,
  matches,
  normaliseName,
  versionOf,
} from "./pypi/pypi-version.ts";
export { fileAgrees, tryReadPage } from "./pypi/pypi-witness.ts";
export type {
  Claim,
  FetchedPackage,
  ImportProgress,
  Mismatch,
  RegistryPackage,
  Source,
  UpdateContent,
} from "./source.ts";
export { refuseOutage } from "./source.ts";
export { SourceError } from "./source-error.ts";
