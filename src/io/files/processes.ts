// What Linux shows about processes. Elsewhere, and for other users' processes, the result is `undefined`.

import { readdirSync, readFileSync, readlinkSync, statSync } from "node:fs";

function attempt<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    // The process may have ended, or be hidden.
    return undefined;
  }
}

const procText = (path: string): string =>
  attempt(() => readFileSync(`/proc/${path}`, "latin1")) ?? "";

/** The open file descriptors of a process, and how many it may have. */
export function descriptorUse(
  pid: number | "self",
): { readonly open: number; readonly limit: number } | undefined {
  const limit = Number(/^Max open files +(\d+)/m.exec(procText(`${pid}/limits`))?.[1]);
  // From Linux 6.2 on, the size is their number.
  const open = attempt(
    () => statSync(`/proc/${pid}/fd`).size || readdirSync(`/proc/${pid}/fd`).length,
  );
  return limit > 0 && open !== undefined ? { open, limit } : undefined;
}

/** Whether a signal or a debugger has stopped a process. */
export const isProcessStopped = (pid: number): boolean =>
  /^State:\s+[Tt]/m.test(procText(`${pid}/status`));

/** The process that listens on an abstract socket. */
export function listenerOf(name: string): number | undefined {
  const rows = procText("net/unix").split("\n");
  const inodes = rows.flatMap((row) =>
    row.includes(` @${name}`) ? (row.split(/\s+/)[6] ?? []) : [],
  );
  if (inodes.length === 0) return undefined;
  const sockets = new Set(inodes.map((inode) => `socket:[${inode}]`));
  const holds = (pid: string): boolean =>
    (attempt(() => readdirSync(`/proc/${pid}/fd`)) ?? []).some((fd) =>
      sockets.has(attempt(() => readlinkSync(`/proc/${pid}/fd/${fd}`)) ?? ""),
    );
  const pid = attempt(() => readdirSync("/proc"))?.find((one) => /^\d+$/.test(one) && holds(one));
  return pid === undefined ? undefined : Number(pid);
}
