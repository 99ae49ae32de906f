/**
 * Reads package files, and reads and writes the indices of apt, dnf, npm and pip. Start with `package-format.ts`;
 * `formats.ts` lists its implementations. Package files are untrusted, and `read-budget.ts` bounds what one may cost.
 * `upstream.ts` and `witness-repository.ts` serve imports.
 */

export { aptFormat, aptPlaceOf, isFromFuture, writeSuites } from "./apt-index.ts";
export {
  continuedSuite,
  isOwnRelease,
  parseRelease,
  readSuites,
  releaseText,
  type Suite,
  withSettings,
} from "./apt-release.ts";
export { relocateStanza } from "./apt-stanza.ts";
export { unpack } from "./archives.ts";
export type { Catalog, CatalogRow } from "./catalog.ts";
export { catalogInChild } from "./catalog-in-child.ts";
export { type Control, parseControl } from "./deb-control.ts";
export { binaryEntry } from "./deb-package.ts";
export { inspectDsc } from "./deb-source.ts";
export {
  formatOfAdoptedPath,
  formatOfIndex,
  formatOfName,
  formatOfPath,
  inspectPackage,
  packageFormats,
} from "./formats.ts";
export { inspectInThread } from "./inspect-in-thread.ts";
export { npmFormat, packumentText } from "./npm-index.ts";
export { amendNpm, type NpmAmendment, withNpmTag } from "./npm-tags.ts";
export type {
  AptPlace,
  IndexEdit,
  IndexEntry,
  PackageFacts,
  PackageFormat,
  RepositoryDraft,
  RepositoryView,
} from "./package-format.ts";
export { foreignIndexError } from "./package-format.ts";
export { isAddedName, Permanence, packageIdentity, versionExistsError } from "./permanence.ts";
export { withYank } from "./python-index.ts";
export { furtherLists, isOwnRepomd, rpmFormat, writeRepodata } from "./rpm-index.ts";
export { relocateRpm } from "./rpm-package.ts";
export type { UpstreamIndex } from "./upstream.ts";
export { describeUpstream, withoutMetadata } from "./upstream.ts";
export { witnessRepository } from "./witness-repository.ts";
