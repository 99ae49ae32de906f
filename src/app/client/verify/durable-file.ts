import { open, rename, rm } from "node:fs/promises";
import { dirname } from "node:path";

/** Gives concurrent writes of one process different temporary files. */
let writes = 0;

/** Replaces a file atomically. The new content is durable when the promise resolves. */
export async function writeDurably(path: string, content: Uint8Array | string): Promise<void> {
  const temporary = `${path}.${process.pid}-${writes++}.part`;
  const file = await open(temporary, "w", 0o600);
  try {
    await file.writeFile(content);
    await file.datasync();
  } catch (error) {
    await rm(temporary, { force: true });
    throw error;
  } finally {
    await file.close();
  }
  await rename(temporary, path);
  const directory = await open(dirname(path), "r");
  await directory.sync().finally(() => directory.close());
}
