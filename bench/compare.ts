// Repeats a benchmark in fresh processes, in turn with the same benchmark of another release.

import { execFile } from "node:child_process";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { median } from "./median.ts";

type Row = Readonly<Record<string, unknown>>;

interface Comparison {
  readonly runs: number;
  /** A built clone of another release. */
  readonly control: string | undefined;
  /** The options that each run gets. */
  readonly args: readonly string[];
}

/** Returns the rows of each build. Every number is a median, and `spread` is the widest ratio between two runs. */
export async function repeat(
  name: string,
  { runs, control, args }: Comparison,
): Promise<readonly Row[]> {
  const builds = [
    { build: "this", main: fileURLToPath(new URL("main.js", import.meta.url)) },
    ...(control ? [{ build: "control", main: join(control, "dist/bench/main.js") }] : []),
  ].map((one) => ({ ...one, results: [] as (readonly Row[])[] }));
  for (const { main } of builds)
    if (!existsSync(main)) throw new Error(`${main} is missing; in that clone, run: npm run build`);
  for (let run = 0; run < runs; run++)
    for (const { main, results } of run % 2 === 0 ? builds : builds.toReversed()) {
      const command = [main, name, "--json", ...args];
      const { stdout } = await promisify(execFile)(process.execPath, command);
      results.push(JSON.parse(stdout)[name]);
    }
  return builds.flatMap(({ build, results }) =>
    (results[0] ?? []).map((_, i) => ({
      build,
      ...summarise(results.map((rows) => rows[i] ?? {})),
    })),
  );
}

/** Combines one row of several runs. */
function summarise(rows: readonly Row[]): Row {
  let spread = 1;
  const cells = Object.entries(rows[0] ?? {}).map(([key, first]) => {
    const numbers = rows.map((row) => row[key]).filter((value) => typeof value === "number");
    if (numbers.length === 0) return [key, first];
    const least = Math.min(...numbers);
    if (least > 0) spread = Math.max(spread, Math.max(...numbers) / least);
    return [key, median(numbers)];
  });
  return { ...Object.fromEntries(cells), spread };
}
