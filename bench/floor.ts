import { execFile } from "node:child_process";
import { createHash, randomBytes } from "node:crypto";
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { has, RsyncMirrors } from "./rsync.ts";

const run = promisify(execFile);
const keepCopy = fileURLToPath(new URL("./keep-copy.js", import.meta.url));
const writers = 4;

/**
 * What four writers must do with new large files in any case, beside rsync as in `mirror`, which makes three copies
 * and syncs none. There is no publisher, and nothing is sent, ordered or signed.
 */
export interface FloorRow {
  /** Time in which the slowest of four processes hashes, writes and syncs the files, seconds. */
  readonly hostsS: number;
  readonly rsyncS: number | undefined;
  readonly ratio: number | undefined;
  readonly workHash: string;
}

async function hostsIn(directory: string, source: string): Promise<readonly string[][]> {
  await run("sync");
  const keep = (_: unknown, i: number) =>
    run(process.execPath, [keepCopy, source, join(directory, `w${i}`)]);
  const all = await Promise.all(Array.from({ length: writers }, keep));
  return all.map(({ stdout }) => stdout.trim().split("\n"));
}

async function rsyncIn(directory: string, source: string): Promise<number | undefined> {
  if (!(await has("rsync"))) return undefined;
  const mirrors = new RsyncMirrors(directory);
  try {
    await mirrors.start();
    await run("sync");
    const at = performance.now();
    await mirrors.copy(source);
    return (performance.now() - at) / 1000;
  } finally {
    await mirrors.stop();
  }
}

/** Measures it three times for `files` files of `bytes` each. The two sides take turns in going first. */
export async function benchFloor(files: number, bytes: number): Promise<readonly FloorRow[]> {
  const directory = await mkdtemp(join(tmpdir(), "smalti-floor-"));
  const [source, copies] = [join(directory, "source"), join(directory, "copies")];
  try {
    await mkdir(source);
    for (let i = 0; i < files; i++) await writeFile(join(source, `b${i}`), randomBytes(bytes));
    const rows: FloorRow[] = [];
    for (const isRsyncFirst of [false, true, false]) {
      const before = isRsyncFirst ? await rsyncIn(copies, source) : undefined;
      const said = await hostsIn(copies, source);
      const rsyncS = before ?? (await rsyncIn(copies, source));
      const hostsS = Math.max(...said.map((lines) => Number(lines.at(-1))));
      const digests = said.flatMap((lines) => lines.slice(0, -1)).join();
      const workHash = createHash("sha256").update(digests).digest("hex").slice(0, 16);
      rows.push({ hostsS, rsyncS, ratio: rsyncS && hostsS / rsyncS, workHash });
      await rm(copies, { recursive: true });
    }
    return rows;
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}
