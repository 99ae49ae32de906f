/** Whether an error comes from this machine's file system, so that no server is to blame. */
export function isLocalIoError(error: unknown): error is NodeJS.ErrnoException {
  if (!(error instanceof Error)) return false;
  const { syscall, path, code = "" } = error as NodeJS.ErrnoException;
  // A server can choose the code of an error, but not its system call.
  if (syscall === undefined) return false;
  return path !== undefined || /^(ENOSPC|EDQUOT|EFBIG|EROFS|EIO|ESTALE)$/.test(code);
}

/** Adds the path to the error of a call on an open file, which has none. Returns the error. */
export function withPath(error: unknown, path: string): unknown {
  if (!(error instanceof Error) || !("syscall" in error) || "path" in error) return error;
  return Object.assign(error, { path, message: `${error.message} '${path}'` });
}
