import { spawn } from "node:child_process";
import { once } from "node:events";
import type { Writable } from "node:stream";
import { CodedError } from "../../../core/base/index.ts";

/** Runs `$1`. If descriptor 3 ends without a line, however the parent has died, it ends the session, or without pkill the process group. */
const supervisor = `end() { pkill -$1 -s 0; kill -$1 0; }
( (trap '' TERM; read -r _ <&3 || { end TERM; sleep 5; end KILL; }) >/dev/null 2>&1 & )
exec /bin/sh -c "$1" 3<&-`;

/** Runs the operator's shell command with further variables. Its output goes to standard error. Throws HOOK_FAILED. */
export async function runHook(
  command: string,
  variables: Readonly<Record<string, string>>,
  abort: AbortSignal | undefined,
): Promise<void> {
  const child = spawn("/bin/sh", ["-c", supervisor, "sh", command], {
    detached: true,
    stdio: ["ignore", 2, 2, "pipe"],
    env: { ...process.env, ...variables },
  });
  // The hook may have ended its own process group.
  const pipe = (child.stdio[3] as Writable).on("error", () => undefined);
  const [code, signal] = await once(child, "exit", { signal: abort }).catch((error: unknown) => {
    pipe.destroy();
    throw error;
  });
  pipe.end("\n");
  if (code !== 0)
    throw new CodedError(
      "HOOK_FAILED",
      `the hook ended with ${signal ?? `exit code ${code}`}; it runs again at the next attempt`,
    );
}
