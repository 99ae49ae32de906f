import { createHash } from "node:crypto";
import { constants, readdirSync } from "node:fs";
import { open, realpath, stat } from "node:fs/promises";
import { join, sep } from "node:path";
import { CodedError, codeOf, type Digest, hasCode } from "../../../core/base/index.ts";
import { SeedStore } from "../../../io/storage/index.ts";
import { resolveDirectory } from "../../client/local/index.ts";
import { forEachConcurrent } from "../../shared/async/index.ts";
import type { Home } from "../config/index.ts";

/** Unused seeds stay at least this long after a run that ends, and after one that is killed, milliseconds. */
const keepMs = { finished: 3_600_000, killed: 7 * 86_400_000 };
const concurrentFiles = 4;
const readBytes = 1 << 20;

/** Numbers of files, and the size of those that were read. */
type SeedReport = Record<
  "files" | "bytes" | "reflinked" | "copied" | "present" | "skipped",
  number
>;

interface SeedListener {
  readonly onFile: (files: number) => void;
  readonly onSkipped: (path: string, reason: string) => void;
}

/** Makes the regular files below a directory seeds of a host, which may be running. Throws USAGE, STORAGE_*. */
export async function seedDirectory(
  directory: string,
  home: Home,
  { onFile, onSkipped }: SeedListener,
): Promise<SeedReport> {
  const root = await resolveDirectory(directory);
  const excluded = await ownDirectories(home);
  if (excluded.some((own) => `${root}${sep}`.startsWith(`${own}${sep}`)))
    throw new CodedError(
      "USAGE",
      `${directory} holds the host's own data or keys; name a copy of the published files`,
    );
  const seeds = new SeedStore(home.dataDirectory);
  const report = { files: 0, bytes: 0, reflinked: 0, copied: 0, present: 0, skipped: 0 };
  const skip = (path: string, error: unknown): undefined => {
    report.skipped++;
    onSkipped(path, codeOf(error) || String(error));
  };
  await seeds.keepUntil(Date.now() + keepMs.killed);
  await forEachConcurrent(filesBelow(root, excluded, skip), concurrentFiles, async (path) => {
    const blob = await hashFile(path).catch((error: unknown) => skip(path, error));
    if (blob === undefined) return;
    try {
      report[await seeds.add(path, blob)]++;
    } catch (error) {
      // rsync may be updating the directory.
      if (hasCode(error, "ENOENT")) return skip(path, error);
      throw error;
    }
    report.bytes += blob.size;
    onFile(++report.files);
  });
  await seeds.keepUntil(Date.now() + keepMs.finished);
  return report;
}

/** Returns the real paths of the data and the keys. Throws USAGE if the host could not use files of this user. */
async function ownDirectories({ dataDirectory, keysDirectory }: Home): Promise<readonly string[]> {
  const paths = [keysDirectory, dataDirectory];
  const { uid } = await stat(join(dataDirectory, "blobs")).catch(() => stat(keysDirectory));
  if (uid !== (process.getuid?.() ?? uid))
    throw new CodedError(
      "USAGE",
      `the host's files belong to user ${uid}, who could not read the seeds; run the command as that user`,
    );
  return Promise.all(paths.map((path) => realpath(path).catch(() => path)));
}

/** Follows no symbolic links. */
function* filesBelow(
  directory: string,
  excluded: readonly string[],
  onError: (path: string, error: unknown) => void,
): Generator<string> {
  try {
    for (const entry of readdirSync(directory, { withFileTypes: true })) {
      const path = join(directory, entry.name);
      if (entry.isFile()) yield path;
      else if (entry.isDirectory() && !excluded.includes(path))
        yield* filesBelow(path, excluded, onError);
    }
  } catch (error) {
    onError(directory, error);
  }
}

async function hashFile(path: string): Promise<{ readonly digest: Digest; readonly size: number }> {
  const handle = await open(path, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK);
  try {
    const hash = createHash("sha256");
    const buffer = Buffer.allocUnsafe(Math.min(readBytes, (await handle.stat()).size + 1));
    for (let size = 0; ;) {
      const { bytesRead } = await handle.read(buffer, 0, buffer.length, size);
      if (bytesRead === 0) return { digest: hash.digest("hex") as Digest, size };
      hash.update(buffer.subarray(0, bytesRead));
      size += bytesRead;
    }
  } finally {
    await handle.close();
  }
}
