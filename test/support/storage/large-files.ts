import { readdir } from "node:fs/promises";
import { basename, join } from "node:path";

/** Returns the path of a large file in the blob store below a data directory. `name` begins with its digest. */
export function largePath(data: string, name: string): string {
  return join(data, "blobs", "large", name.slice(0, 2), name);
}

/** Returns the sorted names of all large files in the blob store below a data directory. */
export async function largeNames(data: string): Promise<string[]> {
  const paths = await readdir(join(data, "blobs", "large"), { recursive: true });
  return paths
    .map((path) => basename(path))
    .filter(({ length }) => length >= 64)
    .sort();
}

/** Lists a directory of a blob store, without the file that identifies its volume. */
export async function contentNames(directory: string): Promise<string[]> {
  return (await readdir(directory)).filter((name) => name !== ".volume");
}
