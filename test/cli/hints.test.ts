// Tier: ci
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Argument, Command, CommanderError, type Option } from "commander";
import { allCommands, commandFor } from "../../src/cli/command-table.ts";
import { topicText } from "../../src/cli/help.ts";
import { computed, type Hint, hintsIn, sourceHints, sourceTexts } from "../support/hints.ts";

/** Removes a command's effects, and lets a placeholder in capitals pass for any value. */
function disarm(command: Command): void {
  const ignore = (): void => undefined;
  command.exitOverride().configureOutput({ writeErr: ignore, writeOut: ignore });
  if (command.commands.length === 0 || command.registeredArguments.length > 0)
    command.action(ignore);
  const parameters: readonly (Argument | Option)[] = [
    ...command.registeredArguments,
    ...command.options,
  ];
  for (const parameter of parameters) {
    const { parseArg } = parameter;
    if (parseArg !== undefined)
      parameter.argParser((text, previous) =>
        /\b[A-Z]+\b/.test(text) ? text : parseArg(text, previous),
      );
  }
  command.commands.forEach(disarm);
}

/** Returns why the real definitions refuse a command. */
async function parseFault({ words, isMention }: Hint): Promise<string | undefined> {
  if (words[0] === "help")
    return words[1] === "COMMAND" || topicText(words[1] ?? "") ? undefined : "no such topic";
  const program = new Command("smalti").enablePositionalOptions();
  (await commandFor(words)?.load())?.(program);
  disarm(program);
  // An expression directly after a word continues the sentence.
  const args = words.map((word) => word.replace(new RegExp(`(?<=[a-z])${computed}$`), ""));
  try {
    await program.parseAsync(args, { from: "user" });
    return undefined;
  } catch (error) {
    if (!(error instanceof CommanderError)) return String(error);
    const isAllowed = /\.help/.test(error.code) || (isMention && /missing/i.test(error.code));
    return isAllowed ? undefined : error.message;
  }
}

test("every smalti command in a message parses", async () => {
  const hints = sourceHints();
  assert.ok(hints.length > 150, `${hints.length} commands`);
  const faults: string[] = [];
  for (const hint of hints) {
    const fault = await parseFault(hint);
    if (fault !== undefined) faults.push(`${hint.file}: smalti ${hint.words.join(" ")}: ${fault}`);
  }
  assert.equal(faults.join("\n"), "");
});

test("that check refuses unknown commands, options and values, and missing arguments", async () => {
  for (const command of ["nosuch", "key list", "ls --nosuch", "ls -o xml", "cat", "key ls X"]) {
    const [hint] = hintsIn(`it failed; run: smalti ${command}, and retry`);
    assert.ok(hint !== undefined && (await parseFault(hint)) !== undefined, command);
  }
});

/** The commands through which a message of these sources reaches users. The first match counts. */
const audiences: readonly (readonly [source: RegExp, commands: string])[] = [
  [/own-signatures|rule-survey/, "publish key"],
  [/^app\/client\/web-root|^cli\/export/, "export"],
  [/^app\/client\/(copy|download)/, "get"],
  [/^app\/(client\/import-run|shared\/import)|^cli\/trees\/import/, "import"],
  [/^app\/client\/watch|^cli\/serve/, "serve"],
  [/^app\/host\/light|^cli\/trees\/light/, "light"],
  [/^app\/client\/(changes|update|publish|builders)/, "publish import"],
  [/^app\/shared\/trust-files|^app\/host\/(config|node|store)/, "start"],
  [/^cli\/threshold-keys/, "key"],
  [/^cli\/takedowns/, "takedown"],
  [/^cli\/diagnostics|^app\/\w+\/health/, "check why key"],
];

test("every option that a message names exists in a command that can print it", async () => {
  const program = new Command("smalti");
  for (const { load } of allCommands) (await load())(program);
  const flagsOf = (command: Command): string[] => [
    ...command.options.flatMap(({ long }) => long ?? []),
    ...command.commands.flatMap(flagsOf),
  ];
  const faults = sourceTexts(" --").flatMap(({ file, text }) => {
    if (file.endsWith("repository-layout/usage.ts")) return [];
    const names = audiences.find(([source]) => source.test(file))?.[1].split(" ");
    const known = [
      "--help",
      "--version",
      ...program.commands.filter((one) => names?.includes(one.name()) ?? true).flatMap(flagsOf),
    ];
    // Whole commands are parsed above, or belong to other programs.
    const prose = text.replace(
      /\b(smalti|gpg|pacman-key|pip's|npm|git|nix|rsync|apt-get|curl|publish) [^;,()]*/g,
      (command) => (command.startsWith("publish with") ? command : ""),
    );
    const named = prose.match(/(?<= )--[a-z][a-z0-9-]*[a-z0-9]\b/g) ?? [];
    return named
      .filter((flag) => !known.includes(flag))
      .map((flag) => `${file}: ${flag} in ${text}`);
  });
  assert.equal(faults.join("\n"), "");
});
