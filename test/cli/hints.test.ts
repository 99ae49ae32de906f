import assert from "node:assert/strict";
import { test } from "node:test";
import { type Argument, Command, CommanderError, type Option } from "commander";
import { commandFor } from "../../src/cli/command-table.ts";
import { computed, type Hint, hintsIn, sourceHints } from "../support/hints.ts";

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
