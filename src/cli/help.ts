import type { Command } from "commander";
import { allCommands, type CommandEntry, commandTable } from "./command-table.ts";

type Row = Pick<CommandEntry, "usage" | "description">;

const summary = "a mirror network that nobody has to trust";

const options: readonly Row[] = [
  { usage: "-V, --version", description: "print the version" },
  { usage: "-h, --help", description: "show the help, also after a command" },
];

/** Defines the terms that the descriptions use. */
const terms = [
  "A tree is a named directory that the network mirrors. Writers are the hosts",
  "that agree on updates; readers only mirror them. Each update raises the height",
  "by one. The genesis file identifies a network, and is all that a client trusts.",
].join("\n");

const exitCodesLine =
  "Exit codes: 0 ok, 1 error, 2 usage, 3 verification failed, 4 stale, 5 no quorum, 6 misbehaviour proven, 7 incomplete, 8 storage, 9 conflict";

/** Descriptions are not wrapped if fewer columns than this remain for them. */
const wrapColumnsMin = 40;

/** Returns the text of `smalti --help` for a terminal of this width, without loading commander. */
export function helpText(columns = 80): string {
  const indent = 4 + Math.max(...[...allCommands, ...options].map(({ usage }) => usage.length));
  const width = columns - indent;
  const line = new RegExp(width < wrapColumnsMin ? ".+" : `\\S.{0,${width - 1}}(?= |$)`, "g");
  const formatRow = ({ usage, description }: Row): string =>
    `  ${usage}`.padEnd(indent) + description.match(line)?.join(`\n${" ".repeat(indent)}`);
  const formatSection = (heading: string, rows: readonly Row[]): string =>
    [`${heading}:`, ...rows.map(formatRow)].join("\n");
  const paragraphs = [
    "Usage: smalti [options] [command]",
    summary,
    ...commandTable.map(({ heading, commands }) => formatSection(heading, commands)),
    formatSection("Options", options),
    terms,
    exitCodesLine,
  ];
  return `${paragraphs.join("\n\n")}\n`;
}

/** Adds the top-level help, and a stub of every command so that commander can suggest one after a typo. */
export function addHelp(program: Command): void {
  for (const { usage } of allCommands) program.command(usage);
  program
    .helpCommand(true)
    .configureHelp({ formatHelp: (_, { helpWidth }) => helpText(helpWidth) });
}
