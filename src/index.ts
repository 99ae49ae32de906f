/**
 * smalti as a library.
 *
 * - Download a directory from a link, and follow takedowns: {@link download}.
 * - Publish a directory: {@link publishDirectory}. Add packages to a repository: {@link addPackages}.
 * - Keep a web server's directory current, with proofs: {@link exportWebRoot}.
 * - Read single files: {@link readLink}, {@link openLink}; with a genesis, {@link MirrorClient}.
 * - Publish single files, or plan an update yourself: {@link publishFile}, {@link planPublish}, {@link publishChanges}.
 * - Use the totally ordered broadcast: {@link Appender}, {@link BroadcastReader}.
 * - Use atomic registers: {@link registersOf}.
 * - Run a host: {@link startNode}, {@link createTestnet}.
 *
 * @packageDocumentation
 */
export {
  Appender,
  appendMessages,
  BroadcastReader,
  type LoggedMessage,
  type ReaderOptions,
  tailMessages,
  tailOfAny,
  type VerifiedMessage,
} from "./app/client/broadcast/index.ts";
export { type ExportResult, exportTree } from "./app/client/copy/index.ts";
export { ExportError } from "./app/client/directory/index.ts";
export {
  type DownloadOptions,
  type DownloadResult,
  type DownloadSource,
  download,
} from "./app/client/download/index.ts";
export { type LinkOptions, type OpenedLink, openLink, readLink } from "./app/client/links/index.ts";
export { type LocalLeaf, scanDirectory } from "./app/client/local/index.ts";
export {
  ApprovalNeededError,
  ConflictError,
  changePublisher,
  type Plan,
  type PlannedChange,
  type Published,
  type PublishProgress,
  planPublish,
  publishChanges,
  publishFile,
  publishStream,
  RefusedError,
  type StreamOptions,
} from "./app/client/publish/index.ts";
export {
  checkRegisterReceipt,
  type ProvenRegister,
  type ReadRegister,
  type RegisterClient,
  registersOf,
  type WrittenRegister,
  writeRegisterReceipt,
} from "./app/client/registers/index.ts";
export type {
  ListedPackage,
  PackageSelection,
  Promotion,
  SettingsChange,
  Yank,
} from "./app/client/repository/index.ts";
export {
  type AddPackagesOptions,
  type AddUploadsOptions,
  addPackages,
  addUploads,
  adoptRepository,
  configureRepository,
  listPackages,
  type PublishDirectoryOptions,
  type PublishDirectoryResult,
  promotePackages,
  prunePackages,
  publishDirectory,
  type RepositoryOptions,
  removePackages,
  repositorySettings,
  yankRelease,
} from "./app/client/update/index.ts";
export {
  AbsentError,
  ForkError,
  type HighWaterMark,
  type Lie,
  type LogWitnessOptions,
  MarkFile,
  type MarkStore,
  MirrorClient,
  NoHonestServerError,
  StaleError,
} from "./app/client/verify/index.ts";
export {
  exportWebRoot,
  type WebRootExportOptions,
  type WebRootLinkOptions,
  type WebRootUpdate,
} from "./app/client/web-root/index.ts";
export { type Config, loadGenesis, version } from "./app/host/config/index.ts";
export { type RunningNode, startNode } from "./app/host/node/index.ts";
export { createTestnet, type Testnet, type TestnetOptions } from "./app/host/setup/index.ts";
export {
  ConfigError,
  formatGenesis,
  formatLink,
  type LinkParts,
  type LoadedNetwork as Network,
  type LoadedTrust as Trust,
  parseGenesis,
} from "./app/shared/genesis/index.ts";
export { ServerError } from "./app/shared/http/index.ts";
export type { RepositorySettings } from "./app/shared/repository-layout/index.ts";
export type { Genesis } from "./core/committee/index.ts";
export { Ed25519Verifier, type Signer, type Verifier } from "./core/crypto/index.ts";
export {
  type LogWitness,
  type LogWitnessPolicy,
  parseLogWitnessPolicy,
} from "./core/log-witness/index.ts";
export type { Change, Entry, Leaf } from "./core/mirror/index.ts";
export {
  type VerifiedHead,
  type VerifiedReceipt,
  verifyHead,
  verifyReceipt,
} from "./core/proof/index.ts";
export type { RegisterRecord } from "./core/register/index.ts";
export { createKeyFile, type KeyRole, type LoadedKey, loadKeyFile } from "./io/files/index.ts";
