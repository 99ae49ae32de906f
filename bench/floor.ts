import { execFile } from "node:child_process";
import { createHash, randomBytes } from "node:crypto";
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { scanDirectory } from "../src/app/client/index.ts";
import { has, RsyncMirrors } from "./rsync.ts";

const run = promisify(execFile);
const keepCopy = fileURLToPath(new URL("./keep-copy.js", import.meta.url));
const writers = 4;

/** The work for large files that no protocol can spare, beside rsync as in `mirror`. */
export interface FloorRow {
  /** Time in which the publisher hashes them, and then in which four hosts hash, write and sync them, seconds. */
  readonly publisherS: number;
  readonly hostsS: number;
  readonly rsyncS: number | undefined;
  readonly ratio: number | undefined;
  readonly workHash: string;
}

/** Syncs the disks, and then measures the work, seconds. */
async function seconds(work: () => Promise<unknown>): Promise<number> {
  await run("sync");
  const at = performance.now();
  await work();
  return (performance.now() - at) / 1000;
}

/** Measures it for `files` files of `bytes` each. Nothing is sent, ordered or signed. */
export async function benchFloor(files: number, bytes: number): Promise<readonly FloorRow[]> {
  const directory = await mkdtemp(join(tmpdir(), "smalti-floor-"));
  const source = join(directory, "source");
  const mirrors = (await has("rsync")) ? new RsyncMirrors(directory) : undefined;
  try {
    await mkdir(source);
    for (let i = 0; i < files; i++) await writeFile(join(source, `b${i}`), randomBytes(bytes));
    await mirrors?.start();
    const work = createHash("sha256");
    const keep = async (_: unknown, i: number): Promise<void> => {
      const { stdout } = await run(process.execPath, [keepCopy, source, join(directory, `w${i}`)]);
      work.update(stdout);
    };
    const publisherS = await seconds(() => scanDirectory(source));
    const hostsS = await seconds(() => Promise.all(Array.from({ length: writers }, keep)));
    const rsyncS = mirrors && (await seconds(() => mirrors.copy(source)));
    const ratio = rsyncS && (publisherS + hostsS) / rsyncS;
    return [{ publisherS, hostsS, rsyncS, ratio, workHash: work.digest("hex").slice(0, 16) }];
  } finally {
    await mirrors?.stop();
    await rm(directory, { recursive: true, force: true });
  }
}
