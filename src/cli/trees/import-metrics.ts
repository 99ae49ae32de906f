// Reports imports to Prometheus. An import is not part of a host, and cron may start each run anew, so the metrics are
// in a file for the textfile collector of node_exporter. The file also carries the counts from one run to the next.

import { readFile } from "node:fs/promises";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import { replaceFile } from "../../io/files/index.ts";
import { printStderr } from "../lib/output.ts";

const gauges = [
  [
    "failures",
    "smalti_import_consecutive_failures",
    "Runs that failed or were killed since the last success",
  ],
  [
    "successS",
    "smalti_import_last_success_timestamp_seconds",
    "When the last successful run ended, POSIX seconds",
  ],
  ["running", "smalti_import_running", "1 from the start of a run until it reports its result"],
] as const;

type Values = Record<(typeof gauges)[number][0], number>;

interface MetricsFile {
  readonly path: string;
  readonly tree: string;
}

/** Returns `run`, changed to record each result. Throws USAGE if the file cannot be written, or has other content. */
export async function withImportMetrics(
  file: MetricsFile,
  run: () => Promise<void>,
): Promise<() => Promise<void>> {
  const saved = await load(file);
  // A run that never reported its result was killed.
  const values = { ...saved, failures: saved.failures + saved.running, running: 0 };
  await save(file, values);
  const update = (change: Partial<Values>): Promise<void> =>
    save(file, Object.assign(values, change)).catch((error: Error) =>
      printStderr(`smalti: ${error.message}`),
    );
  return async () => {
    await update({ running: 1 });
    try {
      await run();
    } catch (error) {
      await update({ running: 0, failures: values.failures + 1 });
      throw error;
    }
    await update({ running: 0, failures: 0, successS: Math.floor(Date.now() / 1000) });
  };
}

async function load({ path, tree }: MetricsFile): Promise<Values> {
  const values = { failures: 0, successS: 0, running: 0 };
  if (!path.endsWith(".prom"))
    throw new ConfigError(
      "USAGE",
      `--metrics-file ${path}: node_exporter reads only files whose name ends in .prom`,
    );
  const text = await readFile(path, "utf8").catch((error: NodeJS.ErrnoException) => {
    if (error.code === "ENOENT") return "";
    throw unusable(path, error);
  });
  for (const line of text.match(/^[^#\n].*/gm) ?? []) {
    const [, series, value] = /^(\S+) (\d+)$/.exec(line) ?? [];
    const gauge = gauges.find(([, name]) => series === `${name}{tree="${tree}"}`);
    if (gauge === undefined)
      throw new ConfigError(
        "USAGE",
        `--metrics-file ${path} has content other than the import metrics of ${tree}; give each import a file of its own`,
      );
    values[gauge[0]] = Number(value);
  }
  return values;
}

async function save({ path, tree }: MetricsFile, values: Values): Promise<void> {
  const lines = gauges.map(
    ([key, name, help]) =>
      `# HELP ${name} ${help}\n# TYPE ${name} gauge\n${name}{tree="${tree}"} ${values[key]}\n`,
  );
  await replaceFile(path, lines.join(""), { mode: 0o644 }).catch((error: NodeJS.ErrnoException) => {
    throw unusable(path, error);
  });
}

function unusable(path: string, { code }: NodeJS.ErrnoException): ConfigError {
  return new ConfigError(
    "USAGE",
    `cannot update --metrics-file ${path} (${code}); name a file in an existing directory that this user may write`,
  );
}
