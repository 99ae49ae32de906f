/**
 * Durable access to single files: atomic replacement and the real `FileSystem` (`durable.ts`; read it
 * first), the guard or last-signed record that prevents double signing (`guard-file.ts`), key files
 * (`key-files.ts`), and the lock that keeps two processes from running with one identity
 * (`identity-lock.ts`). `node-file.ts` syncs small writes on the main thread while the disk is fast.
 */

export { diskSpace, isOutOfSpace } from "./disk-space.ts";
export { ignoreAbsent, nodeFiles, replaceFile, syncDirectory, writeFully } from "./durable.ts";
export {
  createGuard,
  type GuardFile,
  type GuardRow,
  openGuard,
} from "./guard-file.ts";
export { type Lock, lockIdentity, tryLock } from "./identity-lock.ts";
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
export { isPassedSecret } from "./passed-secret.ts";
export { describeSecretPath } from "./secret-path.ts";
export { readSignedText, readUserText } from "./user-text.ts";
