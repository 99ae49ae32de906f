import type { Command } from "commander";
import type { CommandGroup } from "./command-table.ts";
import { allCommands, type CommandEntry, commandTable } from "./command-table.ts";
import { exitCodes } from "./lib/exit-codes.ts";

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

/** The first help, which fits on a screen of 24 lines. */
const essentials: Readonly<Record<string, string>> = {
  serve: "publish a directory, and serve it",
  publish: "upload the changes of a directory",
  add: "add packages to a repository",
  import: "mirror an external archive",
  get: "download, and verify every byte",
  ls: "list trees or files",
  log: "list published updates",
  rollback: "restore an earlier version",
  export: "keep the directory of a web server current",
  init: "create a host",
  start: "run a host",
  check: "find out what is wrong, and what to do",
  status: "show each host",
  member: "add or replace writers",
  key: "sign for apt, nix, ssh and minisign",
};

const exitMeanings: Readonly<Record<keyof typeof exitCodes, string>> = {
  ok: "ok",
  error: "error",
  usage: "usage",
  verification: "verification failed",
  stale: "stale",
  noQuorum: "no quorum",
  misbehaviour: "misbehaviour proven",
  incomplete: "incomplete",
  storage: "storage",
  conflict: "conflict",
  withheld: "taken down",
};

const topicOf = ({ heading }: CommandGroup): string => heading.toLowerCase().replace(/ .*/, "");

/** Descriptions are not wrapped if fewer columns than this remain for them. */
const wrapColumnsMin = 40;

function wrap(text: string, width: number): readonly string[] {
  return (
    text.match(new RegExp(width < wrapColumnsMin ? ".+" : `\\S.{0,${width - 1}}(?= |$)`, "g")) ?? []
  );
}

function formatRows(rows: readonly Row[], columns: number): string {
  const indent = 4 + Math.max(...allCommands.map(({ usage }) => usage.length));
  return rows
    .map(
      ({ usage, description }) =>
        `  ${usage}`.padEnd(indent) +
        wrap(description, columns - indent).join(`\n${" ".repeat(indent)}`),
    )
    .join("\n");
}

function exitCodesText(columns: number): string {
  const codes = Object.entries(exitMeanings).map(
    ([name, meaning]) => `${exitCodes[name as keyof typeof exitCodes]}_${meaning}`,
  );
  return wrap(`Exit codes: ${codes.join(", ")}`, columns)
    .join("\n")
    .replaceAll("_", " ");
}

/** Returns the text of `smalti --help` for a terminal of this width, without loading commander. */
export function helpText(columns = 80): string {
  const rows = Object.entries(essentials).flatMap(([name, description]) =>
    allCommands.filter((one) => one.name === name).map(({ usage }) => ({ usage, description })),
  );
  const more = `More: smalti help all, smalti help COMMAND, or a topic: ${commandTable.map(topicOf).join(", ")}`;
  return `Usage: smalti [options] [command]\n${summary}\n\n${formatRows(rows, columns)}\n\n${wrap(more, columns).join("\n")}\n${exitCodesText(columns)}\n`;
}

/** Returns the text of `smalti help TOPIC`; `undefined` if there is no such topic. */
export function topicText(topic: string, columns = 80): string | undefined {
  const groups = commandTable.filter((group) => topic === "all" || topic === topicOf(group));
  const sections = groups.map(
    ({ heading, commands }) => `${heading}:\n${formatRows(commands, columns)}`,
  );
  if (topic === "all")
    sections.push(`Options:\n${formatRows(options, columns)}`, terms, exitCodesText(columns));
  return sections.length === 0 ? undefined : `${sections.join("\n\n")}\n`;
}

/** Adds the top-level help, and a stub of every command so that commander can suggest one after a typo. */
export function addHelp(program: Command): void {
  for (const { usage } of allCommands) program.command(usage);
  program
    .helpCommand(true)
    .configureHelp({ formatHelp: (_, { helpWidth }) => helpText(helpWidth) });
}
