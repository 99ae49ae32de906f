/**
 * Durable access to single files: atomic replacement and the real `FileSystem` (`durable.ts`; read it
 * first), the guard or last-signed record that prevents double signing (`guard-file.ts`), key files
 * (`key-files.ts`), proof that a path is absent (`absence.ts`), and the locks of an identity and of a
 * directory (`identity-lock.ts`, `directory-lock.ts`). `node-file.ts` syncs small writes on the main thread while the disk is fast.
 */

export {
  ignoreAbsent,
  listIfPresent,
  probeFile,
  removeIfPresent,
  unlessAbsent,
} from "./absence.ts";
export { lockDirectory, lockOpenFile } from "./directory-lock.ts";
export { diskSpace, isOutOfSpace } from "./disk-space.ts";
export { nodeFiles, replaceFile, syncDirectory, writeFully } from "./durable.ts";
export {
  createGuard,
  type GuardFile,
  type GuardRow,
  openGuard,
} from "./guard-file.ts";
export { type Lock, lockHolder, tryLock } from "./identity-lock.ts";
export {
  createKeyFile,
  createSecretFile,
  eraseKeyFile,
  type KeyRole,
  type LoadedKey,
  loadKeyFile,
  lostKeyAdvice,
  newKey,
  readForeignSecret,
  readSecret,
  readSecretBytes,
} from "./key-files.ts";
export { lockStore } from "./lock-store.ts";
export { isPassedSecret } from "./passed-secret.ts";
export { PinnedPath } from "./pinned-path.ts";
export { descriptorUse, isProcessStopped } from "./processes.ts";
export { describeSecretPath } from "./secret-path.ts";
export { withSpareBuffer } from "./spare-buffers.ts";
export { readSignedText, readUserText } from "./user-text.ts";
