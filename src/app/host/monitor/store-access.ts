import { access, constants, readdir } from "node:fs/promises";
import { join } from "node:path";
import { codeOf } from "../../../core/base/index.ts";

/** The deepest directories are `blobs/large/XX`. */
const depthMax = 3;

/** Returns the error code of a directory of the store in which no file can be created, as on a read-only volume. */
export async function storeAccessError(directory: string, depth = 0): Promise<string | undefined> {
  try {
    await access(directory, constants.W_OK | constants.X_OK);
    const entries = depth < depthMax ? await readdir(directory, { withFileTypes: true }) : [];
    const errors = await Promise.all(
      entries
        .filter((entry) => !entry.isFile() && isOwn(entry.name, depth))
        .map(({ name }) => storeAccessError(join(directory, name), depth + 1)),
    );
    return errors.find(Boolean);
  } catch (error) {
    // A collection may have removed it. `StoreParts` knows what must exist.
    return /^(ENOENT|ENOTDIR)$/.test(codeOf(error)) ? undefined : codeOf(error);
  }
}

/** A volume may also hold `lost+found`, snapshots and an operator's files. */
const isOwn = (name: string, depth: number): boolean =>
  (depth === 0
    ? /^(blobs|log|state|epochs|certificates|registers|snapshots|skips)$/
    : /^[a-z0-9]+$/
  ).test(name);
