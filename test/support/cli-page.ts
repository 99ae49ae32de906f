import { type Command, Help, type Option } from "commander";

/** Options that most commands share. They are described once. */
const shared = ["--home", "--genesis", "--from", "--state", "--output"];

const help = new Help();

/** All commands that can be run, in the order of the help. */
function runnable(command: Command): readonly Command[] {
  const below = command.commands.flatMap(runnable);
  return below.length === 0 || command.registeredArguments.length > 0 ? [command, ...below] : below;
}

/** The full name of a command, such as `smalti publisher grant`. */
function nameOf(command: Command): string {
  return command.parent === null ? "smalti" : `${nameOf(command.parent)} ${command.name()}`;
}

function tableOf(options: readonly Option[]): string {
  const rows = options.map((option) => {
    const required = option.mandatory ? " (required)" : "";
    return `| \`${option.flags}\` | ${help.optionDescription(option)}${required} |`;
  });
  return ["| option | meaning |", "|---|---|", ...rows].join("\n");
}

/** The commands under one heading of the help. */
interface CommandGroup {
  readonly heading: string;
  readonly commands: readonly { readonly usage: string }[];
}

function linksOf({ heading, commands }: CommandGroup): string {
  const names = commands.map(({ usage }) => usage.replace(/ .*/, ""));
  return `- **${heading}**: ${names.map((name) => `[${name}](#${name})`).join(" · ")}`;
}

const escaped = (text: string): string => text.replaceAll("*", "\\*");
const sentence = (text: string): string => `${text.charAt(0).toUpperCase()}${text.slice(1)}.`;

/** The paragraphs of a command that are generated from its definition. */
function definitionOf(command: Command, common: readonly Option[]): readonly string[] {
  const isCommon = (option: Option): boolean =>
    common.some(({ flags, description }) => {
      return flags === option.flags && description === option.description;
    });
  const taken = command.options.filter(isCommon);
  const own = command.options.filter((option) => !isCommon(option) && !option.hidden);
  const term = help.subcommandTerm(command).replace(" [options]", "").slice(command.name().length);
  const names = taken.map(({ long }) => `\`${long}\``).join(", ");
  const which = taken.length === common.length ? "" : ` Common options: ${names || "none"}.`;
  const title = `**\`${nameOf(command)}${term}\`**: ${escaped(command.description())}.${which}`;
  return own.length === 0 ? [title] : [title, tableOf(own)];
}

/** Command → the paragraphs written by hand below its definition. */
function notesIn(page: string): ReadonlyMap<string, readonly string[]> {
  const notes = new Map<string, string[]>();
  let of = "";
  for (const paragraph of page.trim().split("\n\n")) {
    const [, title] = /^\*\*`([^`<[]+?)(?: [<[][^`]*)?`\*\*/.exec(paragraph) ?? [];
    of = title ?? (paragraph.startsWith("#") ? "" : of);
    if (title === undefined && of !== "" && !paragraph.startsWith("| option"))
      notes.set(of, [...(notes.get(of) ?? []), paragraph]);
  }
  return notes;
}

/**
 * Returns the reference of the command line: generated definitions, and all text of the page that was written by hand.
 */
export function cliPage(program: Command, groups: readonly CommandGroup[], page: string): string {
  const heading = "\n## Commands\n";
  const [written = "", generated = ""] = page.split(heading);
  const notes = notesIn(generated);
  const model = runnable(program).find((command) => command.name() === "diff");
  const common = (model?.options ?? []).filter(({ long }) => shared.includes(long ?? ""));
  const paragraphs = [
    groups.map(linksOf).join("\n"),
    "### Common options",
    "A command takes all of these, unless it says which ones.",
    tableOf(common),
  ];
  for (const verb of program.commands) {
    paragraphs.push(`### ${verb.name()}`);
    if (verb.commands.length > 0 && verb.registeredArguments.length === 0)
      paragraphs.push(sentence(verb.description()));
    for (const command of runnable(verb))
      paragraphs.push(...definitionOf(command, common), ...(notes.get(nameOf(command)) ?? []));
  }
  return `${written}${heading}\n${paragraphs.join("\n\n")}\n`;
}
