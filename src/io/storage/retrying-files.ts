import { writeFully } from "../files/index.ts";
import type { FileSystem, OpenFile } from "../ports/index.ts";

/** Runs an operation, and repeats it for as long as it finds the disk full. */
export type RetryWhileFull = <T>(operation: () => Promise<T>) => Promise<T>;

/** Returns a file system whose writes wait for space. A sync is never repeated: its failure may have dropped data. */
export function retryingFiles(files: FileSystem, retryWhileFull: RetryWhileFull): FileSystem {
  return {
    ...files,
    open: async (path, flags) =>
      retryingFile(await retryWhileFull(() => files.open(path, flags)), retryWhileFull),
    mkdir: (path) => retryWhileFull(() => files.mkdir(path)),
  };
}

function retryingFile(file: OpenFile, retryWhileFull: RetryWhileFull): OpenFile {
  const writev: OpenFile["writev"] = async (parts, position) => {
    const end = await retryWhileFull(() => writeFully(file, parts, position));
    return { bytesWritten: end - position };
  };
  return {
    read: (...args) => file.read(...args),
    write: (...[bytes, offset, length, position]) =>
      writev([bytes.subarray(offset, offset + length)], position),
    writev,
    truncate: (length) => retryWhileFull(() => file.truncate(length)),
    stat: () => file.stat(),
    datasync: () => file.datasync(),
    verifyPath: () => file.verifyPath(),
    close: () => file.close(),
  };
}
