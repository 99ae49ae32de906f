// The part of the package that smalti uses. It has no types of its own.
declare module "fs-native-extensions" {
  /** Locks a whole file for one open file description. Returns false if another one has the lock. */
  export function tryLock(fd: number): boolean;
}
