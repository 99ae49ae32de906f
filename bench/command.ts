import { execFile } from "node:child_process";
import { createHash } from "node:crypto";
import { promisify } from "node:util";
import { main } from "../test/support/cli.ts";
import { median } from "./median.ts";

const run = promisify(execFile);

/** Time of a command that does nearly nothing, from its start to its end. It waits for nothing, so that is its CPU time. */
export interface CommandRow {
  readonly task: string;
  readonly medianMs: number;
  /** As a multiple of an empty Node. */
  readonly ratio: number;
  readonly workHash: string;
}

const tasks: Readonly<Record<string, readonly string[]>> = {
  "an empty Node": ["--eval", ""],
  "--version": [main, "--version"],
  "--help": [main, "--help"],
  "publish --help": [main, "publish", "--help"],
};

/** Runs the commands in turn, `times` times each. */
export async function benchCommand(times: number): Promise<readonly CommandRow[]> {
  const all = Object.entries(tasks).map(([task, args]) => ({
    task,
    args,
    ms: [] as number[],
    said: createHash("sha256"),
  }));
  for (let i = 0; i < times; i++)
    for (const { args, ms, said } of all) {
      const at = performance.now();
      const { stdout } = await run(process.execPath, args);
      ms.push(performance.now() - at);
      said.update(stdout);
    }
  const emptyMs = median(all[0]?.ms ?? []);
  return all.map(({ task, ms, said }) => ({
    task,
    medianMs: median(ms),
    ratio: median(ms) / emptyMs,
    workHash: said.digest("hex").slice(0, 16),
  }));
}
