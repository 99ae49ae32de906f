import { unlink } from "node:fs/promises";
import { connect, createServer, type Server } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { PublicKey } from "../../core/base/index.ts";
import { StorageError } from "../ports/index.ts";
import { isProcessStopped, listenerOf } from "./processes.ts";

/** A lock that this process holds. */
export interface Lock {
  release(): Promise<void>;
}

const isLinux = process.platform === "linux";

const socketPath = (key: string): string =>
  isLinux ? `\0smalti-${key}` : join(tmpdir(), `smalti-${key.slice(0, 32)}.sock`);

/** Returns the process that has the lock of a key; `undefined` if none has. It does not take the lock. */
export async function lockHolder(
  key: string,
): Promise<{ readonly pid: number | undefined } | undefined> {
  const pid = listenerOf(`smalti-${key}`);
  return pid !== undefined || (await hasListener(socketPath(key))) ? { pid } : undefined;
}

/** Prevents a second process from starting with the same identity. Throws IDENTITY_IN_USE. */
export async function lockIdentity(key: PublicKey): Promise<Lock> {
  const lock = await tryLock(key);
  if (lock === undefined) throw identityInUseError(key);
  return lock;
}

/**
 * Takes a lock, unless another process has it. The process that listens on the key's socket holds the lock, and the
 * kernel releases it however the process ends. On Linux it is an abstract socket, which has no file.
 */
export async function tryLock(key: string): Promise<Lock | undefined> {
  const path = socketPath(key);
  const server = createServer((socket) => socket.destroy());
  if (!(await tryListen(server, path))) {
    if (isLinux || (await hasListener(path))) return undefined;
    await unlink(path);
    if (!(await tryListen(server, path))) return undefined;
  }
  server.unref();
  return { release: () => new Promise((resolve) => server.close(() => resolve())) };
}

function identityInUseError(key: PublicKey): StorageError {
  const pid = listenerOf(`smalti-${key}`);
  const cure =
    pid !== undefined && isProcessStopped(pid)
      ? `That process is stopped; continue it: kill -CONT ${pid}`
      : `Stop the other process first${pid === undefined ? "" : `: kill ${pid}`}`;
  return new StorageError(
    "IDENTITY_IN_USE",
    `another process runs with the identity ${key.slice(0, 16)}…; two hosts with one key would sign conflicting blocks. ${cure}`,
  );
}

/** Listens on a path. Returns false if it is in use. */
function tryListen(server: Server, path: string): Promise<boolean> {
  return new Promise((resolve, reject) => {
    const onError = (error: NodeJS.ErrnoException): void => {
      if (error.code === "EADDRINUSE") resolve(false);
      else reject(error);
    };
    server.once("error", onError);
    server.listen(path, () => {
      server.removeListener("error", onError);
      resolve(true);
    });
  });
}

/** Whether a process listens on a path. If none does, the socket file is stale. */
function hasListener(path: string): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(path, () => {
      socket.destroy();
      resolve(true);
    });
    socket.once("error", () => resolve(false));
  });
}
