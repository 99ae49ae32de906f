import { writeFully } from "../files/index.ts";
import type { FileSystem, OpenFile } from "../ports/index.ts";

/** Runs an operation, and repeats it for as long as it finds the disk full. */
export type Patience = <T>(operation: () => Promise<T>) => Promise<T>;

/** Returns a file system whose writes wait for space. A sync is never repeated: its failure may have dropped data. */
export function patientFiles(files: FileSystem, patiently: Patience): FileSystem {
  return {
    ...files,
    open: async (path, flags) =>
      patientFile(await patiently(() => files.open(path, flags)), patiently),
    mkdir: (path) => patiently(() => files.mkdir(path)),
  };
}

function patientFile(file: OpenFile, patiently: Patience): OpenFile {
  const writev: OpenFile["writev"] = async (parts, position) => {
    const end = await patiently(() => writeFully(file, parts, position));
    return { bytesWritten: end - position };
  };
  return {
    read: (...args) => file.read(...args),
    write: (...[bytes, offset, length, position]) =>
      writev([bytes.subarray(offset, offset + length)], position),
    writev,
    truncate: (length) => patiently(() => file.truncate(length)),
    stat: () => file.stat(),
    datasync: () => file.datasync(),
    close: () => file.close(),
  };
}
