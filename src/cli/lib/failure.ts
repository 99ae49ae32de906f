import { tmpdir } from "node:os";
import { join } from "node:path";
import { isLocalIoError } from "../../app/client/verify/index.ts";
import { codeOf, messageOf, shellQuote } from "../../core/base/index.ts";
import { pc } from "./colours.ts";
import { homeDirectory, saveEvidence } from "./context.ts";
import { exitCodeOf, printStderr } from "./output.ts";

/** Returns the setting that moves a path which the user did not name. */
function settingFor(path: string): string | undefined {
  if (path.startsWith(join(tmpdir(), "smalti-"))) return "TMPDIR";
  const home = join(homeDirectory({}), "/");
  const directory = join(path, "/");
  return directory.startsWith(home) || home.startsWith(directory) ? "--home" : undefined;
}

/** Returns advice for a failure of this machine's file system. */
function localHint({ code, syscall = "", path = "" }: NodeJS.ErrnoException): string | undefined {
  const setting = settingFor(path);
  const elsewhere = `choose another directory${setting === undefined ? "" : ` with ${setting}`}`;
  if (code === "ENOSPC" || code === "EDQUOT")
    return `the local disk is full, or a quota is exhausted; free some space, or ${elsewhere}`;
  if (code === "EFBIG")
    return `the file is too large for the local file system or for ulimit -f; raise the limit, or ${elsewhere}`;
  if (setting !== undefined && syscall.startsWith("mkd"))
    return `cannot create files there; ${elsewhere}`;
  if (code === "EROFS") return `the local file system is read-only; ${elsewhere}`;
  return code === "EIO" ? `the local disk failed; check it, or ${elsewhere}` : undefined;
}

/** Returns advice for an error whose own message gives none. */
function hintFor(error: unknown): string | undefined {
  if (isLocalIoError(error)) return localHint(error);
  const { code, address, port } = error as { code?: unknown; address?: string; port?: number };
  if (code === "EADDRINUSE")
    return `another program is listening on ${address}:${port}; choose another address with --listen`;
  const proxy = ["http_proxy", "https_proxy", "all_proxy"].find((name) => process.env[name]);
  if (code !== "NO_SERVER" || proxy === undefined) return undefined;
  return `smalti does not use ${proxy}: this machine must reach one of the hosts directly`;
}

/** Prints why a command failed, and saves the proofs that the error carries. Returns the exit code. */
export async function reportFailure(error: unknown): Promise<number> {
  const code = codeOf(error);
  const message = messageOf(error);
  const suffix = code === "" ? "" : pc.dim(` [${code}]`);
  printStderr(`${pc.red("smalti:")} ${message}${suffix}`);
  const hint = hintFor(error);
  if (hint !== undefined) printStderr(hint);
  for (const file of await saveEvidence(error))
    printStderr(
      `proof saved to ${file}; submit it with: smalti evidence submit ${shellQuote(file)}`,
    );
  return exitCodeOf(error);
}
