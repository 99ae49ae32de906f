export { nodeFiles, replaceFile, syncDirectory, writeWhole } from "./durable.ts";
export {
  createGuard,
  type GuardFile,
  type GuardRow,
  openGuard,
} from "./guard-file.ts";
export { lockIdentity } from "./identity-lock.ts";
export {
  createKeyFile,
  createSecretFile,
  eraseKeyFile,
  type KeyRole,
  type LoadedKey,
  loadKeyFile,
  newKey,
  readForeignSecret,
  readSecret,
  readSecretBytes,
} from "./key-files.ts";
export { readLines, readSaved } from "./saved-text.ts";
export { describeSecretPath } from "./secret-path.ts";
