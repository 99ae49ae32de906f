// Generates the manual page smalti(1) from the definitions of the command line.
import { readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { Command, Help } from "commander";
import remarkMan from "remark-man";
import { unified } from "unified";
import { allCommands } from "../dist/src/cli/command-table.js";

const root = fileURLToPath(new URL("..", import.meta.url));
const help = new Help();

const text = (value) => ({ type: "text", value });
const bold = (value) => ({ type: "inlineCode", value });
const paragraph = (...children) => ({ type: "paragraph", children });
const heading = (depth, value) => ({ type: "heading", depth, children: [text(value)] });
const sentence = (words) => `${words.charAt(0).toUpperCase()}${words.slice(1)}.`;

/** A list of terms, each with its meaning on the next line. */
const terms = (pairs) => ({
  type: "list",
  children: pairs.map(([term, meaning]) => ({
    type: "listItem",
    children: [paragraph(bold(term), { type: "break" }, text(meaning))],
  })),
});

/** All commands that can be run, in the order of the help. */
function runnable(command) {
  const below = command.commands.flatMap(runnable);
  return below.length === 0 || command.registeredArguments.length > 0 ? [command, ...below] : below;
}

const nameOf = (command) =>
  command.parent === null ? command.name() : `${nameOf(command.parent)} ${command.name()}`;
const keyOf = (option) => `${option.flags} ${option.description}`;
const optionTerms = (options) =>
  terms(
    options.map((option) => [
      option.flags,
      `${help.optionDescription(option)}${option.mandatory ? " (required)" : ""}`,
    ]),
  );

/** The options that most commands share. They are described once. */
function commonOptions(commands) {
  const counts = new Map();
  for (const option of commands.flatMap((command) => command.options))
    counts.set(keyOf(option), [...(counts.get(keyOf(option)) ?? []), option]);
  return [...counts.values()]
    .filter((same) => same.length > commands.length / 2)
    .map(([option]) => option);
}

function commandNodes(command, common) {
  const keys = new Set(common.map(keyOf));
  const own = command.options.filter((option) => !keys.has(keyOf(option)) && !option.hidden);
  const shared = command.options.filter((option) => keys.has(keyOf(option)));
  const names = shared.map(({ long }) => long).join(", ");
  const description = sentence(command.description());
  const term = help.subcommandTerm(command).replace(" [options]", "").slice(command.name().length);
  return [
    heading(3, `${nameOf(command)}${term}`),
    paragraph(text(names === "" ? description : `${description} Common options: ${names}.`)),
    ...(own.length === 0 ? [] : [optionTerms(own)]),
  ];
}

/** Code and meaning of each exit code, from the reference. */
function exitCodes() {
  const page = readFileSync(`${root}docs/reference/cli.md`, "utf8");
  const rows = [...page.matchAll(/^\| (\d) \| (.+) \|$/gm)].map(([, code, meaning]) => [
    code,
    meaning.replaceAll("`", ""),
  ]);
  if (rows.length < 10) throw new Error("docs/reference/cli.md has no table of all exit codes");
  return rows;
}

/**
 * Returns the page in roff.
 *
 * @param {{ version: string, date: Date }} release
 */
export async function manPage({ version, date }) {
  const program = new Command("smalti");
  for (const { load } of allCommands) (await load())(program);
  const commands = runnable(program);
  const common = commonOptions(commands);
  const children = [
    heading(2, "Synopsis"),
    paragraph(bold("smalti"), text(" command [options] [arguments]")),
    heading(2, "Description"),
    paragraph(
      text(
        "Every honest host of the network serves the same files after the same sequence of updates, even while some hosts lie. Commands verify every answer against the genesis of the network, so it does not matter which server gives it. Results go to standard output, progress and warnings to standard error. No command ever prompts.",
      ),
    ),
    heading(2, "Common options"),
    optionTerms(common),
    heading(2, "Commands"),
    ...commands.flatMap((command) => commandNodes(command, common)),
    heading(2, "Exit status"),
    terms(exitCodes()),
    heading(2, "Files"),
    terms([
      ["/var/lib/smalti/NAME", "Home of the host that the service smalti@NAME runs."],
      ["~/.smalti", "Home that commands use if neither --home nor SMALTI_HOME names one."],
    ]),
  ];
  return unified()
    .use(remarkMan, {
      name: "smalti",
      section: 1,
      description: "a mirror network that nobody has to trust",
      version: `smalti ${version}`,
      date,
    })
    .stringify({ type: "root", children });
}
