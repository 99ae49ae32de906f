import { CodedError, codeOf } from "../../../core/base/index.ts";

/** A local directory cannot be published. The message names the path and the reason. */
export class LocalTreeError extends CodedError {
  override readonly name = "LocalTreeError";
  constructor(message: string, code = "BAD_LOCAL_TREE") {
    super(code, message);
  }
}

/** Error for a file that vanished or changed during the command. No server is to blame. */
export function fileChangedError(file: string): LocalTreeError {
  return new LocalTreeError(
    `${file} changed while it was being published; run the command again`,
    "LOCAL_CHANGED",
  );
}

/** Turns a system error into one that names the local file. */
export function toLocalTreeError(file: string, error: unknown): unknown {
  const code = codeOf(error);
  if (code === "ENOENT" || code === "ENOTDIR") return fileChangedError(file);
  if (code === "EACCES" || code === "EPERM")
    return new LocalTreeError(
      `${file} cannot be read (${code}); fix its permissions, or leave it out with --exclude`,
    );
  return error;
}
