/**
 * Reads package files, and reads and writes the indices of apt, dnf, npm and pip. Start with `package-format.ts`;
 * `formats.ts` lists its implementations. Package files are untrusted, and `archives.ts` bounds what is unpacked.
 * `upstream.ts` and `witness-repository.ts` serve imports.
 */

export { formatOfName, formatOfPath, inspectPackage, packageFormats } from "./formats.ts";
export type {
  IndexEntry,
  InspectedPackage,
  PackageFormat,
  RepositoryDraft,
  RepositoryView,
} from "./package-format.ts";
export { foreignIndexError } from "./package-format.ts";
export { packageIdentity, refuseOtherBytes, versionExistsError } from "./permanence.ts";
export type { UpstreamIndex } from "./upstream.ts";
export { describeUpstream, withoutMetadata } from "./upstream.ts";
export { witnessRepository } from "./witness-repository.ts";
