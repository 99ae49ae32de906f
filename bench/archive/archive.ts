import { mkdir, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { printStderr } from "../../src/cli/lib/output.ts";
import { has } from "../rsync.ts";
import { Pool } from "./pool.ts";
import { endEpoch, publishFirst, scenarios } from "./scenarios.ts";
import { type ArchiveRow, type Run, Site } from "./site.ts";

const allNames = ["first", ...Object.keys(scenarios), "epoch"];
const filesMin = 100;

interface ArchiveOptions {
  readonly files: number;
  /** Keeps the generated tree. Default: a temporary directory. */
  readonly directory: string | undefined;
  /** The scenarios to run. Default: all. */
  readonly names: readonly string[] | undefined;
  /** Skips the waits that only make the figures meaningful. */
  readonly isSmall: boolean;
}

/** Measures everyday tasks on a package archive, beside rsync and nginx. Prints each row when it is known. */
export async function benchArchive(options: ArchiveOptions): Promise<readonly object[]> {
  const { files, isSmall, names = allNames } = options;
  const unknown = names.find((name) => !allNames.includes(name));
  if (unknown !== undefined)
    throw new Error(`unknown scenario ${unknown}; use one of ${allNames.join(", ")}`);
  if (!Number.isSafeInteger(files) || files < filesMin)
    throw new Error(`--files must be a whole number, at least ${filesMin}`);
  const parent = resolve(options.directory ?? tmpdir());
  await mkdir(parent, { recursive: true });
  const directory = await mkdtemp(join(parent, "smalti-archive-"));
  const rows: object[] = [];
  const report = (row: ArchiveRow): void => {
    const { task, process: name, cpuS, ratio, peakMiB, writtenMiB, slowestMs, wallS, note } = row;
    const columns = {
      task,
      process: name,
      cpuS,
      ratio,
      peakMiB,
      writtenMiB,
      slowestMs,
      wallS,
      note,
    };
    rows.push(columns);
    printStderr(JSON.stringify(columns, rounded));
  };
  try {
    const pool = new Pool(options.directory === undefined ? directory : parent, files);
    pool.generate();
    // `publish` would read the newest files again in its next run.
    if (!isSmall) await sleep(2100);
    const run = { pool, directory, isSmall, report, hasRsync: await has("rsync") };
    if (names.some((name) => name !== "epoch")) await runScenarios(run, names);
    if (names.includes("epoch")) await attempt("epoch", () => endEpoch(run));
    return rows;
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}

async function runScenarios(run: Run, names: readonly string[]): Promise<void> {
  const site = await Site.open(run, { writers: 1, readers: 2 });
  try {
    await publishFirst(site, { isCompared: names.includes("first") });
    for (const [name, scenario] of Object.entries(scenarios))
      if (names.includes(name)) await attempt(name, () => scenario(site));
  } finally {
    await site.net.stop();
    await site.removeCopy();
  }
}

/** A failed scenario fails the run, but the others are still worth their time. */
async function attempt(name: string, scenario: () => Promise<void>): Promise<void> {
  await scenario().catch((error: unknown) => {
    printStderr(`${name} failed: ${String(error)}`);
    process.exitCode = 1;
  });
}

export function rounded(_: string, value: unknown): unknown {
  return typeof value === "number" ? Number(value.toFixed(2)) : value;
}
