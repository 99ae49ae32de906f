/** A figure of smalti beside its baseline, in the same unit. */
export interface WanRow {
  readonly scenario?: string;
  readonly task: string;
  readonly unit: "s" | "RT" | "kB" | "copies" | "messages/s" | "times";
  readonly smalti: number;
  readonly baselineName: string;
  readonly baseline: number;
  /** Time before the command's first connection, which `smalti` excludes. */
  readonly startupS?: number;
}

const figure = (value: number): string => (value >= 100 ? value.toFixed(0) : value.toPrecision(3));

/** Formats a row as a line of {@link markdownOf}. */
export function lineOf(row: WanRow): string {
  const cells = [
    row.task,
    `${figure(row.smalti)} ${row.unit}`,
    `${row.baselineName}: ${figure(row.baseline)} ${row.unit}`,
    `${(row.smalti / row.baseline).toFixed(2)} ×`,
    row.startupS === undefined ? "" : `${row.startupS.toFixed(1)} s`,
    `\`${row.scenario}\``,
  ];
  return `| ${cells.join(" | ")} |`;
}

/** Formats the rows as the lines of a Markdown table and its legend. */
export function markdownOf(rows: readonly WanRow[]): readonly string[] {
  return [
    "| workload | smalti | baseline | ratio | start-up | scenario |",
    "|---|---|---|---|---|---|",
    ...rows.map(lineOf),
    "",
    "RT is the time divided by the measured round trip. Times and RT exclude the start-up of smalti's process, which lasts until its first connection.",
  ];
}
