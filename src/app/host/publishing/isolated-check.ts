// Runs the check of a source in a process of its own, which a source or an importer may exhaust instead of the host.

import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { rm, statfs } from "node:fs/promises";
import { fileURLToPath } from "node:url";
import { codeOf, messageOf } from "../../../core/base/index.ts";
import type { Mismatch } from "../../shared/import/index.ts";
import type { SourceCheck } from "./source-check.ts";

const heapMiB = 768;
/** Limits the private memory of each process to 2 GiB, also for git and rsync, and offers them to the OOM killer first. */
const confine =
  '{ ulimit -c 0; ulimit -d 2097152; echo 1000 >/proc/self/oom_score_adj; } 2>/dev/null; exec "$@"';
const watchEveryMs = 100;
const spareBytesMin = 2 ** 30;

/** The first message to the process. */
export interface CheckRequest extends Pick<SourceCheck, "setting" | "changes"> {
  readonly work: string;
  readonly hasTree: boolean;
}

/** A read from the host's store. */
export interface StoreCall {
  readonly id: number;
  readonly method: "bytes" | "file" | "entry" | "list" | "read";
  readonly path: string;
  readonly max: number;
}

/** The response to a {@link StoreCall}. */
export interface StoreReply {
  readonly id: number;
  readonly value?: unknown;
  readonly error?: { readonly code: string; readonly message: string };
}

async function answer(
  { content, before }: SourceCheck,
  { id, method, path, max }: StoreCall,
): Promise<StoreReply> {
  try {
    const isContent = method === "bytes" || method === "file";
    return { id, value: await (isContent ? content[method](path, max) : before?.[method](path)) };
  } catch (error) {
    return { id, error: { code: codeOf(error), message: messageOf(error) } };
  }
}

function killGroup({ pid }: ChildProcess): void {
  try {
    if (pid !== undefined) process.kill(-pid, "SIGKILL");
  } catch {
    // All its processes have ended.
  }
}

/** Returns a test of whether a check has used up its space: half of what is free now, and never the last of the disk. */
async function spaceLimit(directory: string): Promise<() => Promise<boolean>> {
  const { bavail, blocks, bsize } = await statfs(directory);
  const floor = Math.max(bavail / 2, Math.min(blocks / 4, spareBytesMin / bsize));
  return () =>
    statfs(directory).then(
      (now) => now.bavail < Math.min(floor, bavail),
      () => false,
    );
}

/** Like `checkSource`. A process that exceeds a limit, or `isAbandoned`, counts as a mismatch, and loses its files. */
export async function checkInProcess(
  check: SourceCheck,
  isAbandoned: () => boolean,
): Promise<readonly Mismatch[]> {
  const {
    setting,
    changes,
    content: { work },
    before,
  } = check;
  const isOutOfSpace = await spaceLimit(work);
  const main = fileURLToPath(new URL("./check-process.js", import.meta.url));
  const child = spawn(
    "/bin/sh",
    ["-c", confine, "sh", process.execPath, `--max-old-space-size=${heapMiB}`, main],
    {
      detached: true,
      serialization: "advanced",
      stdio: ["ignore", "ignore", "ignore", "ipc"],
    },
  );
  await once(child, "spawn");
  const send = (message: CheckRequest | StoreReply): void =>
    void child.send(message, () => undefined);
  let watchdog: NodeJS.Timeout | undefined;
  const exited = once(child, "exit");
  const outcome = await new Promise<readonly Mismatch[] | string>((resolve) => {
    void exited.then(() =>
      resolve("the check ended early, probably because it needs too much memory"),
    );
    child.on("message", (message: StoreCall | Mismatch[]) =>
      Array.isArray(message) ? resolve(message) : void answer(check, message).then(send),
    );
    watchdog = setInterval(async () => {
      if (isAbandoned()) resolve("the check was abandoned");
      else if (await isOutOfSpace())
        resolve("the check needs more disk space than this writer can spare");
    }, watchEveryMs);
    send({ setting, changes, work, hasTree: before !== undefined });
  });
  clearInterval(watchdog);
  killGroup(child);
  await exited;
  if (typeof outcome !== "string") return outcome;
  await rm(work, { recursive: true, force: true, maxRetries: 3 });
  return [{ path: "", why: outcome }];
}
