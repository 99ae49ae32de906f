import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { join } from "node:path";
import type { TestContext } from "node:test";

/** The bytes that the files below a directory take. */
export function usedBytes(directory: string): number {
  const names = fs.readdirSync(directory, { recursive: true, encoding: "utf8" });
  const blocksOf = (name: string): number =>
    fs.lstatSync(join(directory, name), { throwIfNoEntry: false })?.blocks ?? 0;
  return 512 * names.reduce((sum, name) => sum + blocksOf(name), 0);
}

/** Makes a directory appear to be a file system of `totalBytes`, which the test may change. Writes still succeed. */
export function smallDisk(t: TestContext, directory: string, totalBytes: number) {
  const disk = { totalBytes };
  const real = fs.statfsSync;
  const mock = t.mock.method(fs, "statfsSync", (path: string) =>
    path.startsWith(directory)
      ? {
          ...real(path),
          bsize: 1,
          blocks: totalBytes,
          bavail: disk.totalBytes - usedBytes(directory),
        }
      : real(path),
  );
  syncBuiltinESMExports();
  t.after(() => {
    mock.mock.restore();
    syncBuiltinESMExports();
  });
  return disk;
}
