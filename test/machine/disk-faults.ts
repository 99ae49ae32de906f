import fs from "node:fs";
import { constants } from "node:os";

/** A call of the file system. */
export interface FileCall {
  readonly name: string;
  readonly path: string;
  /** Whether it makes a file longer. */
  readonly isGrowing: () => boolean;
}

/** Returns the error code with which a call fails, if it does. */
export type DiskFault = (call: FileCall) => keyof typeof constants.errno | undefined;

type Call = (...args: unknown[]) => unknown;

const names = [
  ...["access", "appendFile", "chmod", "copyFile", "fdatasync", "fstat", "fsync", "ftruncate"],
  ...["link", "lstat", "mkdir", "open", "opendir", "read", "readdir", "readFile", "realpath"],
  ...[
    "rename",
    "rm",
    "rmdir",
    "stat",
    "statfs",
    "truncate",
    "unlink",
    "write",
    "writeFile",
    "writev",
  ],
];
const faults = new Set<DiskFault>();
const fullDirectories = new Set<string>();
/** Descriptor → path. */
const paths = new Map<unknown, string>();
/** Node builds some calls on others, which do not count. */
let depth = 0;

/** Makes calls fail until the returned function is called. */
export function failFiles(fault: DiskFault): () => void {
  faults.add(fault);
  return () => void faults.delete(fault);
}

/** Makes the disk of a directory full until the returned function is called. Deleting files frees nothing. */
export function fillDisk(directory: string): () => void {
  fullDirectories.add(directory);
  const end = failFiles(({ path, isGrowing }) =>
    path.startsWith(directory) && isGrowing() ? "ENOSPC" : undefined,
  );
  return () => {
    fullDirectories.delete(directory);
    end();
  };
}

/** Makes everything below a directory absent until the returned function is called. Open files fail too. */
export function unmount(directory: string): () => void {
  const onOpenFile = /^(f[a-z]+|read|writev?)$/;
  return failFiles(({ name, path }) => {
    if (path !== directory && !path.startsWith(`${directory}/`)) return undefined;
    return onOpenFile.test(name) ? "EIO" : "ENOENT";
  });
}

/** Starts a machine whose disks work. */
export function repairDisks(): void {
  faults.clear();
  fullDirectories.clear();
}

function isGrowing(name: string, [fd, data, position]: readonly unknown[]): boolean {
  if (name !== "writev" || typeof position !== "number") return /^(write|append|copy)/.test(name);
  const length = (data as Uint8Array[]).reduce((sum, part) => sum + part.length, 0);
  return position + length > fs.fstatSync(fd as number).size;
}

function throwIfFailing(name: string, args: readonly unknown[]): void {
  const path = typeof args[0] === "number" ? paths.get(args[0]) : String(args[0]);
  if (path === undefined) return;
  for (const fault of faults) {
    const code = fault({ name, path, isGrowing: () => isGrowing(name, args) });
    if (code === undefined) continue;
    const about = { code, errno: -constants.errno[code], syscall: name, path };
    throw Object.assign(new Error(`${code}: injected, ${name} '${path}'`), about);
  }
}

/** Every disk has a terabyte, so that no walk depends on the real one. */
function statfs(path: string): object {
  const isFull = [...fullDirectories].some((directory) => path.startsWith(directory));
  return { bsize: 4096, blocks: 2 ** 28, bavail: isFull ? 0 : 2 ** 27, files: 0, ffree: 0 };
}

/** Routes the synchronous calls of `node:fs`, on which all others of the machine rest, through the faults. */
export function interceptFiles(): void {
  const calls = fs as unknown as Record<string, Call>;
  Object.assign(fs, {
    statfsSync: statfs,
    fsyncSync: () => undefined,
    fdatasyncSync: () => undefined,
  });
  for (const name of names) {
    const real = calls[`${name}Sync`] as Call;
    const intercepted: Call = (...args) => {
      depth++;
      try {
        if (depth === 1 && faults.size > 0) throwIfFailing(name, args);
        const result = real(...args);
        if (name === "open") paths.set(result, String(args[0]));
        return result;
      } finally {
        depth--;
      }
    };
    calls[`${name}Sync`] = Object.assign(intercepted, real);
  }
}
