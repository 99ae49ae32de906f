import { cp, rename, rm } from "node:fs/promises";
import { join } from "node:path";

/** Copies the data of a host that is stopped, in place of an earlier copy. Returns how to put them back. */
export async function backup(home: string): Promise<() => Promise<void>> {
  const [data, copy] = [join(home, "data"), join(home, "backup")];
  await rm(copy, { recursive: true, force: true });
  await cp(data, copy, { recursive: true });
  return async () => {
    await rm(data, { recursive: true, force: true });
    await rename(copy, data);
  };
}
